// Groups the messages of a run: the three phases of each sequence number in each view, view changes, and checkpoints.
// A phase begins when the first honest replica sends its message, since a liar may send anything at any time.

// Fills `slots`, `viewChanges` and `checkpoints`. Returns the rounds: the slots that are worth watching.
export function findRounds(run) {
  for (const flight of run.flights) {
    const { m, v, n, d, t, from, as, isHonest } = flight;
    const isPrimary = from === run.views.primaryOf(v) && as === undefined;
    if (m === "PRE-PREPARE" && isPrimary) propose(run, flight, n, d);
    if (m === "NEW-VIEW" && isPrimary)
      for (const [number, digest] of flight.chosen) propose(run, flight, number, digest);
    if (m === "NEW-VIEW" && isPrimary && run.viewChanges.has(v)) run.viewChanges.get(v).newView ??= flight;
    if (!isHonest || as !== undefined) continue;
    if (m === "VIEW-CHANGE" && !run.viewChanges.has(v)) run.viewChanges.set(v, { view: v, t, ballots: [] });
    if (m === "CHECKPOINT" && !run.checkpoints.has(n)) run.checkpoints.set(n, { number: n, digest: d, t, ballots: [] });
    const slot = (m === "PREPARE" || m === "COMMIT") && run.slots.get(`${v}:${n}`);
    if (!slot) continue;
    slot.times[m.toLowerCase()] ??= t;
    slot.end = Math.max(slot.end, flight.arrival ?? t);
  }
  const isWorthIt = (slot) => isOfClients(run, slot) || (run.header.source === "live" && isContested(slot));
  const rounds = [...run.slots.values()].filter((slot) => !slot.isOld && isWorthIt(slot));
  addClients(run, rounds);
  return rounds;
}

function propose(run, flight, number, digest) {
  const { v: view, t } = flight;
  if (!run.views.begun.has(view)) return; // no honest replica ever works in it
  const key = `${view}:${number}`;
  if (!run.slots.has(key)) {
    const isCarried = flight.m === "NEW-VIEW";
    // A NEW-VIEW repeats all numbers since the last checkpoint. Most are done, and of a live cluster nothing is known.
    const isUnknown = run.header.source === "live" && !run.batches.has(digest);
    const isOld = isCarried && (isUnknown || run.decided.get(number)?.t < t);
    const lists = { proposals: [], requests: new Set(), newRequests: new Set(), replies: new Map(), ballots: [] };
    run.slots.set(key, { view, number, isCarried, isOld, times: { propose: t }, end: t, ...lists });
  }
  const slot = run.slots.get(key);
  slot.proposals.push({ t, to: flight.to, digest });
  slot.end = Math.max(slot.end, flight.arrival ?? t);
  for (const request of run.batches.get(digest) ?? []) slot.requests.add(request);
}

// Not one that merely opens sessions.
function isOfClients(run, { requests }) {
  return !requests.size || [...requests].some((request) => run.names.has(request));
}

// A primary that lies to a quiet cluster is caught at the first number, which often only opens a session.
function isContested({ proposals }) {
  return proposals.some(({ digest }) => digest !== proposals[0].digest);
}

// A request may be proposed several times. It belongs to the first round, and a reply to the last one that got anywhere.
function addClients(run, rounds) {
  const roundsOf = new Map();
  for (const round of rounds)
    for (const request of round.requests) roundsOf.set(request, [...(roundsOf.get(request) ?? []), round]);
  for (const [request, [first]] of roundsOf) first.newRequests.add(request);
  for (const flight of run.flights) {
    const { m, t, r } = flight;
    const candidates = (m === "REQUEST" || m === "REPLY") && roundsOf.get(r[0]);
    if (!candidates) continue;
    if (m === "REQUEST") {
      if (t <= candidates[0].times.propose) candidates[0].times.request ??= t;
      continue;
    }
    const isDecided = ({ number, proposals }) =>
      proposals.some(({ digest }) => digest === run.decided.get(number)?.digest);
    const begun = candidates.filter(({ times }) => times.propose <= t);
    const round =
      candidates.find(({ replies }) => replies.get(r[0])?.some((reply) => reply.isHonest)) ??
      begun.findLast(isDecided) ??
      begun.at(-1);
    if (!round) continue;
    const replies = [...(round.replies.get(r[0]) ?? []), flight];
    round.replies.set(r[0], replies);
    if (flight.isHonest) round.times.reply ??= t;
    if (replies.length <= run.quorum) round.end = Math.max(round.end, flight.arrival ?? t);
  }
}

// All digests that somebody has proposed, or that an honest replica has voted for. Any other is made up.
export function proposedIn({ messages }) {
  const digestsOf = ({ m, d, chosen, isHonest }) => {
    if (m === "NEW-VIEW") return chosen.map(([, digest]) => digest);
    return m === "PRE-PREPARE" || (m === "PREPARE" && isHonest) ? [d] : [];
  };
  return new Set(["null", ...messages.flatMap(digestsOf)]);
}
