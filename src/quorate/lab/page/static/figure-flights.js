// Draws the messages, and the words that travel with some of them.

import { set, shape } from "./dom.js";
import { widthOf } from "./room.js";
import { nameOf } from "./words.js";

const HEIGHT = 22,
  SIZE = 12.5,
  CROSS = 12;
const BEND = 26,
  BENDS_MAX = 3;

export function drawFlights(figure) {
  const { run, now, since, room } = figure;
  const shown = run.flights.filter(({ m, t, arrival }) => t <= now && (arrival ?? t) >= since && figure.shows(m));
  // A proposal often arrives along with a message that is refused. Its label must not cover the cross.
  for (const { to, arrival } of shown.filter((flight) => run.isInVain(flight, now)))
    room.block(figure.x(arrival), figure.y(to), CROSS);
  for (const flight of shown) drawFlight(figure, flight);
}

function drawFlight(figure, flight) {
  const { pace, place, unit } = figure;
  const isLost = flight.arrival === null;
  const sent = pace.place(flight.t),
    landed = isLost ? sent + 1 : pace.place(flight.arrival);
  const lanes = Math.abs(figure.laneOf(flight.to) - figure.laneOf(flight.from)) || 1;
  const reach = isLost ? 1 - 0.5 / lanes : 1; // a lost message ends just before its receiver, and on nobody's lane
  const share = Math.min(reach, (place - sent) / Math.max(0.01, landed - sent));
  const [x1, y1] = [figure.x(flight.t), figure.y(flight.from)];
  const [dx, dy] = [(landed - sent) * unit, figure.y(flight.to) - y1];
  const bulge = (Math.min(BENDS_MAX, flight.bend ?? 0) * BEND * Math.sign(dy)) / (Math.hypot(dx, dy) || 1);
  // A parabola from the sender to the receiver, as far as the message has come. Without a bend it is straight.
  const [cx, cy] = [dx / 2 - dy * bulge, dy / 2 + dx * bulge];
  const along = (start, control, whole) => start + 2 * share * (1 - share) * control + share * share * whole;
  const [x2, y2] = [along(x1, cx, dx), along(y1, cy, dy)];
  const age = place - landed;
  const group = figure.keep(`flight ${flight.id}`, "lines", { flight }, () => buildLine(figure, flight));
  const fate = isLost ? " lost" : flight.isUnreported ? " unreported" : "";
  set(group, { class: `flight story-${flight.story} ${age < 0 ? "flying" : age < 0.8 ? "fresh" : "past"}${fate}` });
  const d = `M${x1} ${y1}Q${x1 + cx * share} ${y1 + cy * share} ${x2} ${y2}`;
  for (const line of group.querySelectorAll("path")) set(line, { d });
  const isRefused = isLost || figure.run.isInVain(flight, figure.now);
  if (flight.isUnreported && !isRefused && age >= 0) return; // a head on the lane would say that it has arrived
  const head = figure.keep(`head ${flight.id} ${isRefused}`, isRefused ? "crosses" : "heads", { flight }, () =>
    isRefused
      ? shape("path", { d: "M-5 -5L5 5M-5 5L5 -5", class: "cross" })
      : shape("circle", { r: 4.5, class: `head story-${flight.story}` }),
  );
  set(head, { transform: `translate(${x2.toFixed(1)} ${y2.toFixed(1)})` });
  const text = !isRefused && wordsOf(figure.run, flight);
  if (text) drawToken(figure, flight, text, x2, y2);
  if (share > 0.5 && isEarlyCommit(flight)) drawNote(figure, flight, x1 + cx / 2 + dx / 4, y1 + cy / 2 + dy / 4);
}

// A liar's COMMIT that leaves with an earlier phase stands in that phase's column, so it needs a name.
function isEarlyCommit({ m, as, bend, isHonest }) {
  return m === "COMMIT" && bend > 0 && as === undefined && !isHonest;
}

function drawNote(figure, flight, x, y) {
  const width = widthOf(flight.m, 10);
  const box = figure.room.take(width, 14, [[x - width, y]], width / 2);
  if (!box) return;
  const note = figure.keep(`note ${flight.id}`, "labels", { flight }, () =>
    shape("text", { class: `label note story-${flight.story}`, "font-size": 10 }, flight.m),
  );
  set(note, { x: box.x, y: box.y + 11 });
}

function buildLine(figure, flight) {
  const title = `${flight.m} from ${nameOf(figure.run, flight.from)} to ${nameOf(figure.run, flight.to)}`;
  return shape(
    "g",
    { "data-kind": flight.m, "data-number": flight.n ?? "", "data-digest": flight.d ?? "" },
    shape("path", { class: "path" }),
    shape("path", { class: "hit" }),
    shape("title", {}, title),
  );
}

// A request carries its name, and a proposal its sequence number too.
function wordsOf(run, { m, v, n, d, r, chosen }) {
  if (m === "REQUEST") return run.labelOf(r);
  if (m === "READ") return "read";
  if (m === "PRE-PREPARE") return `${n}: ${run.labels.get(d) ?? "?"}`;
  const carried = m === "NEW-VIEW" && chosen.findLast(([number]) => run.slots.get(`${v}:${number}`)?.isOld === false);
  return carried ? `${carried[0]}: ${run.labels.get(carried[1]) ?? "?"}` : null;
}

function drawToken(figure, flight, text, x, y) {
  const width = widthOf(text, SIZE) + 14;
  const [centred, before, top] = [x - width / 2, x - width + 6, y - HEIGHT / 2];
  const box = figure.room.take(
    width,
    HEIGHT,
    [
      [centred, top],
      [centred, top + HEIGHT],
      [before, top],
      [x + CROSS, top],
    ],
    width / 2,
  );
  if (!box) return;
  const token = figure.keep(`token ${flight.id}`, "labels", { flight }, () =>
    shape(
      "g",
      { class: `label token story-${flight.story}` },
      shape("rect", { width, height: HEIGHT, rx: HEIGHT / 2 }),
      shape("text", { x: width / 2, y: 15.5, "text-anchor": "middle", "font-size": SIZE }, text),
    ),
  );
  set(token, { transform: `translate(${box.x.toFixed(1)} ${box.y.toFixed(1)})` });
}
