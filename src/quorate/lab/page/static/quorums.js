// Why 3f + 1: two quorums as sets, and the replicas that they share.

import { button, element, refill, shape } from "./dom.js";
import { counted, unbroken } from "./words.js";

const N_MAX = 10,
  F_MAX = 3;
const STEP = 56;

// Two quorums, each a list of replicas and a name. Those that both have stand in the middle.
export function drawQuorums(n, liars, [one, other]) {
  const side = (replica) => other.members.includes(replica) - one.members.includes(replica);
  const row = [...Array(n).keys()].sort((a, b) => side(a) - side(b));
  const width = Math.max(n * STEP + 16, 330),
    left = (width - n * STEP) / 2;
  const label = [one, other].map(({ name, members }) => `${name}: replicas ${members.join(", ")}`).join(". ");
  const svg = shape("svg", { viewBox: `0 0 ${width} 132`, class: "sets", role: "img", "aria-label": label });
  for (const [place, { members, name, story }] of [one, other].entries()) {
    const places = members.map((member) => row.indexOf(member));
    const x = left + Math.min(...places) * STEP,
      length = (Math.max(...places) - Math.min(...places) + 1) * STEP;
    const words = place ? { x: width - 4, y: 127, "text-anchor": "end" } : { x: 4, y: 14 };
    svg.append(
      shape(
        "g",
        { class: `set story-${story}` },
        shape("rect", { x, y: 22 + place * 8, width: length, height: 80, rx: 22 }),
        shape("text", words, name),
      ),
    );
  }
  for (const [place, replica] of row.entries()) {
    const x = left + (place + 0.5) * STEP,
      lies = liars.includes(replica);
    svg.append(
      shape(
        "g",
        { class: lies ? "member liar" : "member" },
        shape("circle", { cx: x, cy: 57, r: 16 }),
        shape("text", { x, y: 62, class: "number" }, replica),
        shape("text", { x, y: 90 }, lies ? "lies" : "honest"),
      ),
    );
  }
  return svg;
}

// The worst case for n replicas and f liars: the quorums share as few replicas as they can, and the liars are among them.
// The quorum is the smallest safe one, as in core/quorum.py, unless so many may never answer.
export function showQuorums(section, n, f) {
  const safe = Math.ceil((n + f + 1) / 2),
    size = Math.min(safe, n - f),
    shared = Math.max(0, 2 * size - n),
    honest = Math.max(0, shared - f);
  const all = [...Array(n).keys()];
  const liars = all.slice(Math.min(n - size, size), Math.min(n - size, size) + f);
  const quorums = [
    { name: `one quorum: ${size} of ${n}`, members: all.slice(0, size), story: 0 },
    { name: `another quorum: ${size} of ${n}`, members: all.slice(n - size), story: 1 },
  ];
  const reasons = [
    `Up to f = ${counted(f, "replica")} may never answer, so nobody can wait for more than n − f = ${n - f}.`,
    size === safe
      ? `The quorum is the smallest number above (n + f) / 2, here ${size}. With n = 3f + 1 replicas that is 2f + 1.`
      : `A safe quorum is above (n + f) / 2, so it takes ${safe}. That is too many to wait for, so take ${size}.`,
    shared
      ? `Two quorums may share as few as ${counted(shared, "replica")}.`
      : "Two quorums need not share any replica.",
    ...(shared ? [`Of those, ${Math.min(f, shared)} may lie, and vote in both.`] : []),
  ];
  const verdict = honest
    ? `Safe: the overlap always holds at least ${counted(honest, "honest replica")}. An honest replica votes only once, so two rival proposals cannot both get a quorum. n = ${n} is at least 3f + 1 = ${3 * f + 1}.`
    : `Not safe: the overlap may hold no honest replica, so two rival proposals can both get a quorum. n = ${n} is less than 3f + 1 = ${3 * f + 1}.`;
  refill(
    section,
    element(
      "div",
      { className: "sizes" },
      stepper("replicas", "n", n, f + 1, N_MAX, (value) => showQuorums(section, value, f)),
      stepper("liars", "f", f, 1, Math.min(F_MAX, n - 1), (value) => showQuorums(section, n, value)),
    ),
    drawQuorums(n, liars, quorums),
    element("ol", {}, ...reasons.map((text) => element("li", {}, unbroken(text)))),
    element("p", { className: honest ? "verdict good" : "verdict bad", role: "status" }, unbroken(verdict)),
  );
}

// At its limits a button does nothing, but stays enabled: a disabled one would lose the focus.
function stepper(things, letter, value, least, most, change) {
  const step = (sign, word, next) => {
    const isOut = next < least || next > most;
    return button(sign, () => isOut || change(next), { ariaLabel: `${word} ${things}`, ariaDisabled: String(isOut) });
  };
  return element(
    "span",
    { className: "stepper" },
    things,
    step("−", "Fewer", value - 1),
    element("b", {}, `${letter} = ${value}`),
    step("+", "More", value + 1),
  );
}
