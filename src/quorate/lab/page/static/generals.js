// The Byzantine generals as a tree: under each general stands whom he tells. A click changes a general's side.

import { ask } from "./api.js";
import { refill, shape } from "./dom.js";
import { counted, listed } from "./words.js";

const SIZES = [
  [3, 1],
  [4, 1],
  [7, 2],
];

export class Generals {
  constructor(section) {
    this.section = section;
    this.n = 4;
    this.m = 1;
    this.traitors = new Set([3]);
  }

  async show() {
    const question = { n: this.n, m: this.m, traitors: [...this.traitors].sort() };
    this.run = await (await ask("/generals", question)).json();
    this.draw();
  }

  draw() {
    const sides = document.createElement("div");
    sides.className = "sides";
    for (let general = 0; general < this.n; general++) sides.append(this.sideOf(general));
    const sizes = document.createElement("div");
    sizes.className = "sizes";
    for (const [n, m] of SIZES) {
      const button = document.createElement("button");
      button.textContent = `${n} generals`;
      button.setAttribute("aria-pressed", String(n === this.n));
      button.addEventListener("click", () => {
        this.keepTraitors(n);
        [this.n, this.m] = [n, m];
        this.show();
      });
      sizes.append(button);
    }
    const key = document.createElement("p");
    key.className = "key";
    key.append(
      "He was told: ",
      mark("attack"),
      " attack ",
      mark("retreat"),
      " retreat. Each mark is a message, and its number says who got it.",
    );
    const verdict = document.createElement("p"),
      { text, bad } = this.verdict();
    verdict.className = bad ? "verdict bad" : "verdict";
    verdict.setAttribute("role", "status");
    verdict.textContent = text;
    refill(this.section, sizes, sides, verdict, this.tree(), key);
  }

  // With fewer generals there are as many traitors as before: the last loyal ones take the place of those who leave.
  keepTraitors(n) {
    const count = Math.min(n, this.traitors.size);
    this.traitors = new Set([...this.traitors].filter((general) => general < n));
    for (let general = n - 1; this.traitors.size < count; general--) this.traitors.add(general);
  }

  sideOf(general) {
    const button = document.createElement("button"),
      name = document.createElement("b"),
      side = document.createElement("small");
    const isTraitor = this.traitors.has(general);
    name.textContent = general ? `General ${general}` : "Commander";
    const does = this.run.decisions[general];
    side.textContent = isTraitor ? "traitor" : `loyal: ${does === "attack" ? "attacks" : "retreats"}`;
    button.className = isTraitor ? "traitor" : (does ?? "");
    button.append(name, side);
    button.setAttribute("aria-pressed", String(isTraitor));
    button.title = isTraitor ? "Make him loyal" : "Make him a traitor";
    button.addEventListener("click", () => {
      if (!this.traitors.delete(general)) this.traitors.add(general);
      this.show();
    });
    return button;
  }

  tree() {
    const nodes = this.run.trace.map((message) => ({ ...message, children: [] }));
    const places = new Map(nodes.map((node) => [`${node.path}>${node.receiver}`, node]));
    const top = { children: [], round: 0, receiver: 0 };
    for (const node of nodes) {
      const parent =
        node.path.length > 1 ? places.get(`${node.path.slice(0, -1)}>${node.path[node.path.length - 1]}`) : top;
      (parent ?? top).children.push(node);
    }
    let leaves = 0;
    const settle = (node) => {
      node.children.forEach(settle);
      node.column = node.children.length
        ? (node.children[0].column + node.children[node.children.length - 1].column) / 2
        : leaves++;
    };
    settle(top);
    const width = Math.min(1000, innerWidth), // on a phone the marks move closer, and stay readable
      height = 300,
      rounds = this.run.rounds;
    const radius = (node) => (node.round === rounds ? Math.min(17, (width / leaves) * 0.42) : 17);
    const x = (node) => ((node.column + 0.5) * width) / leaves,
      y = (node) => 24 + (node.round * (height - 48)) / rounds;
    const svg = shape("svg", {
      viewBox: `0 0 ${width} ${height}`,
      class: "tree",
      role: "img",
      "aria-label": "Who tells whom what",
    });
    const draw = (node) => {
      for (const child of node.children) {
        svg.append(
          shape("line", { x1: x(node), y1: y(node), x2: x(child), y2: y(child), class: child.order ?? "nothing" }),
        );
        draw(child);
      }
      const size = radius(node),
        group = shape("g", {
          class: `${node.round ? (node.order ?? "nothing") : "commander"}${this.traitors.has(node.receiver) ? " traitor" : ""}`,
        });
      group.append(shape("circle", { cx: x(node), cy: y(node), r: size }));
      if (size > 8) group.append(shape("text", { x: x(node), y: y(node) + 5, "text-anchor": "middle" }, node.receiver));
      svg.append(group);
    };
    draw(top);
    return svg;
  }

  verdict() {
    const loyal = Object.entries(this.run.decisions).filter(([general]) => !this.traitors.has(Number(general)));
    const does = new Set(loyal.map(([, order]) => order));
    const limit = `${this.n} generals tolerate ${counted(Math.floor((this.n - 1) / 3), "traitor")}`;
    if (does.size > 1) {
      const sides = [...does].map((order) => {
        const names = loyal
          .filter(([, each]) => each === order)
          .map(([general]) => (general === "0" ? "the commander" : `general ${general}`));
        return `${listed(names)} ${order}${names.length > 1 ? "" : "s"}`;
      });
      return {
        text: `The loyal generals do different things: ${sides.join(", but ")}. That is too many traitors: ${limit}.`,
        bad: true,
      };
    }
    const [order] = does;
    if (order === undefined) return { text: "Nobody is loyal.", bad: true };
    if (!this.run.ic2)
      return {
        text: `All loyal generals ${order}, but their loyal commander said otherwise. That is too many traitors: ${limit}.`,
        bad: true,
      };
    if (3 * this.traitors.size >= this.n)
      return { text: `All loyal generals ${order}, but only by luck: ${limit}.`, bad: false };
    return {
      text: `All loyal generals ${order}. They tell each other what they heard, as backups do in the prepare phase.`,
      bad: false,
    };
  }
}

function mark(order) {
  const element = document.createElement("i");
  element.className = order;
  return element;
}
