// Draws the ballots: a dot for each replica, filled once its vote has come, and a tick when enough of them match.

import { set, shape } from "./dom.js";
import { widthOf } from "./room.js";
import { letter } from "./run.js";
import { capital, nameOf } from "./words.js";

const HEIGHT = 20,
  SIZE = 11;
const DONE = {
  prepare: "prepared",
  commit: "committed",
  reply: "accepted",
  checkpoint: "stable",
  "view-change": "quorum",
};
const CHECKING = "checking…";

export function drawBallots(figure) {
  const { run, now } = figure;
  const first = figure.pace.time(figure.frame?.[0] ?? 0) - 1;
  const draw = (ballot, begin, end, isStacked = false) => {
    // What a liar has counted means nothing, and a replica that is dead or recovers counts nothing.
    // What one has counted that is not observed, nobody knows.
    const isOut = ({ what, who, t, until }) =>
      ["lie", "recover", "unobserved"].includes(what) && who === ballot.by && t <= Math.min(now, end) && !(until < begin);
    const isGone = run.deeds.some(isOut) || run.deedAt(ballot.by, "kill", begin);
    const isInSight = begin >= first && begin <= now && Math.max(begin, ballot.votes.at(-1)?.t ?? 0) >= figure.since;
    if (isInSight && !isGone && figure.shows(ballot.kind.toUpperCase()))
      drawBallot(figure, ballot, begin, isStacked);
  };
  for (const { t, ballots } of run.viewChanges.values())
    for (const ballot of ballots) draw(ballot, t, ballot.step?.t ?? now);
  for (const { times, end, ballots } of run.rounds) {
    if (times.propose > now) break;
    // Two phases in one column can be told apart only by words.
    const isStacked = Boolean(figure.frame) && figure.x(times.commit) - figure.x(times.prepare) < figure.unit / 2;
    for (const kind of ["prepare", "commit", "reply"])
      for (const ballot of fooledFirst(ballots))
        if (ballot.kind === kind) draw(ballot, times[kind], Math.max(end, ballot.step?.t ?? 0), isStacked);
  }
  for (const { t, ballots } of run.checkpoints.values())
    for (const ballot of ballots) draw(ballot, t, ballot.step?.t ?? now);
}

// There may be room for only one client's replies.
function fooledFirst(ballots) {
  const rank = ({ step }) => (step?.isFalse ? 0 : 1);
  return [...ballots].sort((a, b) => rank(a) - rank(b));
}

// Where there is room, dots have the numbers of their replicas, and a word says what the ballot has come to.
// `rest` is the room that is left for the tick and the word.
function measure({ run, unit, width }, { kind }, isStacked, rest) {
  const step = run.n > 7 ? 9 : run.n > 4 && unit < 130 ? 10 : 14;
  const dots = 4 + run.n * step;
  const room = Math.max(unit * (kind === "reply" ? 2 : 1.45), isStacked ? width * 0.65 : 0);
  const hasWords = dots + widthOf("committed", SIZE) + 24 <= Math.min(room, dots + rest);
  return { step, dots, hasWords, width: dots + (hasWords ? widthOf("committed", SIZE) + 24 : 28) };
}

