// What is done to the nodes of a run, and for how long.

// A recovery ends the lies of its replica, and lasts until the replica says that it has recovered.
export function readDeeds(events) {
  const deeds = [];
  for (const event of events) {
    if (event.k === "do") deeds.push({ ...event });
    // In a running cluster nobody knows beforehand when a fault will end.
    const ended = event.k === "over" && deeds.findLast(({ what, who }) => what === event.what && who === event.who);
    if (ended) ended.until ??= event.t;
  }
  for (const [place, recovery] of deeds.entries()) {
    if (recovery.what !== "recover") continue;
    const { who, t } = recovery;
    recovery.until ??= events.find((step) => step.e === "recovered" && step.by === who && step.t >= t)?.t;
    const lies = deeds.slice(0, place).filter((deed) => deed.what === "lie" && deed.who === who && !(deed.until < t));
    for (const lie of lies) lie.until = t;
    recovery.isOfLiar = lies.length > 0 || deeds.some((deed) => deed.isOfLiar && deed.who === who && !(deed.until < t));
  }
  return deeds;
}
