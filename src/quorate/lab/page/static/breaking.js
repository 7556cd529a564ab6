// "Break it": what a visitor can do to a replica or to a client. Each lie is chosen by a sentence that says what it does.

import { describeVerdict, nameOf } from "./words.js";

const $ = (id) => document.getElementById(id);
const GROUPS = {
  leads: "Lies of a leader",
  follows: "Lies of any replica",
  "takes over": "Lies of a new leader",
  client: "Lies of a client",
};
const OCCASIONS = { leader: "when the leader changes", other: "when another replica has fallen behind" };
export const PAUSE = 170000;
const TWO_ROUNDS = 37000;
export const LIE_AT = 63000;

export class Breaking {
  constructor(lies, act) {
    this.lies = lies;
    this.act = act;
    $("search").addEventListener("input", () => this.list());
  }

  open(run, node, now) {
    Object.assign(this, { run, node, now });
    $("choice-title").textContent = `What shall ${nameOf(run, node)} do?`;
    const trouble = run.troubleOf(node, now);
    const deeds =
      node >= run.n
        ? []
        : [
            ["Die", { what: "kill" }],
            ["Lose its connections", { what: "cut" }],
            ["Stand still for a while", { what: "pause", until: PAUSE }],
          ];
    if (trouble && trouble.what !== "lie") deeds.splice(0, 3, ["Work again", { what: "end" }]);
    $("deeds").replaceChildren(...deeds.map(([text, deed]) => this.button(text, () => this.choose(deed))));
    $("search").value = "";
    this.list();
    $("choice").showModal();
    $("search").focus();
  }

  list() {
    const wanted = $("search").value.toLowerCase();
    const isClient = this.node >= this.run.n;
    const leads = this.run.leaderAt(this.now) === this.node;
    const order = isClient
      ? ["client"]
      : leads
        ? ["leads", "follows", "takes over"]
        : ["follows", "leads", "takes over"];
    const found = [];
    for (const group of order) {
      const lies = [...this.lies.values()].filter(
        (lie) => lie.group === group && `${lie.does} ${lie.name}`.toLowerCase().includes(wanted),
      );
      if (!lies.length) continue;
      const title = document.createElement("h3");
      title.textContent = GROUPS[group] + (group === "leads" && !leads ? " (they show when it leads)" : "");
      found.push(
        title,
        ...lies.map((lie) => this.button(`It ${lie.does}`, () => this.choose({ what: "lie", how: lie.name }))),
      );
    }
    if (!found.length)
      found.push(Object.assign(document.createElement("p"), { textContent: "No lie has these words." }));
    $("lies").replaceChildren(...found);
  }

  button(text, act) {
    const button = document.createElement("button");
    button.type = "button";
    button.textContent = text;
    button.addEventListener("click", act);
    return button;
  }

  choose(deed) {
    $("choice").close();
    const until = deed.until ? { until: deed.until } : {};
    this.act({ ...deed, ...until, who: this.node });
  }

  randomLie() {
    const lies = [...this.lies.values()].filter((lie) => lie.group !== "client");
    return lies[Math.floor(Math.random() * lies.length)];
  }
}

// The deeds of a new run in which this lie is told. Replica 0 leads at first, and replica 1 after it. Some lies show only
// when another replica is away for a while.
export function sceneFor(lie) {
  const [what, away, length] = { leader: ["pause", 0, PAUSE], other: ["cut", 2, TWO_ROUNDS] }[lie.nudge] ?? [];
  const absence = away === undefined ? [] : [{ what, who: away, at: LIE_AT, until: LIE_AT + length }];
  return [{ what: "lie", how: lie.name, who: lie.needs === "leader" ? 0 : 1, at: LIE_AT }, ...absence];
}

// Liars can break the promise when they are more than f. Who is merely away can only make the others wait.
export function showMeter(run, now) {
  const troubles = Array.from({ length: run.n }, (_, node) => run.troubleOf(node, now)?.what).filter(Boolean);
  const liars = troubles.filter((what) => what === "lie").length,
    all = troubles.length;
  const boxes = "■".repeat(all) + "□".repeat(Math.max(0, run.f - all));
  const meter = $("meter");
  if (liars > run.f) put(meter, "over", `${boxes} ${liars} of ${run.n} lie: nothing is promised now`);
  else if (all > run.f) put(meter, "over", `${boxes} ${all} of ${run.n} lie or are away: the others may have to wait`);
  else put(meter, all ? "full" : "", `${boxes} ${all} faulty. ${run.n} replicas survive ${run.f}.`);
}

function put(element, name, text) {
  element.className = name;
  if (element.textContent !== text) element.textContent = text;
}

// What is known of each liar until now, and a way to see what comes.
export function showFindings(run, evidence, now, actions) {
  const lying = evidence.filter((entry) => entry.deed.t <= now);
  const section = $("findings"),
    leader = run.leaderAt(now);
  const [verdict] = run.verdicts;
  section.hidden = !lying.length && !verdict;
  const seen = lying.map((entry) => entry.findings.filter((finding) => finding.t <= now).length);
  const key = JSON.stringify([seen, leader, verdict, verdict?.t <= now, lying.map((entry) => entry.deed)]);
  if (section.dataset.key === key) return;
  section.dataset.key = key;
  const title = document.createElement("h2");
  title.textContent = "Who lies, and how do the others know?";
  section.replaceChildren(
    ...(verdict ? [judgement(run, verdict, now, actions.goTo)] : []),
    title,
    ...lying.map((entry, at) => describeLiar(entry, seen[at], leader, actions)),
  );
}

// What the judge has found, and the way to that moment.
function judgement(run, verdict, now, goTo) {
  const line = document.createElement("p"),
    link = document.createElement("button");
  line.className = "judgement";
  link.textContent = "Show me the moment";
  link.addEventListener("click", () => goTo(verdict.t));
  line.append(`A promise ${verdict.t <= now ? "is" : "will be"} broken. ${describeVerdict(run, verdict)} `, link);
  return line;
}

function describeLiar({ deed, lie, name, findings }, seen, leader, { goTo, letLeaderRest, showScene }) {
  const block = document.createElement("div"),
    list = document.createElement("ul");
  const span = (className, text) => Object.assign(document.createElement("span"), { className, textContent: text });
  const when = { leads: "As the leader it ", "takes over": "When it becomes the leader, it " }[lie?.group] ?? "It ";
  block.append(
    span("liar", `${name} lies. `),
    lie ? `${when}${lie.does} ` : `${deed.how.join(", ")}. `,
    span("known", lie?.known ?? ""),
    list,
  );
  const item = (text, label, act) => {
    const element = document.createElement("li");
    element.textContent = `${text} `;
    if (label) {
      const button = Object.assign(document.createElement("button"), { textContent: label });
      button.addEventListener("click", act);
      element.append(button);
    }
    list.append(element);
  };
  for (const finding of findings.slice(0, Math.min(seen, 2))) item(finding.text);
  if (seen) return block;
  const needsLead = (lie?.needs === "leader" || lie?.needs === "next") && leader !== deed.who;
  if (findings.length) item("Nobody has noticed anything yet.", "Show me when", () => goTo(findings[0].t));
  else if (lie?.nudge && showScene && deed.t !== LIE_AT)
    item(`This lie shows only ${OCCASIONS[lie.nudge]}.`, "Show me such a run", () => showScene(lie));
  else if (needsLead)
    item(`It needs to lead for that. Replica ${leader} leads now.`, "Let the leader stand still", letLeaderRest);
  else item(lie?.quiet ?? "Nothing of it shows here.");
  return block;
}
