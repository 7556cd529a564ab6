// The figure of the paper, drawn while it happens: a lane for each node, and a line for each message.

import { Camera } from "./camera.js";
import { set, shape } from "./dom.js";
import { drawBallots } from "./figure-ballots.js";
import { drawFlights } from "./figure-flights.js";
import { drawHeadings, headingsOf } from "./figure-headings.js";
import { Room } from "./room.js";

const TOP = 40;

export class Figure {
  constructor(svg, choose) {
    Object.assign(this, { svg, layers: {}, drawn: new Map(), width: 0, height: 0 });
    const open = ({ target }) => choose(target.closest("[data-explained]")?.thing);
    // While the run plays, a part may have moved on before the button is released.
    svg.addEventListener("mousedown", (event) => event.button === 0 && open(event));
    svg.addEventListener("keydown", (event) => event.key === "Enter" && open(event));
    for (const name of ["lanes", "back", "lines", "heads", "crosses", "labels"]) {
      this.layers[name] = shape("g", { class: name });
      svg.append(this.layers[name]);
    }
  }

  // `frame` is the part to show at once, and `kinds` the messages to draw. Without them: everything, round by round.
  show(run, pace, { frame = null, kinds = null } = {}) {
    Object.assign(this, { run, pace, frame, kinds });
    this.nodes = [run.n, ...Array(run.n).keys()];
    this.headings = headingsOf(run).filter(({ kind }) => this.shows(kind));
    this.resize();
  }

  shows(kind) {
    return this.kinds?.includes(kind) ?? true;
  }

  resize() {
    const { width, height } = this.svg.getBoundingClientRect();
    Object.assign(this, { width, height });
    for (const layer of Object.values(this.layers)) layer.replaceChildren();
    this.drawn.clear();
    if (!width || !this.run) return;
    this.svg.setAttribute("viewBox", `0 0 ${width} ${height}`);
    this.camera = new Camera(this.run, this.pace, width, this.frame);
    this.unit = this.camera.unit;
    for (const node of this.nodes) {
      const y = this.y(node);
      const lane = { x1: 0, x2: width, y1: y, y2: y, class: node < this.run.n ? "lane" : "lane client" };
      this.layers.lanes.append(shape("line", lane));
    }
  }

  // All clients have one lane.
  laneOf(node) {
    return this.nodes.indexOf(Math.min(node, this.run.n));
  }

  y(node) {
    return TOP + ((this.laneOf(node) + 0.5) * (this.height - TOP)) / this.nodes.length;
  }

  x(time) {
    return (this.pace.place(time) - this.left) * this.unit;
  }

  // Labels get their room in this order, so what matters most is never left out.
  draw(place, now) {
    if (!this.run || !this.width) return;
    Object.assign(this, { place, now });
    this.left = this.camera.leftAt(place);
    this.since = this.pace.time(Math.max(this.left - 2, this.frame?.[0] ?? 0)) - 1; // what ended before is out of sight
    this.room = new Room(this.width, this.height);
    this.kept = new Set();
    this.drawTroubles();
    drawBallots(this);
    drawHeadings(this);
    drawFlights(this);
    const cursor = this.keep("now", "back", null, () => shape("line", { class: "now", y1: TOP - 6, y2: this.height }));
    set(cursor, { x1: this.x(this.now), x2: this.x(this.now) });
    for (const [key, part] of this.drawn) {
      if (this.kept.has(key)) continue;
      part.remove();
      this.drawn.delete(key);
    }
  }

  // The element for this key. It is built once, and removed when a drawing does not ask for it. A click on it
  // explains `thing`.
  keep(key, layer, thing, build) {
    this.kept.add(key);
    if (!this.drawn.has(key)) {
      const part = Object.assign(build(), { thing });
      part.toggleAttribute("data-explained", Boolean(thing));
      if (layer === "labels") set(part, { tabindex: 0, role: "button" });
      this.drawn.set(key, this.layers[layer].appendChild(part));
    }
    return this.drawn.get(key);
  }

  drawTroubles() {
    for (const [place, deed] of this.run.deeds.entries()) {
      const node = this.run.victimOf(deed);
      if (deed.t > this.now || node === undefined) continue;
      const band = this.keep(`deed ${place}`, "back", { node }, () =>
        shape("rect", { class: `trouble ${deed.what}`, height: 36, rx: 6 }),
      );
      const x = deed.t <= this.run.start ? -20 : Math.max(-20, this.x(deed.t));
      const end =
        deed.until <= this.now ? this.x(deed.until) : this.run.flights.length ? this.x(this.now) + 8 : this.width;
      set(band, { x, y: this.y(node) - 18, width: Math.max(0, end - x) });
    }
  }
}
