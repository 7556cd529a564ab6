// What the clients of a simulated run have accepted, and whether it was true.

// Each result that an honest client accepted: the reply that made it do so, and whether honest replicas gave another.
// An error that enough replicas report, such as a closed session, is a result too.
export function findAnswers(run) {
  const arrivals = new Map(),
    honest = new Map();
  for (const reply of run.messages) {
    if (reply.m !== "REPLY") continue;
    if (reply.isHonest) honest.set(reply.r[0], [...(honest.get(reply.r[0]) ?? []), reply.d]);
    for (const t of reply.at ?? []) arrivals.set(`${reply.to} ${t}`, reply);
  }
  return run.says.flatMap(({ t, who, code }) => {
    const isError = code === "error";
    const reply = (isError || code === "result") && run.isHonest(who, t) && arrivals.get(`${who} ${t}`);
    if (!reply) return [];
    const [request] = reply.r;
    const isFalse = honest.get(request)?.includes(reply.d) === false;
    return [{ t, by: who, request, digest: reply.d, isError, isFalse }];
  });
}

// The first false answer to an unordered read that an honest client accepted. While a write is under way, the old value
// and the new one are both true. So an answer is false only if the last executed write was finished before the read began.
export function findFalseRead(run) {
  const answers = run.messages.filter(({ m }) => m === "READ-REPLY");
  for (const { t, who, code } of run.says) {
    const taken = code === "result" && answers.find(({ to, at }) => to === who && at?.includes(t));
    if (!taken || !run.isHonest(who, t)) continue;
    const honest = answers.filter(({ to, nonce, isHonest }) => isHonest && to === who && nonce === taken.nonce);
    if (honest.some(({ d }) => d === taken.d)) continue;
    const began = run.says.findLast((say) => say.who === who && say.t < t && say.code === "request")?.t;
    const [last, { digest } = {}] = [...run.decided].findLast(([, decided]) => decided.t <= t) ?? [];
    const finished = run.accepted.filter((each) => !each.isError && each.t <= began);
    const isFinished = (request) => finished.some((each) => each.request === request);
    if (honest.some(({ n }) => n === last) && run.batches.get(digest)?.every(isFinished)) return { t, by: who };
  }
  return null;
}
