// What each replica has executed, and where honest replicas part ways.

// For each replica: when it executed which sequence number, and what that is called.
export function keepLogs(run) {
  const logs = Array.from({ length: run.n }, () => []);
  const done = logs.map(() => new Set()),
    known = new Map();
  const add = (replica, { sequence_number: number, digest, r, more }, t) => {
    if (done[replica].has(number)) return;
    done[replica].add(number);
    if (!r?.length) return;
    const primes = run.labels.get(digest)?.match(/′+$/)?.[0] ?? ""; // rival proposals may have the same requests
    logs[replica].push({ t, number, label: run.labelOf(r, more) + primes, story: run.storyOf(number, digest) });
  };
  for (const step of run.steps) {
    if (step.e === "executed") {
      if (step.isHonest && !known.has(step.sequence_number)) known.set(step.sequence_number, step);
      add(step.by, step, step.t);
    } else if (step.e === "state-fetched") {
      // After a split nobody knows whose state it has fetched.
      const last = Math.min(step.sequence_number, (run.split?.number ?? Infinity) - 1);
      for (const [number, other] of known) if (number <= last) add(step.by, other, step.t);
    }
  }
  return logs;
}

// The first two honest replicas that executed different proposals under one sequence number. Null: there are none.
export function findSplit(run) {
  const executed = new Map();
  for (const step of run.steps) {
    if (step.e !== "executed" || !step.isHonest) continue;
    const earlier = executed.get(step.sequence_number) ?? [];
    const other = earlier.find(({ by, digest }) => digest !== step.digest && run.isHonest(by, step.t));
    if (other) return { t: step.t, number: step.sequence_number, steps: [other, step].sort((a, b) => a.by - b.by) };
    executed.set(step.sequence_number, [...earlier, step]);
  }
  return null;
}
