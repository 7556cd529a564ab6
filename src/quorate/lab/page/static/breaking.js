// The dialog "Break": what a visitor can do to a replica or to a client. Each lie is chosen by a sentence that says what it does.

import { $, button, element } from "./dom.js";
import { nameOf } from "./words.js";

const GROUPS = {
  leads: "Lies of a primary",
  follows: "Lies of any replica",
  "takes over": "Lies of a new primary",
  client: "Lies of a client",
};
const FAULTS = [
  ["Die", { what: "kill" }],
  ["Lose its connections", { what: "cut" }],
  ["Stand still for a while", { what: "pause", lasts: 170000 }],
];

// Resolves to the deed that was chosen, or to null.
export function chooseDeed(run, node, now, lies) {
  return new Promise((resolve) => {
    const offer = (text, deed) =>
      button(text, () => {
        resolve({ ...deed, who: node });
        $("choice").close();
      });
    const list = () => $("lies").replaceChildren(...liesFor(run, node, now, lies, offer));
    $("choice-title").textContent = `What shall ${nameOf(run, node)} do?`;
    $("deeds").replaceChildren(...deedsFor(run, node, now).map(([text, deed]) => offer(text, deed)));
    Object.assign($("search"), { value: "", oninput: list });
    list();
    $("choice").onclose = () => $("choice").open || resolve(null);
    $("choice").showModal();
    $("search").focus();
  });
}

// A simulated liar stops only by a recovery, since it may have spoilt its own state.
function deedsFor(run, node, now) {
  if (node >= run.n) return [];
  if (["kill", "cut", "pause"].some((what) => run.deedAt(node, what, now))) return [["Work again", { what: "end" }]];
  if (run.isHonest(node, now)) return FAULTS;
  const isLive = run.header.source === "live";
  return [isLive ? ["Stop lying", { what: "end" }] : ["Stop lying, and recover", { what: "recover" }], ...FAULTS];
}

function liesFor(run, node, now, lies, offer) {
  const wanted = $("search").value.toLowerCase();
  const isPrimary = run.views.primaryAt(now) === node;
  const order =
    node >= run.n ? ["client"] : isPrimary ? ["leads", "follows", "takes over"] : ["follows", "leads", "takes over"];
  const found = order.flatMap((group) => {
    const matching = [...lies.values()].filter(
      (lie) => lie.group === group && `${lie.does} ${lie.name}`.toLowerCase().includes(wanted),
    );
    const heading = GROUPS[group] + (group === "leads" && !isPrimary ? " (best tried on the primary)" : "");
    const offers = matching.map((lie) => offer(`It ${lie.does}`, { what: "lie", how: lie.name }));
    return offers.length ? [element("h3", {}, heading), ...offers] : [];
  });
  return found.length ? found : [element("p", {}, "No lie has these words.")];
}

export function randomLie(lies) {
  const all = [...lies.values()];
  return all[Math.floor(Math.random() * all.length)];
}
