// Draws the two rows of words above the lanes: the phases, and notes on views, checkpoints and long waits.

import { set, shape } from "./dom.js";
import { readsOf } from "./reads.js";
import { widthOf } from "./room.js";
import { duration } from "./words.js";

const ROW = 18;
const TOGETHER_MAX = 3;

// When each phase begins, in the order of time.
export function headingsOf(run) {
  const headings = [];
  const add = (t, kind, text) => t >= run.start && headings.push({ t, kind, text });
  for (const { times, isCarried, ballots, replies } of run.rounds) {
    add(times.request, "REQUEST", "Request");
    if (!isCarried) add(times.propose, "PRE-PREPARE", "Pre-prepare");
    add(times.prepare, "PREPARE", "Prepare");
    add(times.commit, "COMMIT", "Commit");
    add(times.reply, "REPLY", ballots.some(({ isTentative }) => isTentative) ? "Tentative reply" : "Reply");
    const final = run.header.isInPhases && [...replies.values()].flat().find(({ tentative }) => !tentative);
    if (final && final.t > times.reply) add(final.t, "REPLY", "Reply"); // it has a column of its own
  }
  for (const { t } of readsOf(run)) add(t, "READ", "Read");
  for (const { t } of run.checkpoints.values()) add(t, "CHECKPOINT", "Checkpoint");
  for (const { view, t, newView } of run.viewChanges.values()) {
    add(t, "VIEW-CHANGE", "View-change");
    add(newView?.t, "NEW-VIEW", "New-view");
    const tries = run.flights.filter(({ m, v }) => m === "NEW-VIEW" && v === view);
    const refused = tries.find(({ isRefused }) => isRefused);
    add(tries.find((each) => each.t > refused?.t && !each.isRefused)?.t, "NEW-VIEW", "New-view again");
  }
  return headings.sort((a, b) => a.t - b.t);
}

export function drawHeadings(figure) {
  const size = figure.unit < 95 ? 12 : 14;
  for (const { t, x, words, kinds } of columns(figure, size))
    write(figure, `phase ${t}`, "phase", words.join(", "), size, x, 0, { phase: words.join(", "), kinds });
  for (const [view, t] of figure.run.views.begun) {
    if (t < figure.since || t > figure.now || !figure.shows("NEW-VIEW")) continue;
    const line = figure.keep(`view ${view}`, "back", { view }, () =>
      shape("line", { class: "begins", y1: 2 * ROW, y2: figure.height }),
    );
    set(line, { x1: figure.x(t), x2: figure.x(t) });
    write(figure, `begins ${view}`, "begins", `view ${view} begins`, 12, figure.x(t) + 4, ROW, { view });
  }
  for (const [from, until] of figure.pace.pauses) {
    if (from < figure.since || until > figure.now) continue;
    const passed = figure.run.timeBetween(from, until);
    if (passed === null) continue;
    const text = `${duration(passed)} pass`;
    const x = (figure.x(from) + figure.x(until) - widthOf(text, 12)) / 2;
    write(figure, `pause ${from}`, "pause", text, 12, x, ROW, { wait: text });
  }
}

// Phases that begin at nearly the same moment share one heading.
function columns(figure, size) {
  const found = [];
  for (const { t, kind, text } of figure.headings) {
    if (t > figure.now) break;
    const x = figure.x(t) + 4,
      last = found.at(-1);
    if (t < figure.since || x < -figure.unit / 2) continue;
    const free = last ? Math.max(1, last.x) + widthOf(last.words.join(", "), size) + 8 : -Infinity;
    if (x >= free - figure.unit / 3) found.push({ t, x: Math.max(x, free), words: [text], kinds: [kind] });
    else if (last.x < 0)
      Object.assign(last, { t, x, words: [text], kinds: [kind] }); // one that is leaving the figure gives way
    else if (!last.words.includes(text) && last.words.length < TOGETHER_MAX)
      Object.assign(last, { words: [...last.words, text], kinds: [...last.kinds, kind] });
  }
  return found;
}

function write(figure, key, name, text, size, x, top, thing) {
  const width = widthOf(text, size);
  const box = figure.room.take(width, ROW, [[x, top]], x < 0 ? figure.unit / 2 : width);
  if (!box) return;
  const word = figure.keep(`${key} ${text}`, "labels", thing, () =>
    shape("text", { class: `label ${name}`, y: top + 14, "font-size": size }, text),
  );
  set(word, { x: box.x });
}
