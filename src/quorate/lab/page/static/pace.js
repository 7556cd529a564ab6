// The pace at which a run is shown. A message takes about one unit, whatever its real time, and when nothing is on its way
// the time passes quickly. So a viewer sees microseconds and minutes at the same calm speed.

const LONGEST_PAUSE = 1.1;
const LONG = 12;

export class Pace {
  constructor(run) {
    const taken = run.flights
      .slice(0, 60)
      .filter((flight) => flight.arrival !== null)
      .map((flight) => flight.arrival - flight.t);
    taken.sort((a, b) => a - b);
    const unit = Math.max(1, taken[Math.floor(taken.length / 2)] ?? 1000);
    this.pauses = [];
    this.knots = [[run.start, 0]];
    let busyUntil = run.start;
    const events = [
      ...run.flights.map((flight) => [flight.t, flight.arrival ?? flight.t + unit / 2]),
      ...run.deeds.filter((deed) => deed.t >= run.start).map((deed) => [deed.t, deed.t + unit / 2]),
      ...run.deeds.filter(({ until }) => until >= run.start && until < run.end).map(({ until }) => [until, until + 1]),
      ...run.steps.filter((step) => step.e === "view-change").map((step) => [step.t, step.t + unit / 2]),
    ].sort((a, b) => a[0] - b[0]);
    for (const [from, until] of events) {
      if (from > busyUntil) this.pass(busyUntil, from, Math.min(LONGEST_PAUSE, (from - busyUntil) / unit));
      if (from > busyUntil + LONG * unit) this.pauses.push([busyUntil, from]);
      const last = Math.max(from, busyUntil);
      if (until > last) this.pass(last, until, (until - last) / unit);
      busyUntil = Math.max(busyUntil, until);
    }
    if (run.end > busyUntil) this.pass(busyUntil, run.end, Math.min(LONGEST_PAUSE, (run.end - busyUntil) / unit));
  }

  pass(from, until, units) {
    const [last, place] = this.knots[this.knots.length - 1];
    if (from > last) this.knots.push([from, place]);
    this.knots.push([until, this.knots[this.knots.length - 1][1] + units]);
  }

  get length() {
    return this.knots[this.knots.length - 1][1];
  }

  // Where a time stands, in units from the start.
  place(time) {
    return this.translate(time, 0, 1);
  }

  time(place) {
    return this.translate(place, 1, 0);
  }

  translate(value, from, to) {
    const knots = this.knots;
    let low = 0,
      high = knots.length - 1;
    if (value <= knots[0][from]) return knots[0][to];
    if (value >= knots[high][from]) return knots[high][to];
    while (high - low > 1) {
      const middle = (low + high) >> 1;
      if (knots[middle][from] <= value) low = middle;
      else high = middle;
    }
    const [a, b] = [knots[low], knots[high]];
    return b[from] === a[from] ? b[to] : a[to] + ((value - a[from]) * (b[to] - a[to])) / (b[from] - a[from]);
  }
}
