// What a liar has not done, or has done late, may have an innocent cause. Every sign that rests on silence or on timing asks
// here whether the replica was able to act, and whether it had the occasion.

export class Alibi {
  constructor(run, who) {
    Object.assign(this, { run, who });
    this.steps = run.steps.filter(({ by }) => by === who);
    this.absences = run.deeds
      .filter((deed) => deed.what !== "lie" && this.isHitBy(deed))
      .map(({ t, until = Infinity }) => ({ t, until: this.caughtUpAfter(until) }));
  }

  // A fault without one victim, such as a partition, may have hit any replica that it does not plainly leave out.
  isHitBy(deed) {
    const victim = this.run.victimOf(deed);
    return victim === undefined ? (deed.links?.some((link) => link.includes(this.who)) ?? true) : victim === this.who;
  }

  // A replica that is back may be behind, or in another view. That is over when it prepares and executes something new.
  caughtUpAfter(back) {
    const isNew = ({ t, sequence_number: number }) => t > back && this.run.decided.get(number)?.t > back;
    const first = (kind) => this.steps.find((step) => step.e === kind && isNew(step))?.t ?? Infinity;
    return Math.max(first("prepared"), first("executed"));
  }

  // Whether it was dead, cut off, paused, recovering, unobserved or still catching up at some time between these two.
  covers(from, until = from) {
    return this.absences.some((absence) => absence.t <= until && from < absence.until);
  }

  // The first such step of its own. A liar runs the honest rules inside, so their steps show what it had the occasion to say.
  step(kind, fields) {
    const matches = (step) => Object.entries(fields).every(([name, value]) => step[name] === value);
    return this.steps.find((step) => step.e === kind && matches(step));
  }

  // Whether the rules themselves had made it ask for this view, or a later one.
  hadLeftFor(view, now) {
    const isReported = (move) => move.by === this.who && move.t <= now && move.view >= view;
    const isOwn = ({ e, t, view: wanted }) => e === "view-change" && t <= now && wanted >= view;
    return this.steps.some(isOwn) || this.run.views.moves.some(isReported);
  }

  // Whether it had the proposal of a round in time to vote for it.
  couldVote({ view, number, times, end }) {
    const isProposal = ({ m, v, n, to }) => m === "PRE-PREPARE" && v === view && n === number && to === this.who;
    const hasCome = ({ arrival, isForged, isUnreported }) => !isForged && !isUnreported && (arrival ?? end) < end;
    const hasIt = this.run.messages.some((message) => isProposal(message) && hasCome(message));
    return hasIt && !this.covers(times.propose, end) && !this.hadLeftFor(view + 1, end);
  }

  // Since when it has been the primary of a view. That takes a quorum of VIEW-CHANGEs. Infinity: it never was.
  ledSince(view) {
    const { views } = this.run;
    if (views.primaryOf(view) !== this.who) return Infinity;
    return this.step("entered-view", { view })?.t ?? views.begun.get(view) ?? Infinity;
  }

  // For how long before `until` it was free to propose what had been due since `due`. A primary has to wait for its
  // view to begin, and for the backups to agree on what it has proposed. One that has left its view proposes no more.
  timeToPropose(view, due, until) {
    const { run, who } = this;
    if (this.covers(due, until)) return 0;
    const left = this.steps.find((step) => step.e === "view-change" && step.view > view)?.t ?? Infinity;
    const end = Math.min(until, left);
    let now = Math.max(due, this.ledSince(view)),
      free = 0;
    for (const { m, v, n, t, from, as } of run.messages) {
      if (m !== "PRE-PREPARE" || v !== view || from !== who || as !== undefined || t >= end) continue;
      free += Math.max(0, t - now);
      now = Math.max(now, t, run.decided.get(n)?.t ?? Infinity);
    }
    return free + Math.max(0, end - now);
  }
}
