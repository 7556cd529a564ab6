// Plays a run: a place in it, which moves on while it plays, and steps from one sentence to the next.

const CALM = matchMedia("(prefers-reduced-motion: reduce)");
const NEAR = 4; // so many units before its end, a run is made longer

export class Player {
  constructor(show) {
    this.show = show;
    this.place = 0;
    this.speed = 0.62;
    this.isPlaying = false;
    this.until = null;
    this.window = null;
    this.before = null;
    this.whenNearEnd = () => {};
  }

  load(pace, told, place = 0) {
    this.pace = pace;
    this.told = told;
    this.place = Math.min(place, this.end);
    this.show();
  }

  get now() {
    return this.timeAt(this.place);
  }

  timeAt(place) {
    return Math.round(this.pace.time(place) * 1000) / 1000; // so that a time and its place lead to each other
  }

  // The last thing that was told. Something unusual is not drowned by what happens at the same moment.
  sentenceAt(place) {
    const now = this.timeAt(place);
    const past = this.told.filter((entry) => entry.t <= now);
    const last = past[past.length - 1] ?? null;
    if (!last || last.mark) return last;
    const moment = this.pace.place(last.t) - 0.25;
    return past.findLast((entry) => entry.mark && this.pace.place(entry.t) >= moment) ?? last;
  }

  play(until = null) {
    this.until = until;
    if (CALM.matches && until === null) {
      this.forward(); // steps instead of motion
      return;
    }
    if (!this.pace || (this.isPlaying && until === null)) return;
    if (this.place >= this.end) this.place = this.begin;
    if (!this.isPlaying) requestAnimationFrame((time) => this.tick(time));
    this.isPlaying = true;
    this.before = null;
    this.show();
  }

  pause() {
    this.isPlaying = false;
    this.until = null;
    this.show();
  }

  get begin() {
    return this.window?.[0] ?? 0;
  }

  get end() {
    return this.window?.[1] ?? this.pace?.length ?? 0;
  }

  tick(time) {
    if (!this.isPlaying) return;
    const passed = this.before === null ? 0 : Math.min(100, time - this.before) / 1000;
    this.before = time;
    this.place += passed * this.speed;
    const end = this.until ?? this.end;
    if (this.place >= end) {
      this.place = end;
      this.pause();
      return;
    }
    this.askForMore();
    this.show();
    requestAnimationFrame((next) => this.tick(next));
  }

  askForMore() {
    if (this.pace.length - this.place < NEAR) this.whenNearEnd();
  }

  seek(place) {
    this.place = Math.max(this.begin, Math.min(this.end, place));
    this.pause();
  }

  // Show what the next sentence tells, and stop there.
  forward() {
    const later = this.told.filter((entry) => this.pace.place(entry.t) > this.place + 0.02);
    const end = Math.min(this.end, later[1] ? this.pace.place(later[1].t) - 0.03 : this.pace.length);
    if (!later.length) this.seek(Math.max(this.place, end));
    else if (CALM.matches) this.seek(Math.max(this.pace.place(later[0].t), end));
    else {
      this.place = Math.min(this.end, this.pace.place(later[0].t));
      this.play(Math.max(end, this.place));
    }
    this.askForMore();
  }

  back() {
    const text = this.sentenceAt(this.place)?.text;
    const places = this.told.map((entry) => this.pace.place(entry.t) + 0.01);
    this.seek(places.findLast((place) => place < this.place && this.sentenceAt(place)?.text !== text) ?? this.begin);
  }

  nextUnusual() {
    const next = this.told.find((entry) => entry.mark && this.pace.place(entry.t) > this.place + 0.05);
    const isAhead = next && this.pace.place(next.t) <= this.end;
    if (isAhead) this.seek(this.pace.place(next.t) + 0.01);
    return isAhead;
  }
}

export function isCalm() {
  return CALM.matches;
}
