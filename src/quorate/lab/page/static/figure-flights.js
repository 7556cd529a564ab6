// Draws the messages, and the words that travel with some of them.

import { set, shape } from "./dom.js";
import { widthOf } from "./room.js";
import { nameOf } from "./words.js";

const HEIGHT = 22,
  SIZE = 12.5;

export function drawFlights(figure) {
  for (const flight of figure.run.flights) {
    if (flight.t > figure.now) break;
    if ((flight.arrival ?? flight.t) >= figure.since && figure.shows(flight.m)) drawFlight(figure, flight);
  }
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
  const [x2, y2] = [x1 + (landed - sent) * unit * share, y1 + (figure.y(flight.to) - y1) * share];
  const age = place - landed;
  const group = figure.keep(`flight ${flight.id}`, "lines", () => buildLine(figure, flight));
  set(group, {
    class: `flight story-${flight.story} ${age < 0 ? "flying" : age < 0.8 ? "fresh" : "past"}${isLost ? " lost" : ""}`,
  });
  for (const line of group.querySelectorAll("line")) set(line, { x1, y1, x2, y2 });
  const isRefused =
    isLost || (age >= 0 && (flight.isForged || Boolean(figure.run.deedAt(flight.to, "kill", flight.arrival))));
  const head = figure.keep(`head ${flight.id} ${isRefused}`, "heads", () =>
    isRefused
      ? shape("path", { d: "M-5 -5L5 5M-5 5L5 -5", class: "cross" })
      : shape("circle", { r: 4.5, class: `head story-${flight.story}` }),
  );
  set(head, { transform: `translate(${x2.toFixed(1)} ${y2.toFixed(1)})` });
  const text = !isRefused && wordsOf(figure.run, flight);
  if (text) drawToken(figure, flight, text, x2, y2);
}

function buildLine(figure, flight) {
  const title = `${flight.m} from ${nameOf(figure.run, flight.from)} to ${nameOf(figure.run, flight.to)}`;
  const group = shape(
    "g",
    { "data-kind": flight.m },
    shape("line", { class: "path" }),
    shape("line", { class: "hit" }),
    shape("title", {}, title),
  );
  group.addEventListener("click", () => figure.choose({ flight }));
  return group;
}

// A request carries its name, and a proposal its sequence number too.
function wordsOf(run, { m, v, n, d, r, chosen }) {
  if (m === "REQUEST") return run.labelOf(r);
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
    ],
    width / 2,
  );
  if (!box) return;
  const token = figure.keep(`token ${flight.id}`, "labels", () =>
    shape(
      "g",
      { class: `label token story-${flight.story}` },
      shape("rect", { width, height: HEIGHT, rx: HEIGHT / 2 }),
      shape("text", { x: width / 2, y: 15.5, "text-anchor": "middle", "font-size": SIZE }, text),
    ),
  );
  set(token, { transform: `translate(${box.x.toFixed(1)} ${box.y.toFixed(1)})` });
}
