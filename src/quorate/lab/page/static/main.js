// The page: which screen is shown, and what happens when somebody clicks.

import { ask, takeKey } from "./api.js";
import { Breaking, LIE_AT, PAUSE, sceneFor, showFindings, showMeter } from "./breaking.js";
import { explain } from "./card.js";
import { findEvidence } from "./evidence.js";
import { decode, encode, FIRST } from "./experiment.js";
import { Figure } from "./figure.js";
import { Generals } from "./generals.js";
import { Live } from "./live.js";
import { buildNodes, showNodes } from "./nodes.js";
import { Pace } from "./pace.js";
import { inPhases } from "./phases.js";
import { isCalm, Player } from "./player.js";
import { parseLines, Run } from "./run.js";
import { showTable } from "./table.js";
import { STOPS } from "./tour.js";
import { explainClient, explainFlight, explainReplica, explainVotes, KEYS, narrate } from "./words.js";

const $ = (id) => document.getElementById(id);
const END = 400000,
  END_MAX = 5000000; // how long experiments run, in microseconds of their own time
const READABLE = 90;

const lab = {
  screen: "",
  stop: 0,
  experiment: { ...FIRST },
  end: END,
  run: null,
  frame: null,
  toldAt: 0,
  lies: new Map(),
  ordinary: new Set(),
  source: {},
};
const figure = new Figure($("figure"), choose);
const player = new Player(show);
const generals = new Generals($("generals"));
const live = new Live({
  player,
  take: takeLive,
  say,
  title: (text) => {
    $("stop").textContent = text;
  },
});
let breaking;

// ------------------------------------------------------------------------------------------------------ showing

function show() {
  const { run } = lab;
  if (!run) return;
  const now = player.now;
  figure.draw(player.place);
  $("time").value = ((player.place - player.begin) / (player.end - player.begin)) * 1000;
  $("play").classList.toggle("playing", player.isPlaying);
  $("play").setAttribute("aria-label", player.isPlaying ? "Pause" : "Play");
  if (player.isPlaying && performance.now() < lab.toldAt + READABLE) return; // words need no sixty changes a second
  lab.toldAt = performance.now();
  showNodes(run, figure.nodes, now);
  showMeter(run, now);
  if (!player.isPlaying) showTable($("table"), run, now);
  if (lab.screen === "tour") {
    const broken = player.told.find((entry) => entry.mark === "verdict" && entry.t <= now);
    say(broken?.text ?? STOPS[lab.stop - 1].text, Boolean(broken));
  } else {
    const sentence = player.sentence;
    say(sentence?.text ?? "The clients have not asked for anything yet.", sentence?.mark === "verdict");
    showFindings(run, lab.evidence, now, { goTo, letLeaderRest, showScene: lab.screen === "break" && showScene });
  }
}

function say(text, bad = false) {
  if ($("caption").textContent !== text) $("caption").textContent = text;
  $("caption").classList.toggle("bad", bad);
}

function showMarks() {
  const unusual = lab.screen === "tour" ? [] : player.told.filter((entry) => entry.mark && entry.mark !== "checkpoint");
  const marks = unusual.map((entry) => {
    const mark = document.createElement("i");
    mark.className = entry.mark;
    mark.style.left = `${(player.pace.place(entry.t) / player.pace.length) * 100}%`;
    return mark;
  });
  $("marks").replaceChildren(...marks);
}

// ---------------------------------------------------------------------------------------------------- a run

function take(lines, time = null) {
  lab.lines = lines;
  lab.toldAt = 0;
  lab.run = new Run(lines);
  const pace = new Pace(lab.run),
    told = narrate(lab.run, lab.lies);
  lab.evidence = findEvidence(lab.run, lab.lies, lab.ordinary);
  figure.show(lab.run, pace);
  const canBreak = ["break", "live"].includes(lab.screen);
  buildNodes(
    lab.run,
    figure.nodes,
    choose,
    canBreak &&
      ((node) => {
        player.pause();
        breaking.open(lab.run, node, player.now);
      }),
  );
  player.load(pace, told, time === null ? 0 : pace.place(time));
  showMarks();
}

