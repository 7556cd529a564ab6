// The figure of the paper, drawn while it happens: a lane for each node, and a line for each message.

import { capital, duration, nameOf } from "./words.js";

const NS = "http://www.w3.org/2000/svg";
const KINDS = {
  REQUEST: "Request",
  "PRE-PREPARE": "Pre-prepare",
  PREPARE: "Prepare",
  COMMIT: "Commit",
  REPLY: "Reply",
  CHECKPOINT: "Checkpoint",
  "VIEW-CHANGE": "View change",
  "NEW-VIEW": "New view",
};
const PHASES = [
  ["request", "Request"],
  ["propose", "Pre-prepare"],
  ["prepare", "Prepare"],
  ["commit", "Commit"],
  ["reply", "Reply"],
];
const DONE = { prepare: "prepared", commit: "committed" };
const TOP = 40;

export function make(name, attributes = {}, text) {
  const element = document.createElementNS(NS, name);
  for (const [key, value] of Object.entries(attributes)) element.setAttribute(key, value);
  if (text !== undefined) element.textContent = text;
  return element;
}

export class Figure {
  constructor(svg, choose) {
    this.svg = svg;
    this.choose = choose;
    this.layers = {};
    for (const name of ["back", "lanes", "lines", "votes", "heads", "words"]) {
      this.layers[name] = make("g", { class: name });
      svg.append(this.layers[name]);
    }
    this.drawn = new Map();
    this.size = { width: 0, height: 0 };
  }

  show(run, pace) {
    this.run = run;
    this.pace = pace;
    this.nodes = [run.n, ...Array.from({ length: run.n }, (_, node) => node)];
    this.clear();
    this.resize();
  }

  clear(kept = []) {
    for (const [name, layer] of Object.entries(this.layers)) if (!kept.includes(name)) layer.replaceChildren();
    this.drawn.clear();
  }

  resize() {
    const { width, height } = this.svg.getBoundingClientRect();
    if (!width || !this.run) return;
    this.size = { width, height };
    this.svg.setAttribute("viewBox", `0 0 ${width} ${height}`);
    this.unit = Math.max(62, Math.min(230, width / (this.roundLength() + 1.3)));
    this.clear();
    this.nodes.forEach((node) => {
      const y = this.y(node);
      this.layers.lanes.append(
        make("line", { x1: 0, x2: width, y1: y, y2: y, class: node < this.run.n ? "lane" : "lane client" }),
      );
    });
    this.planCamera();
  }

  // Show this part of the run at once, if it fits.
  frame(from, until) {
    const { width } = this.size;
    this.unit = Math.max(62, Math.min(230, width / (until - from + 0.9)));
    this.clear(["lanes"]);
    const seen = width / this.unit;
    this.stops = [{ at: -1, left: from - 0.25 }];
    for (let last = from - 0.25; until > last + seen; last += seen * 0.55)
      this.stops.push({ at: last + seen * 0.88, left: last + seen * 0.55 });
  }

  // How long most rounds are, in units: as many of them are in view at a time.
  roundLength() {
    const lengths = this.run.rounds
      .slice(0, 9)
      .map((slot) => this.pace.place(slot.end) - this.pace.place(slot.times.request ?? slot.times.propose));
    return lengths.sort((a, b) => a - b)[lengths.length >> 1] ?? 6;
  }

  y(node) {
    const place = this.nodes.indexOf(Math.min(node, this.run.n)); // all clients have one lane
    return TOP + ((place + 0.5) * (this.size.height - TOP)) / this.nodes.length;
  }

  x(time) {
    return (this.pace.place(time) - this.left) * this.unit;
  }

  // The camera shows one round at a time, and glides on to the next. In a long round it follows.
  planCamera() {
    const seen = this.size.width / this.unit;
    this.stops = [{ at: -1, left: -0.25 }];
    const last = () => this.stops[this.stops.length - 1];
    const follow = (place) => {
      while (place > last().left + seen)
        this.stops.push({ at: last().left + seen * 0.88, left: last().left + seen * 0.55 });
    };
    for (const slot of this.run.rounds) {
      const from = this.pace.place(slot.times.request ?? slot.times.propose);
      const until = this.pace.place(slot.end);
      follow(from);
      if (until + 0.4 > last().left + seen && from - 0.25 > last().left)
        this.stops.push({ at: from - 0.1, left: from - 0.25 });
      follow(until);
    }
    follow(this.pace.length);
  }

  cameraAt(place) {
    let before = this.stops[0],
      now = this.stops[0];
    for (const stop of this.stops) {
      if (stop.at > place) break;
      [before, now] = [now, stop];
    }
    const share = Math.max(0, Math.min(1, (place - now.at) / 0.45));
    const eased = share * share * (3 - 2 * share);
    return before.left + (now.left - before.left) * eased;
  }

