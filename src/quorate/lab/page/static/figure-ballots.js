// Draws the ballots: a dot for each replica, filled once its vote has come, and a tick when enough of them match.

import { set, shape } from "./dom.js";
import { widthOf } from "./room.js";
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

export function drawBallots(figure) {
  const { run, now } = figure;
  const draw = (ballot, begin, end) => {
    // What a liar has counted means nothing, and a dead replica counts nothing.
    const isGone = !run.isHonest(ballot.by, Math.min(now, end)) || run.deedAt(ballot.by, "kill", begin);
    if (begin >= figure.since && begin <= now && !isGone && figure.shows(ballot.kind.toUpperCase()))
      drawBallot(figure, ballot, begin);
  };
  for (const { t, ballots } of run.viewChanges.values())
    for (const ballot of ballots) draw(ballot, t, ballot.step?.t ?? now);
  for (const { times, end, ballots } of run.rounds) {
    if (times.propose > now) break;
    for (const kind of ["prepare", "commit", "reply"])
      for (const ballot of ballots)
        if (ballot.kind === kind) draw(ballot, times[kind], Math.max(end, ballot.step?.t ?? 0));
  }
  for (const { t, ballots } of run.checkpoints.values())
    for (const ballot of ballots) draw(ballot, t, ballot.step?.t ?? now);
}

// Where there is room, dots have the numbers of their replicas, and a word says what the ballot has come to.
function measure({ run, unit }, { kind }) {
  const step = run.n > 7 ? 9 : run.n > 4 && unit < 130 ? 10 : 14;
  const dots = 4 + run.n * step;
  const hasWords = dots + widthOf("committed", SIZE) + 24 <= unit * (kind === "reply" ? 2 : 1.45);
  return { step, dots, hasWords, width: dots + (hasWords ? widthOf("committed", SIZE) + 24 : 28) };
}

// It stands where its votes arrive.
function drawBallot(figure, ballot, begin) {
  const state = ballot.at(figure.now);
  if (!state.votes.length) return;
  const size = measure(figure, ballot);
  const x = figure.x(begin) + Math.max(figure.unit * 0.45, figure.unit * 1.15 - size.width / 2),
    y = figure.y(ballot.by);
  const [above, below] = [y - HEIGHT - 12, y + 12];
  const places = [x, x + 8, x + 20, x + size.width + 3].map((left) => [left, above]);
  const hasRoomBelow = figure.y(1) - figure.y(0) >= 2 * (HEIGHT + 12); // else it would pass for the next lane's
  if (ballot.kind === "reply") places.splice(1, 0, [x, below]);
  else if (hasRoomBelow) places.push([x, below]);
  const box = figure.room.take(size.width, HEIGHT, places, x < 0 ? size.width / 3 : size.width);
  if (!box) return;
  const { kind, by, view, number, request } = ballot;
  const group = figure.keep(`ballot ${[kind, by, view, number, request]}`, "labels", () => {
    const made = shape("g", {
      class: "label ballot",
      tabindex: 0,
      role: "button",
      "data-about": JSON.stringify({ kind, by, view, number, request }),
    });
    made.addEventListener("click", () => figure.choose({ ballot }));
    made.addEventListener("keydown", ({ key }) => key === "Enter" && figure.choose({ ballot }));
    return made;
  });
  const status = statusOf(ballot, state, figure.now);
  const key = JSON.stringify([state, status]);
  if (group.dataset.key !== key) group.replaceChildren(...parts(figure.run, ballot, state, status, size));
  group.dataset.key = key;
  set(group, { transform: `translate(${box.x.toFixed(1)} ${(box.y + HEIGHT / 2).toFixed(1)})` });
}

function statusOf(ballot, { count, isDone }, now) {
  if (isDone) return DONE[ballot.kind];
  if (ballot.kind === "view-change") return `${count} for view ${ballot.view}`;
  if (count > ballot.needed) return `${count} votes`;
  return ballot.prepare && !(ballot.prepare.step?.t <= now) ? "not prepared" : `${count} of ${ballot.needed}`;
}

function parts(run, { kind, by, needed }, { votes, count, isDone }, status, { step, dots, hasWords, width }) {
  const found = [
    shape("title", {}, `${capital(nameOf(run, by))}, ${kind}: ${count} matching of ${needed} needed, ${status}`),
    shape("rect", { y: -HEIGHT / 2, width, height: HEIGHT, rx: HEIGHT / 2, class: isDone ? "full" : "" }),
  ];
  for (let replica = 0; replica < run.n; replica++) {
    const vote = votes.find(({ from }) => from === replica);
    const cx = 3 + (replica + 0.5) * step;
    const about = vote
      ? { class: `story-${vote.story}`, "data-from": replica, "data-digest": vote.digest }
      : { class: "open" };
    found.push(shape("circle", { cx, r: step / 2 - (vote ? 0.5 : 2), ...about }));
    if (vote && step > 12) found.push(shape("text", { x: cx, y: 3.5, class: "voter" }, replica));
  }
  if (isDone) found.push(shape("path", { d: `M${dots + (hasWords ? 3 : 7)} 0l4 4l7 -8`, class: "tick" }));
  const text = hasWords
    ? status
    : isDone
      ? ""
      : status === "not prepared"
        ? "–"
        : count > needed
          ? `${count}`
          : `${count}/${needed}`;
  const name = isDone ? "status done" : "status";
  if (text)
    found.push(
      shape("text", { x: dots + (isDone ? 17 : 2), y: 4, class: name, "font-size": isDone ? SIZE : SIZE - 1 }, text),
    );
  return found;
}
