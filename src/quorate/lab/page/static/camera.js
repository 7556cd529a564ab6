// Which part of a run is in view, and how wide a unit of its pace is.

const UNIT_MIN = 68,
  UNIT_MAX = 230;
const BEFORE = 0.25,
  AFTER = 0.7;

export class Camera {
  // `frame`, if there is one, is the part that is shown at once if it fits. Else the camera goes from round to round.
  constructor(run, pace, width, frame) {
    this.frame = frame;
    const units = frame ? frame[1] - frame[0] + BEFORE + AFTER : usualRound(run, pace) + 1.3;
    const isOnePhase = frame && frame[1] - frame[0] < 2;
    this.unit = Math.max(UNIT_MIN, Math.min(isOnePhase ? 2 * UNIT_MAX : UNIT_MAX, width / units));
    this.seen = width / this.unit;
    this.stops = frame ? [] : this.plan(run, pace);
  }

  // It shows one round at a time, and glides on to the next. In a long round it follows.
  plan(run, pace) {
    const stops = [{ at: -1, left: -BEFORE }];
    const left = () => stops.at(-1).left;
    const follow = (place) => {
      while (place + AFTER > left() + this.seen)
        stops.push({ at: left() + this.seen - AFTER - 0.3, left: left() + this.seen * 0.45 });
    };
    for (const { times, end } of run.rounds) {
      const [from, until] = [pace.place(times.request ?? times.propose), pace.place(end)];
      follow(from - AFTER);
      if (until + AFTER > left() + this.seen && from - BEFORE > left())
        stops.push({ at: Math.max(from - 0.1, stops.at(-1).at), left: from - BEFORE });
      follow(until);
    }
    follow(pace.length);
    return stops;
  }

  // The place at the left edge, when the run has come so far.
  leftAt(place) {
    if (this.frame) return Math.max(this.frame[0] - BEFORE, place + AFTER - this.seen);
    const next = Math.max(
      0,
      this.stops.findLastIndex(({ at }) => at <= place),
    );
    const [before, now] = [this.stops[Math.max(0, next - 1)], this.stops[next]];
    const share = Math.max(0, Math.min(1, (place - now.at) / 0.45));
    return before.left + (now.left - before.left) * share * share * (3 - 2 * share);
  }
}

// How long most rounds are, in units.
function usualRound(run, pace) {
  const lengths = run.rounds
    .slice(0, 9)
    .map(({ times, end }) => pace.place(end) - pace.place(times.request ?? times.propose));
  return lengths.sort((a, b) => a - b)[lengths.length >> 1] ?? 6;
}
