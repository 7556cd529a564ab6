// What the clients of a simulated run have accepted, and whether it was true.

// Each result that an honest client accepted: the reply that made it do so, and whether honest replicas gave another.
export function findAnswers(run) {
  const arrivals = new Map(),
    honest = new Map();
  for (const reply of run.messages) {
    if (reply.m !== "REPLY") continue;
    if (reply.isHonest) honest.set(reply.r[0], [...(honest.get(reply.r[0]) ?? []), reply.d]);
    for (const t of reply.at ?? []) arrivals.set(`${reply.to} ${t}`, reply);
  }
  return run.says.flatMap(({ t, who, text }) => {
    const reply = text.startsWith("gets") && run.isHonest(who, t) && arrivals.get(`${who} ${t}`);
    if (!reply) return [];
    const [request] = reply.r;
    return [{ t, by: who, request, digest: reply.d, isFalse: honest.get(request)?.includes(reply.d) === false }];
  });
}
