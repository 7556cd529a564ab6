// Shows a run: the figure, what stands around it, and the player that moves it on. The screens say which run.

import { narrate } from "./captions.js";
import { explain, updateCard } from "./card.js";
import { $, element, put } from "./dom.js";
import { explanationOf } from "./explanations.js";
import { Figure } from "./figure.js";
import { buildNodes, showNodes } from "./nodes.js";
import { Pace } from "./pace.js";
import { Player } from "./player.js";
import { showMeter, showPosition } from "./position.js";
import { Run } from "./run.js";
import { showTable } from "./table.js";
import { unbroken } from "./words.js";

const READABLE = 90; // words need no sixty changes a second, so they change after so many milliseconds

export class Display {
  constructor() {
    this.lies = new Map();
    this.figure = new Figure($("figure"), (thing) => this.choose(thing));
    this.player = new Player(() => this.show());
    this.clear();
    new ResizeObserver(() => {
      this.figure.resize();
      this.show();
    }).observe($("figure"));
  }

  // What the last screen showed is not shown as the next one's.
  clear() {
    this.run = null;
    this.tell = () => {};
    this.player.pause();
    this.player.whenNearEnd = () => {};
  }

  // Takes the lines of a run file. `tell` is called with the time whenever words have to change. `open` is called when
  // somebody wants to break a node. `part` gives the stretch of time that is played, and shown at once if it fits.
  take(lines, { tell, open = null, part = null, kinds = null, time = null, original = lines, numbering }) {
    const run = new Run(lines, numbering),
      pace = new Pace(run);
    const times = part?.(run);
    const frame = times ? times.map((each) => pace.place(each)) : null;
    Object.assign(this, { run, tell, lines: original, toldAt: 0 });
    buildNodes(run, (thing) => this.choose(thing), open);
    this.figure.show(run, pace, { frame, kinds });
    this.player.window = frame;
    this.player.load(pace, narrate(run, this.lies), time === null ? (frame?.[0] ?? 0) : pace.place(time));
    this.showMarks();
  }

  show() {
    const { run, player } = this;
    if (!run) return;
    this.figure.draw(player.place, player.now);
    $("time").value = ((player.place - player.begin) / (player.end - player.begin || 1)) * 1000;
    $("play").classList.toggle("playing", player.isPlaying);
    $("play").ariaLabel = player.isPlaying ? "Pause" : "Play";
    if (player.isPlaying && performance.now() < this.toldAt + READABLE) return;
    this.toldAt = performance.now();
    const { now } = player;
    showNodes(run, now);
    showPosition(run, now, (thing) => this.choose(thing));
    updateCard();
    showMeter(run, now);
    if (!player.isPlaying) showTable($("table"), run, now);
    this.tell(now);
  }

  // Says what happens at this moment of the run, or else this.
  narrate(otherwise) {
    const sentence = this.player.sentenceAt(this.player.place);
    say(sentence?.text ?? otherwise, sentence?.mark === "verdict");
  }

  showMarks() {
    const { told, pace, window } = this.player;
    const marks = (window ? [] : told.filter(({ mark }) => mark)).map(({ t, mark }) => {
      const made = element("i", { className: mark });
      made.style.left = `${(pace.place(t) / pace.length) * 100}%`;
      return made;
    });
    $("marks").replaceChildren(...marks);
  }

  choose(thing) {
    if (!this.run || !thing) return;
    this.chosen = thing;
    this.player.pause();
    explain(() => explanationOf(this.run, thing, this.player.now));
  }

  goTo(time) {
    this.player.seek(this.player.pace.place(time) + 0.02);
  }
}

export function say(text, isBad = false) {
  put($("caption"), unbroken(text));
  $("caption").classList.toggle("bad", isBad);
}

export function title(text) {
  put($("stop"), text);
}
