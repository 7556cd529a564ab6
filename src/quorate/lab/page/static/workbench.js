// The screens "Watch" and "Break it": a simulated cluster and what a visitor does to it, or a recording.

import { ask } from "./api.js";
import { chooseDeed, randomLie } from "./breaking.js";
import { closeCard } from "./card.js";
import { say, title } from "./display.js";
import { $, button, element, refill } from "./dom.js";
import { findEvidence } from "./evidence.js";
import { decode, encode, FIRST } from "./experiment.js";
import { showFindings } from "./findings.js";
import { parseLines } from "./lines.js";
import { notify } from "./notice.js";
import { inPhases } from "./phases.js";
import { isCalm } from "./player.js";
import { Run } from "./run.js";

// How long experiments run, in microseconds of their own time.
const END = 400000,
  END_MAX = 5000000;
const BAD_REQUEST = 400;
const SEEDS = 12; // liars choose by chance how they lie, so a lie that does not show gets so many chances

export class Workbench {
  constructor(display, known) {
    Object.assign(this, { display, known, experiment: FIRST, end: END, turn: 0 });
  }

  get link() {
    return `${location.origin}/#/break/${encode(this.experiment)}`;
  }

  async enter(screen, place) {
    this.screen = screen;
    refill($("hint"));
    if (screen === "watch" && this.known.source.kind === "file") {
      await this.showRecording();
      return;
    }
    title(
      screen === "break"
        ? "Break a replica or a client, and see what the others do."
        : "A1 is the first request of client A. Click on anything to learn what it is.",
    );
    try {
      await this.showLinked(decode(place.join("/")));
    } catch (error) {
      if (!(error instanceof SyntaxError) && error.status !== BAD_REQUEST) throw error;
      notify(`This link is mistyped or cut short: ${error.message.trim()}. Here is a cluster without faults instead.`);
      await this.showLinked(FIRST);
    }
  }

  async showLinked(experiment) {
    if (this.screen === "break") this.offerMore(experiment);
    await this.begin([experiment], null, { isNew: false });
  }

  leave() {
    this.turn++;
  }

  async showRecording() {
    const turn = this.turn;
    const original = parseLines(await (await ask("/recording")).text());
    if (turn !== this.turn) return;
    this.take(original[0]?.source === "live" ? inPhases(original) : original, { original });
    const hidden = original[0].values ? "" : " What clients asked for and got was left out.";
    title(`A recording, ${this.known.source.name}.${hidden} Click on anything to learn what it is.`);
    if (!isCalm()) this.display.player.play();
  }

  offerMore({ replicas }) {
    const anew = (size) => {
      const experiment = { ...FIRST, replicas: size };
      sizes.value = size;
      return this.begin([experiment], null);
    };
    const options = [...new Set([4, 7, 10, replicas])].map(
      (n) => new Option(`${n} replicas`, n, false, n === replicas),
    );
    const sizes = element(
      "select",
      { ariaLabel: "How many replicas", onchange: () => anew(Number(sizes.value)) },
      ...options,
    );
    refill(
      $("hint"),
      button("Start anew", () => anew(this.experiment.replicas)),
      sizes,
      button("Surprise me", () => this.showScene(randomLie(this.known.lies))),
    );
  }

  // Shows the first of these experiments whose lies are noticed, or else the last one, from this time on.
  async begin(experiments, time, { isNew = true } = {}) {
    const turn = ++this.turn;
    let found;
    say("The cluster is being simulated …");
    for (const experiment of experiments) {
      found = await this.runUntilNoticed(experiment, time ?? 0, experiments.length > 1 ? 2 : 3);
      if (turn !== this.turn) return;
      if (found.isNoticed) break;
    }
    Object.assign(this, { experiment: found.experiment, end: found.end });
    if (isNew) history.pushState(null, "", `#/break/${encode(this.experiment)}`);
    closeCard(); // it is about another run
    this.take(found.lines, { time });
    this.display.player.whenNearEnd = () => this.goOn();
    if (!isCalm()) this.display.player.play();
  }