// It stands where its votes arrive, and leaves the figure with them: else it would pass for the next round's.
// It follows votes that come late, so its tick is never left of the vote that earns it.
function drawBallot(figure, ballot, begin, isStacked) {
  const state = ballot.at(figure.now);
  if (!state.votes.some(({ t }) => figure.x(t) >= 0)) return;
  const counted = state.votes.filter(({ digest }) => digest === state.digest).slice(0, ballot.needed);
  const latest = figure.x(Math.max(begin, ...counted.map(({ t }) => t)));
  const size = measure(figure, ballot, isStacked, state.isDone ? figure.width - latest : Infinity);
  const usual = figure.x(begin) + Math.max(figure.unit * 0.45, figure.unit * 1.15 - size.width / 2);
  const x = Math.max(usual, latest - size.dots),
    y = figure.y(ballot.by);
  const [above, below] = [y - HEIGHT - 12, y + 12];
  const places = (x < 0 ? [x] : [x, x + 8, x + 20, x + size.width + 3]).map((left) => [left, above]);
  const hasRoomBelow = figure.y(1) - figure.y(0) >= 2 * (HEIGHT + 12) + 10; // else it would pass for the next lane's
  if (ballot.kind === "reply") places.splice(1, 0, [x, below]);
  else if (hasRoomBelow) places.push([x, below]);
  const box = figure.room.take(size.width, HEIGHT, places, x < 0 ? size.width / 3 : size.width);
  if (!box) return;
  const { kind, by, view, number, request } = ballot;
  const group = figure.keep(`ballot ${[kind, by, view, number, request]}`, "labels", { ballot }, () =>
    shape("g", { class: "label ballot", "data-about": JSON.stringify({ kind, by, view, number, request }) }),
  );
  const status = statusOf(figure.run, ballot, state, figure.now);
  const key = JSON.stringify([state, status, size.hasWords]);
  if (group.dataset.key !== key) group.replaceChildren(...parts(figure.run, ballot, state, status, size));
  group.dataset.key = key;
  set(group, { transform: `translate(${box.x.toFixed(1)} ${(box.y + HEIGHT / 2).toFixed(1)})` });
}

function statusOf(run, ballot, { count, ignored, isDone }, now) {
  const client = letter(ballot.by - run.n); // all clients share one lane
  if (isDone && ballot.step.isFalse) return `${client} fooled`;
  if (isDone) return ballot.kind === "reply" && run.clients.length > 1 ? `${client} accepts` : DONE[ballot.kind];
  if (ballot.isPartial) return "not known";
  if (ignored.length && ballot.kind !== "view-change") return `left view ${ballot.view}`;
  if (ballot.prepare && !(ballot.prepare.step?.t <= now)) return "not prepared";
  // A replica needs a moment to read what has arrived.
  const isAway = run.deedAt(ballot.by, "pause", now) || run.deedAt(ballot.by, "kill", now);
  if (count >= ballot.needed) return ballot.step && !isAway ? CHECKING : "not acted on";
  if (ballot.kind === "view-change") return `${count} for view ${ballot.view}`;
  return `${count} of ${ballot.needed}`;
}

// What is left of a status where there is no room for words.
function signOf(status, { count, isDone }, needed) {
  if (isDone) return "";
  if (status === CHECKING) return "…";
  return /^\d/.test(status) ? `${count}/${needed}` : "–";
}

function parts(run, ballot, state, status, { step, dots, hasWords, width }) {
  const { kind, by, needed } = ballot,
    { votes, ignored, count, lacksProposal, isDone } = state;
  const matching = lacksProposal ? `${count - 1} matching and the proposal that they stand for,` : `${count} matching`;
  const outcome = isDone ? (ballot.step.isFalse ? "fooled" : "done") : "";
  const found = [
    shape("title", {}, `${capital(nameOf(run, by))}, ${kind}: ${matching} of ${needed} needed, ${status}`),
    shape("rect", { y: -HEIGHT / 2, width, height: HEIGHT, rx: HEIGHT / 2, class: outcome }),
  ];
  for (let replica = 0; replica < run.n; replica++) {
    const vote = [...votes, ...ignored].find(({ from }) => from === replica);
    const cx = 3 + (replica + 0.5) * step;
    const about = vote
      ? {
          class: `story-${vote.story}${vote.isIgnored ? " ignored" : ""}`,
          "data-from": replica,
          "data-digest": vote.digest,
        }
      : { class: "open" };
    found.push(shape("circle", { cx, r: step / 2 - (vote ? 0.5 : 2), ...about }));
    if (vote && step > 12) found.push(shape("text", { x: cx, y: 3.5, class: "voter" }, replica));
  }
  const left = dots + (hasWords ? 3 : 7);
  if (outcome === "done") found.push(shape("path", { d: `M${left} 0l4 4l7 -8`, class: "tick" }));
  if (outcome === "fooled") found.push(shape("path", { d: `M${left + 1} -4l8 8m0 -8l-8 8`, class: "cross" }));
  const text = hasWords ? status : signOf(status, state, needed);
  const name = `status ${outcome}`;
  if (text)
    found.push(
      shape("text", { x: dots + (isDone ? 17 : 2), y: 4, class: name, "font-size": isDone ? SIZE : SIZE - 1 }, text),
    );
  return found;
}