  draw(place) {
    if (!this.run || !this.size.width) return;
    this.now = this.pace.time(place);
    this.left = this.cameraAt(place);
    this.kept = new Set();
    const from = this.pace.time(this.left - 1.5),
      until = Math.min(this.now, this.pace.time(this.left + this.size.width / this.unit));
    this.drawBack();
    for (const flight of this.run.flights) {
      if (flight.t > until) break;
      if ((flight.arrival ?? flight.t) >= from) this.drawFlight(flight, place);
    }
    for (const slot of this.run.rounds) {
      if (slot.times.propose > until) break;
      if (slot.end >= from) this.drawRound(slot);
    }
    for (const [key, parts] of this.drawn) {
      if (this.kept.has(key)) continue;
      parts.forEach((part) => part.remove());
      this.drawn.delete(key);
    }
  }

  keep(key, build) {
    this.kept.add(key);
    if (!this.drawn.has(key)) this.drawn.set(key, build());
    return this.drawn.get(key);
  }

  // ------------------------------------------------------------------------------------------------- background

  drawBack() {
    for (const [place, deed] of this.run.deeds.entries()) {
      const node = deed.who ?? this.nodes.find((each) => deed.links?.every((link) => link.includes(each)));
      if (deed.t > this.now || node === undefined) continue;
      const [band] = this.keep(`deed ${place}`, () => {
        const rect = make("rect", { class: `trouble ${deed.what}`, height: 44, rx: 6 });
        this.layers.back.append(rect);
        return [rect];
      });
      const x = Math.max(-20, this.x(Math.max(deed.t, this.run.start)));
      const end = deed.until <= this.now ? this.x(deed.until) : Math.max(x, this.x(this.now) + 8);
      place_(band, { x, y: this.y(node) - 22, width: Math.max(0, end - x) });
    }
    const [cursor] = this.keep("now", () => {
      const line = make("line", { class: "now", y1: TOP - 6, y2: this.size.height });
      this.layers.back.append(line);
      return [line];
    });
    place_(cursor, { x1: this.x(this.now), x2: this.x(this.now) });
    for (const [from, until] of this.pace.pauses) {
      if (until > this.now) break;
      const [word] = this.keep(`pause ${from}`, () => {
        const text = make("text", { class: "pause", y: 32, "text-anchor": "middle" }, `${duration(until - from)} pass`);
        this.layers.words.append(text);
        return [text];
      });
      place_(word, { x: (this.x(from) + this.x(until)) / 2 });
    }
    this.drawViews();
  }

  drawViews() {
    for (const [view, time] of this.run.elections) {
      if (time > this.now) continue;
      const [word] = this.keep(`election ${view}`, () => {
        const text = make("text", { class: "phase", y: 32 }, "View change");
        this.layers.words.append(text);
        return [text];
      });
      place_(word, { x: this.x(time) + 4 });
    }
    const seen = new Set();
    for (const step of this.run.milestones) {
      const { t, e, view, sequence_number: number } = step;
      const key = `${e} ${view ?? number}`;
      if (t > this.now || seen.has(key)) continue;
      seen.add(key);
      const [line, word] = this.keep(key, () => {
        const parts = [
          make("line", { class: e, y1: TOP - 4, y2: this.size.height }),
          make(
            "text",
            { class: e, y: 32, "text-anchor": e === "stable" ? "end" : "start" },
            e === "stable" ? `all equal after ${number}` : `replica ${view % this.run.n} leads`,
          ),
        ];
        this.layers.back.append(...parts);
        return parts;
      });
      place_(line, { x1: this.x(t), x2: this.x(t) });
      place_(word, { x: this.x(t) + (e === "stable" ? -6 : 6) });
    }
  }

  // ---------------------------------------------------------------------------------------------------- messages

  drawFlight(flight, place) {
    const sent = this.pace.place(flight.t);
    const landed = flight.arrival === null ? sent + 1 : this.pace.place(flight.arrival);
    const share = Math.min(flight.arrival === null ? 0.5 : 1, (place - sent) / Math.max(0.01, landed - sent));
    const [group, line, hit, head] = this.keep(`flight ${flight.id}`, () => this.buildFlight(flight));
    const x1 = this.x(flight.t),
      y1 = this.y(flight.from);
    const x2 = x1 + (landed - sent) * this.unit,
      y2 = this.y(flight.to);
    const x = x1 + (x2 - x1) * share,
      y = y1 + (y2 - y1) * share;
    const age = place - landed;
    place_(line, { x1, y1, x2: x, y2: y });
    place_(hit, { x1, y1, x2: x, y2: y });
    head.setAttribute("transform", `translate(${x.toFixed(1)} ${y.toFixed(1)})`);
    group.setAttribute(
      "class",
      `flight story-${Math.min(2, flight.story)} ${age < 0 ? "flying" : age < 0.8 ? "fresh" : "past"}${flight.arrival === null ? " lost" : ""}`,
    );
  }