  // Some lies take their time. The run gets longer until the others notice those that began since then, but not for ever.
  async runUntilNoticed(experiment, since, tries) {
    let end = Math.max(since, ...experiment.deeds.map(({ at }) => at));
    for (let tried = 1; ; tried++) {
      end = Math.min(END_MAX, end + END);
      const lines = await simulate(experiment, end);
      const liars = experiment.deeds.some(({ what }) => what === "lie") ? findEvidence(new Run(lines), this.known) : [];
      const isNoticed = liars.every(({ deed, findings }) => deed.t < since || findings.length);
      if (isNoticed || tried === tries) return { experiment, end, lines, isNoticed };
    }
  }

  async goOn() {
    const turn = this.turn;
    if (this.isAsking || this.end >= END_MAX) return;
    this.isAsking = true;
    this.end = Math.min(END_MAX, this.end + END);
    const lines = await simulate(this.experiment, this.end).finally(() => {
      this.isAsking = false;
    });
    if (turn === this.turn) this.take(lines, { time: this.display.player.now });
  }

  take(lines, more) {
    const { display, known } = this;
    const actions = {
      goTo: (time) => display.goTo(time),
      showScene: this.screen === "break" && ((lie) => this.showScene(lie)),
      showSplit: this.screen === "break" && ((count) => this.showSplit(count)),
    };
    let evidence;
    const tell = (now) => {
      evidence ??= findEvidence(display.run, known);
      display.narrate("No request has been sent yet.");
      showFindings(display.run, evidence, now, actions);
    };
    display.take(lines, { tell, open: this.screen === "break" && ((node) => this.open(node)), ...more });
  }

  async open(node) {
    const { run, player } = this.display;
    player.pause();
    const deed = await chooseDeed(run, node, player.now, this.known.lies);
    if (deed) await this.act(deed);
  }

  // What a visitor does begins now. Everything before it stays as it is.
  async act({ lasts, ...deed }) {
    const at = Math.round(this.display.player.now) + 1;
    const goesOn = ({ who, what, until }) => who === deed.who && !["lie", "recover"].includes(what) && !(until <= at);
    const deeds =
      deed.what === "end"
        ? this.experiment.deeds.map((each) => (goesOn(each) ? { ...each, until: at } : each))
        : [...this.experiment.deeds, { ...deed, at, ...(lasts ? { until: at + lasts } : {}) }];
    await this.begin([{ ...this.experiment, deeds }], at);
  }

  // A new run in which the primary and its accomplices, so many liars in all, make the honest replicas diverge.
  async showSplit(count) {
    const [lie] = this.known.lies.get("collude").scene.deeds;
    const deeds = Array.from({ length: count }, (_, who) => ({ ...lie, who }));
    await this.begin([{ ...FIRST, replicas: this.experiment.replicas, deeds }], lie.at);
  }

  // A new run in which this lie has its occasion, shown from the moment at which it begins.
  async showScene({ scene, needs_recovery: isOfRecovery }) {
    // Who is the primary after several view changes depends on the size, so such a scene keeps its own.
    const replicas = isOfRecovery ? scene.replicas : this.experiment.replicas;
    if (replicas !== this.experiment.replicas) this.offerMore({ replicas });
    const deeds = scene.deeds.map((deed) =>
      deed.who < scene.replicas ? deed : { ...deed, who: deed.who - scene.replicas + replicas },
    );
    const seeds = Array.from({ length: SEEDS }, (_, more) => scene.seed + more);
    await this.begin(
      seeds.map((seed) => ({ ...scene, replicas, deeds, seed })),
      deeds.findLast(({ what }) => what === "lie").at,
    );
  }
}

async function simulate(experiment, end) {
  return parseLines(await (await ask("/experiment", { ...experiment, end })).text());
}
