// The screen "Tour": shows one step of a stop, with the words that it explains and the way to the next one.

import { ask } from "./api.js";
import { say, title } from "./display.js";
import { $, element, refill } from "./dom.js";
import { Generals } from "./generals.js";
import { parseLines } from "./lines.js";
import { isCalm } from "./player.js";
import { drawQuorums, showQuorums } from "./quorums.js";
import { STOPS } from "./tour.js";
import { unbroken } from "./words.js";

const STEPS = STOPS.flatMap((stop, at) =>
  stop.steps.map((step, place) => ({
    ...step,
    stop,
    number: at + 1,
    place: place + 1,
    href: `#/tour/${at + 1}${place ? `/${place + 1}` : ""}`,
  })),
);
const TURNS = 5;

export class Guide {
  constructor(display, { source }) {
    Object.assign(this, { display, isStatic: source.kind === "static", turn: 0 });
  }

  async enter(screen, [number = 1, place = 1]) {
    const ofStop = STEPS.filter((each) => each.number === Math.min(STOPS.length, Number(number)));
    const step = ofStop[place - 1] ?? ofStop[0] ?? STEPS[0];
    const count = step.stop.steps.length;
    title(
      `${step.number} of ${STOPS.length}. ${step.stop.title}${count > 1 ? ` (step ${step.place} of ${count})` : ""}`,
    );
    this.showWay(STEPS.indexOf(step));
    document.body.dataset.shows = step.scene ? "run" : "board";
    document.body.dataset.stop = step.number;
    if (step.scene) {
      await this.play(step);
      return;
    }
    say(step.text());
    showNotes(step, null);
    if (step.sets) showQuorums($("board"), ...step.sets);
    else await new Generals($("board")).show();
  }

  leave() {
    this.turn++;
    delete document.body.dataset.stop;
  }

  async play(step) {
    const { display, turn } = this;
    const lines = parseLines(await (await ask("/tour", step.scene)).text());
    if (turn !== this.turn) return;
    display.take(lines, { tell: () => {}, part: step.part, kinds: step.kinds });
    const { run, player } = display;
    say(step.text(run), Boolean(step.isBad));
    showNotes(step, run);
    player.seek(isCalm() ? player.end : step.from ? player.pace.place(step.from(run)) : player.begin);
    if (!isCalm()) player.play();
  }

  // The two links stay the same elements, so the focus stays on the one that was pressed.
  showWay(at) {
    const onward = this.isStatic ? ["Start again", STEPS[0].href] : ["Now break it yourself", "#/break"];
    const [text, href] = at + 1 < STEPS.length ? ["Next", STEPS[at + 1].href] : onward;
    Object.assign($("next"), { textContent: text, href });
    if (!at && document.activeElement === $("previous")) $("next").focus();
    Object.assign($("previous"), { hidden: !at, href: STEPS[Math.max(0, at - 1)].href });
  }
}

function showNotes({ terms = [], quorums, hasTurns }, run) {
  const explained = terms.map(([term, meaning]) =>
    element("div", {}, element("dt", {}, term), " ", element("dd", {}, unbroken(meaning))),
  );
  refill(
    $("notes"),
    ...(quorums ? [drawQuorums(run.n, [...run.liars], quorums(run))] : []),
    ...(hasTurns ? [turns(run)] : []),
    element("dl", {}, ...explained),
  );
}

// Whose turn it is in the first views.
function turns({ views }) {
  const row = (name, cell) =>
    element(
      "tr",
      {},
      element("th", {}, name),
      ...Array.from({ length: TURNS }, (_, view) => element("td", {}, String(cell(view)))),
    );
  return element(
    "table",
    { className: "turns" },
    row("view", (view) => view),
    row("primary", (view) => views.primaryOf(view)),
  );
}
