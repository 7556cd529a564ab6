// The page: which screen is shown.

import { ask, takeKey } from "./api.js";
import { closeCard } from "./card.js";
import { listen } from "./controls.js";
import { Display } from "./display.js";
import { $ } from "./dom.js";
import { Guide } from "./guide.js";
import { Live } from "./live.js";
import { dismiss, notify } from "./notice.js";
import { Workbench } from "./workbench.js";

const TITLES = { tour: "Tour", watch: "Watch", break: "Break it", live: "Live" };
const display = new Display();
let screens = {};

async function begin() {
  const { lies, ordinary, source } = await (await ask("/about")).json();
  display.lies = new Map(lies.map((lie) => [lie.name, lie]));
  const known = { lies: display.lies, ordinary: new Set(ordinary), source };
  const workbench = new Workbench(display, known);
  screens = {
    tour: new Guide(display, known),
    ...(source.kind === "static" ? {} : { watch: workbench, break: workbench }),
    ...(source.kind === "live" ? { live: new Live(display, known) } : {}),
  };
  document.body.dataset.source = source.kind;
  for (const link of document.querySelectorAll("nav a")) link.hidden = !(link.dataset.screen in screens);
  await route();
}

async function route() {
  const [, wanted, ...place] = location.hash.split("/");
  const name = Object.hasOwn(screens, wanted) ? wanted : "tour";
  for (const screen of Object.values(screens)) screen.leave();
  display.clear();
  closeCard();
  document.body.dataset.screen = name;
  document.body.dataset.shows = "run";
  document.title = `${TITLES[name]} · Quorate lab`;
  for (const link of document.querySelectorAll("nav a"))
    link.ariaCurrent = link.dataset.screen === name ? "page" : null;
  $("findings").hidden = true;
  await screens[name].enter(name, place);
}

async function start(act) {
  const { hash } = location;
  delete document.body.dataset.ready;
  await act().catch((error) => notify(error.message));
  if (hash === location.hash) document.body.dataset.ready = hash;
}

addEventListener("hashchange", () => {
  if (takeKey()) dismiss(); // the notice was about the lab of the old link
  start(screens.tour ? route : begin);
});
addEventListener("unhandledrejection", (event) => {
  event.preventDefault();
  notify(event.reason.message);
});
// A tab leads back to where its screen was left.
document.querySelector("header").addEventListener("click", () => {
  document.querySelector("nav a[aria-current]")?.setAttribute("href", location.hash || "#");
});
takeKey();
listen(display, () => screens.break.link);
start(begin);
window.lab = display; // for the curious, in the browser's console
