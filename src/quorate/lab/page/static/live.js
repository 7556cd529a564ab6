// The screen "Live": the newest episode of a running cluster in slow motion, then the next one.

import { ask } from "./api.js";
import { chooseDeed } from "./breaking.js";
import { closeCard } from "./card.js";
import { say, title } from "./display.js";
import { $, button, refill } from "./dom.js";
import { findEvidence } from "./evidence.js";
import { showFindings } from "./findings.js";
import { parseLines } from "./lines.js";
import { notify } from "./notice.js";
import { Numbering } from "./numbering.js";
import { inPhases } from "./phases.js";
import { isCalm } from "./player.js";
import { showProofs } from "./proofs.js";
import { Run } from "./run.js";
import { describeUnobserved, replicas } from "./words.js";

// In milliseconds: how often the cluster is asked, and how long the end of an episode stays before the next one.
const WAIT = 600,
  LINGER = 2500;
const SKIPPED =
  "Not every number is shown: some come too fast, and a client that has paused uses one to open a new session.";

export class Live {
  constructor(display, known) {
    Object.assign(this, { display, known, turn: 0, numbering: new Numbering(), findings: new Map() });
  }

  async enter() {
    title("A running cluster, in slow motion.");
    say("Looking at the cluster …");
    refill(
      $("hint"),
      button("Send a request", () => this.order("/request"), { className: "main" }),
    );
    this.shown = null;
    this.findings = new Map();
    this.after = null; // what was over before the visitor came is not played
    this.isWanted = true;
    this.follow(++this.turn);
  }

  leave() {
    this.turn++;
    $("proofs").hidden = true;
  }

  async follow(turn) {
    while (turn === this.turn) {
      await this.look(turn);
      await new Promise((resolve) => {
        setTimeout(resolve, WAIT);
      });
    }
  }

  // Whether the visitor has seen the present picture, or has done something whose effect is more interesting.
  get isFree() {
    const { player, run } = this.display;
    if (player.place < player.end) this.endedAt = performance.now();
    const isSeen = !run?.flights.length || performance.now() > this.endedAt + LINGER;
    const isReading = !$("card").hidden && this.display.chosen?.node === undefined; // a node is in the next picture too
    return (this.isWanted || isSeen) && !isReading && !$("choice").open;
  }

  async look(turn) {
    const { isFree } = this;
    const lines = parseLines(await (await ask("/live", isFree ? this.after : Number.MAX_SAFE_INTEGER)).text());
    const [{ number, rate, until, present, incarnation, coming, proofs }] = lines;
    if (turn !== this.turn) return;
    if (isFree) this.after ??= until;
    if (!present) return;
    showProofs(proofs, present.lied);
    // After the cluster was started empty, the picture is of one that is gone.
    if (incarnation !== this.incarnation)
      Object.assign(this, { incarnation, numbering: new Numbering(), findings: new Map(), shown: null, isWanted: true });
    title(
      `A running cluster, in slow motion. It has reached sequence number ${number.toLocaleString("en")}, and does ${rate.toLocaleString("en")} ${rate === 1 ? "operation" : "operations"} a second. ${SKIPPED}`,
    );
    const header = { ...lines[0], before: number, lied: present.lied, view: present.view, waits: present.waits };
    const idle = [header, ...present.troubles, ...present.views, { k: "end", t: 0 }];
    this.present = new Run(idle);
    if (!isFree) return;
    this.after = until;
    const state = JSON.stringify(present);
    // An episode stays until the next one comes. A cluster without a quorum has no next one, so this episode does not
    // count as a picture of the present. The present then follows it, and says why nothing happens.
    if (lines.some(({ k }) => k === "msg")) this.take(lines, lacksQuorum(this.present) ? null : state);
    else if (state !== this.shown && !(coming && this.shown)) this.take(idle, state);
  }

  // A picture shows a few moments. What an earlier one has shown of a lie that still goes on is not forgotten.
  withEarlierFindings(evidence) {
    const keyOf = ({ deed, how }) => `${deed.who} ${how}`;
    const told = evidence.map((entry) => {
      const earlier = entry.findings.length ? [] : (this.findings.get(keyOf(entry)) ?? []);
      const findings = earlier.map(({ text }) => ({ t: -Infinity, text: `In an earlier picture: ${text}` }));
      return earlier.length ? { ...entry, findings } : entry;
    });
    const goingOn = evidence.filter(({ deed }) => deed.until === undefined || deed.until === null);
    const latest = (entry) => (entry.findings.length ? entry.findings : this.findings.get(keyOf(entry)));
    this.findings = new Map(goingOn.map((entry) => [keyOf(entry), latest(entry)]));
    return told;
  }

  take(original, state) {
    const { display, known } = this;
    const { player } = display;
    let evidence;
    const tell = (now) => {
      const { run } = display;
      evidence ??= this.withEarlierFindings(findEvidence(run, known));
      if (run.flights.length) display.narrate("Messages are on their way.");
      else say([describeIdle(run), ...run.unobservedAt(0).map(describeUnobserved)].join(" "));
      showFindings(run, evidence, now, { goTo: (time) => display.goTo(time) });
    };
    const part = (run) => run.rounds.length <= 1 && [run.start, run.end];
    display.take(inPhases(original), {
      tell,
      open: (node) => this.open(node),
      part,
      original,
      numbering: this.numbering,
    });
    this.shown = state;
    this.endedAt = performance.now();
    if (!display.run.flights.length) return;
    this.isWanted = false;
    if (isCalm()) player.seek(player.end);
    else player.play();
  }

  // The dialog is about the cluster as it is now, which may be ahead of the picture.
  async open(node) {
    const deed = await chooseDeed(this.present, node, 0, this.known.lies);
    if (deed) await this.order("/do", { what: deed.what, who: deed.who, how: deed.how });
  }

  async order(path, question = null) {
    try {
      await ask(path, question);
      closeCard(); // it would hold back the picture of what this does
      this.isWanted = true;
    } catch (error) {
      notify(error.message);
    }
  }
}

function awayIn(run) {
  const isAway = (replica) => ["kill", "cut", "pause", "recover"].some((what) => run.deedAt(replica, what, 0));
  return [...Array(run.n).keys()].filter(isAway);
}

function lacksQuorum(run) {
  return run.n - awayIn(run).length < run.quorum;
}

// The caption of a picture without messages. It never calls the cluster idle: other clients' requests may wait unseen.
export function describeIdle(run) {
  if ([...Array(run.n).keys()].every((replica) => run.deedAt(replica, "kill", 0)))
    return "No replica of this cluster runs. Start it with “quorate up --lab”.";
  if (lacksQuorum(run))
    return `Without ${replicas(awayIn(run))} there is no quorum of ${run.quorum}. No request is ordered until there is one again.`;
  if (run.header.waits) return "Your request waits for its answer.";
  return "There is no new request to show. Send one, and see what the replicas do with it.";
}