// What a running cluster did: a column for each phase, and all of an episode at once. What is saved has the real times.
function takeLive(lines) {
  take(inPhases(lines));
  lab.lines = lines;
  if (lab.run.rounds.length > 1) return;
  lab.frame = [0, player.pace.length];
  figure.frame(...lab.frame);
}

// Returns whether somebody still wants to see it when it has run.
async function runExperiment(time = null) {
  const { experiment, screen } = lab;
  const answer = await ask("/experiment", { ...experiment, end: lab.end });
  const lines = parseLines(await answer.text());
  if (experiment !== lab.experiment || screen !== lab.screen) return false;
  take(lines, time);
  return true;
}

player.whenNearEnd = async () => {
  if (lab.isAsking || lab.end >= END_MAX || !["watch", "break"].includes(lab.screen) || isRecording()) return;
  lab.isAsking = true;
  lab.end = Math.min(END_MAX, lab.end + END);
  await runExperiment(player.now).finally(() => {
    lab.isAsking = false;
  });
};

function isRecording() {
  return lab.screen === "watch" && lab.source.kind === "file";
}

// What a visitor does begins now. Everything before it stays as it is.
async function act(...wanted) {
  if (lab.screen === "live") {
    await live.act(wanted[0]);
    return;
  }
  const at = Math.round(player.now) + 1;
  let { deeds } = lab.experiment;
  for (const { until, ...deed } of wanted) {
    if (deed.what === "end")
      deeds = deeds.map((each) => (isTroubleOf(each, deed.who, at) ? { ...each, until: at } : each));
    else deeds = [...deeds, { ...deed, at, ...(until ? { until: at + until } : {}) }];
  }
  lab.experiment = { ...lab.experiment, deeds };
  lab.end = Math.min(END_MAX, Math.max(lab.end, at + END));
  history.pushState(null, "", `#/break/${encode(lab.experiment)}`);
  if (await runUntilNoticed(at)) player.play();
}

// Some lies take their time. The run gets longer until the others notice what began at this time, but not for ever.
async function runUntilNoticed(at, shownFrom = at) {
  for (let tries = 0; tries < 4; tries++) {
    if (!(await runExperiment(shownFrom))) return false;
    if (lab.evidence.every((entry) => entry.deed.t < at || entry.findings.length)) break;
    lab.end = Math.min(END_MAX, lab.end + END);
  }
  return true;
}

function isTroubleOf(deed, who, at) {
  return deed.who === who && deed.what !== "lie" && !(deed.until <= at);
}

function letLeaderRest() {
  act({ what: "pause", who: lab.run.leaderAt(player.now), until: PAUSE });
}

function goTo(time) {
  player.seek(player.pace.place(time) + 0.02);
}

// ------------------------------------------------------------------------------------------------- explanations

function choose({ flight, slot, kind, by, node }) {
  const { run } = lab;
  if (!run) return;
  player.pause();
  explain(
    flight
      ? explainFlight(run, flight)
      : slot
        ? explainVotes(run, slot, kind, by, player.now)
        : node < run.n
          ? explainReplica(run, node, player.now)
          : explainClient(run, node),
  );
}

// ------------------------------------------------------------------------------------------------------ screens

async function route() {
  const [, screen = "tour", ...rest] = location.hash.replace(/&key=.*/, "").split("/");
  lab.screen = ["tour", "watch", "break", "live"].includes(screen) ? screen : "tour";
  lab.run = null; // what the last screen showed is not shown as this one's
  live.stop();
  document.body.dataset.screen = lab.screen;
  document.title = `${{ tour: "Tour", watch: "Watch", break: "Break it", live: "Live" }[lab.screen]} · Quorate lab`;
  document.querySelectorAll("nav a").forEach((link) => {
    if (link.dataset.screen === lab.screen) link.setAttribute("aria-current", "page");
    else link.removeAttribute("aria-current");
  });
  $("time").blur();
  $("card").hidden = true;
  $("findings").hidden = true;
  $("hint").replaceChildren();
  player.pause();
  player.window = lab.frame = null;
  if (lab.screen === "tour") await showStop(Number(rest[0]) || 1);
  else if (lab.screen === "live") await showLive();
  else await showWorld(rest.join("/"));
}

