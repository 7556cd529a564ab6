// Who is in which view, and when. Only honest replicas begin a view: a liar may name any. The view that a liar of a live
// cluster is in is kept too, since it is still there when the lie ends.

export class Views {
  constructor(run) {
    this.n = run.n;
    this.first = run.header.view ?? 0;
    this.moves = []; // a replica enters a view, or leaves its own for one that it wants
    this.begun = new Map([[this.first, -Infinity]]); // when the first honest replica entered each view
    const entered = Array(run.n).fill(this.first);
    for (const event of run.events) {
      if (event.k === "do" && event.what === "recover") {
        entered[event.who] = 0; // it has forgotten its view
        this.moves.push({ t: event.t, by: event.who, view: 0, isEntered: true });
      }
      if (event.k === "view") {
        const { t, who: by, view, reason, code, entered: isEntered } = event;
        entered[by] = isEntered ? view : view - 1;
        this.moves.push({ t, by, view, reason, code, isEntered, isReported: true }); // its messages are not in the run
        const isBelieved = run.isHonest(by, t) && !run.hasLied(by, t);
        if (isBelieved && isEntered && view > this.at(t)) this.begun.set(view, t);
      }
      const move = moveOf(event);
      if (!move || move.by >= run.n || move.view <= entered[move.by]) continue;
      const isHonest = run.isHonest(move.by, move.t);
      if (!isHonest && (run.header.source !== "live" || event.k === "msg")) continue;
      this.moves.push(move);
      if (!move.isEntered) continue;
      entered[move.by] = move.view;
      if (isHonest && !this.begun.has(move.view)) this.begun.set(move.view, move.t);
    }
  }

  // The newest view that an honest replica has entered.
  at(now) {
    return Math.max(...[...this.begun].filter(([, t]) => t <= now).map(([view]) => view));
  }

  primaryOf(view) {
    return view % this.n;
  }

  primaryAt(now) {
    return this.primaryOf(this.at(now));
  }

  // The view that one replica is in, or the one that it waits for.
  of(replica, now) {
    return this.moves.findLast(({ by, t }) => by === replica && t <= now) ?? { view: this.first, isEntered: true };
  }
}

// Whoever votes in a view has entered it. That matters in recordings that have gaps.
function moveOf({ t, e, by, view, reason, code, m, from, as, v }) {
  if (e === "view-change" || e === "entered-view") return { t, by, view, reason, code, isEntered: e === "entered-view" };
  return m === "PREPARE" && as === undefined ? { t, by: from, view: v, isEntered: true } : null;
}
