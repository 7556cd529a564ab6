// The panel below the figure: who lies, and how do the others know? And who waits for a view, and why?

import { verdictOf } from "./captions.js";
import { $, button, element, refresh } from "./dom.js";
import { termsIn } from "./glossary.js";
import { capital, deedOf, isGone, listed, waitOf } from "./words.js";

const VIEW_CHANGE_TAKES = 4000; // microseconds

// What is known of each liar until now, and a way to see what comes.
export function showFindings(run, evidence, now, actions) {
  const waits = [...Array(run.n).keys()]
    .filter((replica) => isLeftWaiting(run, replica, now))
    .map((replica) => waitOf(run, replica, now))
    .filter(Boolean);
  const verdict = verdictOf(run);
  const liars = evidence
    .filter(({ deed }) => deed.t <= Math.max(now, run.start))
    .map((entry) => ({
      ...entry,
      seen: entry.findings.filter(({ t }) => t <= now),
      sequels: entry.sequels.filter(({ t }) => t <= now),
      isOver: entry.deed.until <= now || isGone(run, entry.deed.who, now),
      counts: run.liarsAt(now).includes(entry.deed.who),
      remedy: remedyOf(run, entry.lie, now),
      does: entry.lie && deedOf(entry.lie, run.views.primaryAt(now) === entry.deed.who),
    }));
  const tooMany = !verdict && run.liarsAt(now).length > run.f ? run.liarsAt(now).length : 0;
  const isPrimed = run.flights.some(({ t, d }) => t <= now && run.labels.get(d)?.endsWith("′"));
  const texts = liars.flatMap(({ lie, remedy, seen }) => [lie?.does, remedy, ...seen.map(({ text }) => text)]);
  const terms = termsIn(texts.join(" ") + (isPrimed ? "′" : ""));
  $("findings").hidden = !liars.length && !verdict && !waits.length;
  refresh($("findings"), [liars, tooMany, waits, terms, verdict, verdict?.t <= now, Boolean(actions.showScene)], () => [
    ...(verdict ? [judgement(verdict, now, actions)] : []),
    ...(tooMany ? [whyNoSplit(run, tooMany, actions)] : []),
    ...waits.map((text) => element("p", { className: "waits" }, text)),
    ...(liars.length ? [element("h2", {}, "Who lies, and how do the others know?")] : []),
    ...describePast(run, liars.filter(({ isOver }) => isOver)),
    ...liars.filter(({ isOver }) => !isOver).map((liar) => describeLiar(run, liar, actions)),
    ...(terms.length ? [glossary(terms)] : []),
  ]);
}

// While a view change is under way the captions explain it. This is for a replica that they have moved on from.
function isLeftWaiting(run, replica, now) {
  const { t, isReported } = run.views.of(replica, now);
  return isReported || now > t + VIEW_CHANGE_TAKES;
}

// Why the lie does no harm. That holds only with at most f liars, and what promises progress only with f faults of any kind.
function remedyOf(run, lie, now) {
  if (!lie || !run.isSafe) return "";
  const faulty = run.faultyAt(now).length;
  if (!lie.needs_others || faulty <= run.f) return lie.known;
  return `With ${faulty} faulty among ${run.n}, the others cannot make up for that, and may stall.`;
}

function glossary(terms) {
  const parts = terms.flatMap(([term, meaning]) => [element("b", {}, term), ` ${meaning} `]);
  return element("p", { className: "terms" }, ...parts);
}

function judgement({ t, what, text }, now, { goTo }) {
  const sentence = `${what} ${t <= now ? "is" : "will be"} broken. ${text} `;
  return element(
    "p",
    { className: "judgement" },
    sentence,
    button("Show me the moment", () => goTo(t)),
  );
}

// Two quorums must share only liars, so it takes as many as they share.
function whyNoSplit({ n, quorum }, count, { showSplit }) {
  const needed = 2 * quorum - n;
  const why =
    n - count < 2
      ? "a divergence takes two honest replicas."
      : `the honest ones have not diverged. For that, two proposals for one number each need a quorum, so ${needed} liars must vote for both.`;
  const text = `${count} of ${n} replicas lie, but ${why} Give the lie that “plots with all other liars” to ${needed} replicas, the primary among them. `;
  const offer = showSplit ? [button("Show me a divergence", () => showSplit(needed))] : [];
  return element("p", { className: "no-split" }, text, ...offer);
}

// One line for each former liar, however many lies it has told.
function describePast(run, past) {
  return [...new Set(past.map(({ name }) => name))].map((name) => {
    const lies = [...new Set(past.filter((each) => each.name === name).map(({ how }) => how))];
    const ended = lies.length > 1 ? "those lies have ended" : "that lie has ended";
    const counts = past.some((each) => each.name === name && each.counts);
    const restarted = `has been restarted with an honest program${counts ? ". It counts as a liar until it has recovered" : ""}`;
    const end = run.header.source === "live" ? ended : restarted;
    return element("div", {}, `${name} lied earlier (${listed(lies.map((lie) => `“${lie}”`))}), and ${end}.`);
  });
}

function describeLiar(run, liar, actions) {
  const { name, how, does, remedy } = liar;
  return element(
    "div",
    {},
    element("span", { className: "liar" }, `${name} lies. `),
    does ? `${capital(does)} ` : `${how}. `,
    element("span", { className: "known" }, remedy),
    element("ul", {}, ...itemsOf(run, liar, actions).map((parts) => element("li", {}, ...parts))),
  );
}

function itemsOf(run, { lie, deed, findings, seen, sequels }, { goTo, showScene }) {
  if (seen.length) return [...seen, ...sequels].sort((a, b) => a.t - b.t).map(({ text }) => [text]);
  if (findings.length) return [["The evidence is still to come. ", button("Show me when", () => goTo(findings[0].t))]];
  // The signs may miss something, so this says what the page has found, and not what the run holds.
  const hint = hadItsTurn(run, lie, deed) ? "" : (lie?.occasion ?? "");
  const part = run.header.source === "live" ? " It sees only a part of what happened." : "";
  const why = `The page has found no step to point at.${part} ${hint} `;
  const hasScene = lie && showScene && run.header.source !== "live";
  return [hasScene ? [why, button("Show me a run with evidence", () => showScene(lie))] : [why]];
}

// Whether a lie that only a primary can tell has had that occasion, so that the hint would not help.
function hadItsTurn({ views }, lie, { who, t }) {
  const tookOver = [...views.begun].some(([view, begun]) => begun > t && views.primaryOf(view) === who);
  if (!lie || lie.needs_recovery) return false;
  return lie.group === "leads" ? tookOver || views.primaryAt(t) === who : lie.group === "takes over" && tookOver;
}