async function showWorld(code) {
  setStage(false);
  lab.experiment = decode(code);
  lab.end = Math.min(END_MAX, Math.max(END, ...lab.experiment.deeds.map((deed) => deed.at + END)));
  if (isRecording()) {
    const lines = parseLines(await (await ask("/recording")).text());
    (lines[0]?.source === "live" ? takeLive : take)(lines);
  } else if (!(await runUntilNoticed(0, null))) return;
  $("stop").textContent = titleOf(lab.run);
  if (lab.screen === "break") offerMore();
  if (!isCalm()) player.play();
}

async function showLive() {
  setStage(false);
  $("nodes").replaceChildren();
  await live.start();
}

function titleOf(run) {
  if (lab.screen === "break") return "Break a replica or a client, and see what the others do.";
  if (!isRecording()) return "A1 is the first request of client A. Click on anything to learn what it is.";
  return `A recording, ${lab.source.name}.${run.header.values ? "" : " What clients asked for and got was left out."} Click on anything to learn what it is.`;
}

function offerMore() {
  const size = document.createElement("select");
  size.setAttribute("aria-label", "How many replicas");
  size.append(...[4, 7, 10].map((n) => new Option(`${n} replicas`, n, false, n === lab.experiment.replicas)));
  size.addEventListener("change", () => {
    location.hash = `/break/${encode({ ...FIRST, replicas: Number(size.value) })}`;
  });
  const button = document.createElement("button");
  button.textContent = "Surprise me";
  button.addEventListener("click", () => showScene(breaking.randomLie()));
  const anew = Object.assign(document.createElement("a"), {
    textContent: "Start anew",
    href: "#/break",
    className: "quiet",
  });
  $("hint").replaceChildren(anew, size, button);
}

// A new run in which a replica tells this lie, shown from a moment before it.
async function showScene(lie) {
  lab.experiment = { ...FIRST, replicas: lab.experiment.replicas, deeds: sceneFor(lie) };
  history.pushState(null, "", `#/break/${encode(lab.experiment)}`);
  if (await runUntilNoticed(LIE_AT)) player.play();
}

function setStage(isGenerals) {
  $("stage").hidden = isGenerals;
  $("generals").hidden = !isGenerals;
  document.querySelector("footer").classList.toggle("still", isGenerals);
}

async function showStop(number) {
  lab.stop = Math.max(1, Math.min(STOPS.length, number));
  const stop = STOPS[lab.stop - 1];
  setStage(Boolean(stop.generals));
  $("stop").textContent = `${lab.stop} of ${STOPS.length}. ${stop.title}`;
  say(stop.text);
  showSteps(stop);
  if (stop.generals) {
    await generals.show();
    return;
  }
  lab.experiment = { ...stop.experiment };
  lab.end = 260000;
  if (await runExperiment()) playPart(stop);
}

function playPart(stop) {
  const { run } = lab,
    times = stop.part(run);
  const [from, until] = times.map((time) => player.pace.place(time));
  const round = run.rounds.filter((slot) => slot.times.request <= times[0] + 20).pop();
  lab.frame = [round ? player.pace.place(round.times.request) : from, until];
  figure.frame(...lab.frame);
  player.window = [from, Math.max(until, from + 1)];
  player.seek(from);
  if (isCalm()) player.seek(until);
  else player.play();
}