  buildFlight(flight) {
    const group = make("g", { "data-kind": flight.m });
    const line = make("line", { class: "path" }),
      hit = make("line", { class: "hit" });
    const title = make(
      "title",
      {},
      `${KINDS[flight.m] ?? flight.m} from ${nameOf(this.run, flight.from)} to ${nameOf(this.run, flight.to)}`,
    );
    group.append(line, hit, title);
    group.addEventListener("click", () => this.choose({ flight }));
    this.layers.lines.append(group);
    const head = make("g", { class: `head story-${Math.min(2, flight.story)}` });
    if (flight.arrival === null) head.append(make("path", { d: "M-5 -5L5 5M-5 5L5 -5", class: "cross" }));
    else head.append(make("circle", { r: 5 }));
    const label =
      flight.m === "REQUEST"
        ? this.run.labelOf(flight.r)
        : flight.m === "PRE-PREPARE"
          ? this.run.labels.get(flight.d)
          : null;
    const aside = flight.m === "REQUEST" && this.run.clients.length > 1 ? (flight.from - this.run.n) * 24 - 12 : 0;
    if (label && flight.arrival !== null) head.append(...token(label, Math.min(aside, 12)));
    this.layers.heads.append(head);
    return [group, line, hit, head, title];
  }

  // ------------------------------------------------------------------------------------------- phases and quorums

  drawRound(slot) {
    let free = -Infinity;
    const phases = PHASES.map(([phase, name]) => [phase, name, slot.times[phase]]).sort((a, b) => a[2] - b[2]);
    for (const [phase, name, time] of phases) {
      const word = phase === "reply" && this.run.checkpoints.has(slot.number) ? "Reply, and checkpoint" : name;
      if (time === undefined || time > this.now) continue;
      const x = this.x(time) + 4;
      if (x < free) continue;
      free = x + word.length * 8.5 + 8;
      const [text] = this.keep(`phase ${slot.view} ${slot.number} ${phase}`, () => {
        const element = make("text", { class: "phase", y: 16 }, word);
        this.layers.words.append(element);
        return [element];
      });
      place_(text, { x });
    }
    for (const kind of ["prepare", "commit"]) {
      if (slot.times[kind] === undefined || slot.times[kind] > this.now) continue;
      for (let by = 0; by < this.run.n; by++)
        this.drawVotes(slot, kind, by, this.x(slot.times[kind]) + this.unit * 0.62);
    }
    for (const client of slot.answers?.keys() ?? [])
      this.drawVotes(slot, "reply", client, this.x(slot.times.reply) + this.unit * 1.3);
  }

  drawVotes(slot, kind, by, x) {
    const votes = (slot.votes.get(`${kind} ${by}`) ?? []).filter((vote) => vote.t <= this.now);
    if (!votes.length) return;
    const stories = [0, 1, 2].map((story) => votes.filter((vote) => Math.min(2, vote.story) === story).length);
    const most = stories.indexOf(Math.max(...stories));
    const needed = kind === "reply" ? this.run.answers : this.run.quorum;
    const isDone = kind === "reply" ? stories[most] >= needed : slot.steps.get(`${DONE[kind]} ${by}`) <= this.now;
    const dots = [];
    for (let at = 0; at < Math.max(needed, kind === "reply" ? stories[most] : 0); at++)
      dots.push(at < stories[most] ? `story-${most}` : "open");
    stories.forEach((count, story) => story !== most && dots.push(...Array(count).fill(`story-${story} other`)));
    const key = `${dots.join()}${isDone}`;
    const [group] = this.keep(`votes ${slot.view} ${slot.number} ${kind} ${by}`, () => {
      const element = make("g", { class: "ballot", tabindex: 0, role: "button" });
      element.addEventListener("click", () => this.choose({ slot, kind, by }));
      element.addEventListener("keydown", ({ key }) => key === "Enter" && this.choose({ slot, kind, by }));
      this.layers.votes.append(element);
      return [element];
    });
    if (group.dataset.key !== key) {
      group.dataset.key = key;
      const width = dots.length * 13 + (isDone ? 20 : 8);
      group.replaceChildren(
        make("title", {}, `${capital(nameOf(this.run, by))}, ${kind}: ${stories[most]} of ${needed} say the same`),
        make("rect", { x: 0, y: -10, width, height: 20, rx: 10, class: isDone ? "full" : "" }),
        ...dots.map((dot, at) => make("circle", { cx: 10.5 + at * 13, cy: 0, r: 4.5, class: dot })),
        ...(isDone ? [make("path", { d: `M${width - 15} 0l4 4l7 -8`, class: "tick" })] : []),
      );
    }
    const down = by > this.run.n ? 20 : -20; // a second client's answers stand below the lane
    group.setAttribute("transform", `translate(${x.toFixed(1)} ${(this.y(by) + down).toFixed(1)})`);
  }
}

// A word that travels with a message.
function token(label, down) {
  const width = label.length * 7.6 + 14;
  return [
    make("rect", { x: -width / 2, y: down - 11, width, height: 22, rx: 11, class: "token" }),
    make("text", { x: 0, y: down + 4.5, "text-anchor": "middle", class: "token" }, label),
  ];
}

function place_(element, attributes) {
  for (const [key, value] of Object.entries(attributes))
    element.setAttribute(key, typeof value === "number" ? value.toFixed(1) : value);
}