function showSteps(stop) {
  const link = (text, to) =>
    Object.assign(document.createElement("a"), { textContent: text, href: `#/tour/${to}`, className: "step" });
  const parts = [];
  if (lab.stop > 1) parts.push(link("Back", lab.stop - 1));
  if (lab.stop < STOPS.length) parts.push(link("Next", lab.stop + 1));
  else
    parts.push(
      Object.assign(document.createElement("a"), {
        textContent: "Now break it yourself",
        href: "#/break",
        className: "step",
      }),
    );
  if (stop.more) {
    const button = Object.assign(document.createElement("button"), { textContent: stop.more.text });
    button.addEventListener("click", async () => {
      lab.experiment = { ...lab.experiment, deeds: [...lab.experiment.deeds, stop.more.deed] };
      button.disabled = true;
      if (await runExperiment()) playPart(stop);
    });
    parts.unshift(button);
  }
  $("hint").replaceChildren(...parts);
}

// ---------------------------------------------------------------------------------------------------- controls

function listen() {
  $("play").addEventListener("click", () => (player.isPlaying ? player.pause() : player.play()));
  $("back").addEventListener("click", () => player.back());
  $("forward").addEventListener("click", () => player.forward());
  $("unusual").addEventListener("click", () => player.nextUnusual());
  $("time").addEventListener("input", (event) =>
    player.seek(player.begin + (event.target.value / 1000) * (player.end - player.begin)),
  );
  $("speed").addEventListener("change", (event) => {
    player.speed = Number(event.target.value);
  });
  $("close").addEventListener("click", () => {
    $("card").hidden = true;
  });
  $("share").addEventListener("click", share);
  $("save").addEventListener("click", save);
  addEventListener("hashchange", () => {
    takeKey();
    start(route);
  });
  addEventListener("keydown", onKey);
  addEventListener("unhandledrejection", (event) => {
    event.preventDefault();
    say(`Something went wrong: ${event.reason.message}`, true);
  });
  new ResizeObserver(() => {
    figure.resize();
    if (lab.frame) figure.frame(...lab.frame);
    show();
  }).observe($("figure"));
}

function onKey(event) {
  if (
    event.target.matches("input[type=search], select") ||
    $("choice").open ||
    event.ctrlKey ||
    event.metaKey ||
    event.altKey
  )
    return;
  if (event.key.startsWith("Arrow") && event.target === $("time")) return; // they move the slider
  if (event.key === " " && event.target.matches("button, a")) return;
  const keys = {
    " ": () => $("play").click(),
    ArrowRight: () => player.forward(),
    ArrowLeft: () => player.back(),
    ".": () => player.nextUnusual(),
    Escape: () => {
      $("card").hidden = true;
    },
    "?": () => explain(KEYS),
  };
  const act =
    keys[event.key] ??
    (/^\d$/.test(event.key) && Number(event.key) < lab.run?.n ? () => choose({ node: Number(event.key) }) : null);
  if (!act) return;
  event.preventDefault();
  act();
}

async function share() {
  const link = `${location.origin}/#/break/${encode(lab.experiment)}`;
  await navigator.clipboard.writeText(link);
  $("share").textContent = "Copied";
  setTimeout(() => {
    $("share").textContent = "Copy link";
  }, 1500);
}

function save() {
  const text = lab.lines.map((line) => `${JSON.stringify(line)}\n`).join("");
  const link = Object.assign(document.createElement("a"), {
    href: URL.createObjectURL(new Blob([text])),
    download: "run.jsonl",
  });
  link.click();
  URL.revokeObjectURL(link.href);
}

async function start(act) {
  try {
    await act();
  } catch (error) {
    say(`Something went wrong: ${error.message}`, true);
  }
  document.body.dataset.ready = location.hash;
}

takeKey();
listen();
start(async () => {
  const { lies, ordinary, source } = await (await ask("/about")).json();
  lab.lies = new Map(lies.map((lie) => [lie.name, lie]));
  lab.ordinary = new Set(ordinary);
  lab.source = source;
  breaking = new Breaking(lab.lies, act);
  document.body.dataset.source = source.kind;
  document.querySelector('[data-screen="live"]').hidden = source.kind !== "live";
  await route();
});
window.lab = { player, state: lab }; // for the curious, in the browser's console
