// The panel below the figure: who lies, and how do the others know?

import { verdictOf } from "./captions.js";
import { $, button, element, refresh } from "./dom.js";
import { capital, deedOf } from "./words.js";

// What is known of each liar until now, and a way to see what comes.
export function showFindings(run, evidence, now, actions) {
  const verdict = verdictOf(run);
  const liars = evidence
    .filter(({ deed }) => deed.t <= Math.max(now, run.start))
    .map((entry) => ({
      ...entry,
      seen: entry.findings.filter(({ t }) => t <= now),
      sequel: entry.sequel?.t <= now && entry.sequel,
    }));
  $("findings").hidden = !liars.length && !verdict;
  refresh($("findings"), [liars, verdict, verdict?.t <= now, Boolean(actions.showScene)], () => [
    ...(verdict ? [judgement(verdict, now, actions)] : []),
    element("h2", {}, "Who lies, and how do the others know?"),
    ...liars.map((liar) => describeLiar(run, liar, actions)),
  ]);
}

function judgement({ t, text }, now, { goTo }) {
  const sentence = `Safety ${t <= now ? "is" : "will be"} broken. ${text} `;
  return element(
    "p",
    { className: "judgement" },
    sentence,
    button("Show me the moment", () => goTo(t)),
  );
}

function describeLiar(run, liar, actions) {
  const { name, lie, deed } = liar;
  return element(
    "div",
    {},
    element("span", { className: "liar" }, `${name} lies. `),
    lie ? `${capital(deedOf(lie))} ` : `${deed.how.join(", ")}. `,
    element("span", { className: "known" }, lie && (run.isSafe || deed.who >= run.n) ? lie.known : ""),
    element("ul", {}, ...itemsOf(liar, actions).map((parts) => element("li", {}, ...parts))),
  );
}

function itemsOf({ lie, findings, seen, sequel }, { goTo, showScene }) {
  if (seen.length) return [...seen, ...(sequel ? [sequel] : [])].map(({ text }) => [text]);
  if (findings.length) return [["The evidence is still to come. ", button("Show me when", () => goTo(findings[0].t))]];
  const why = `It has not shown in this run. ${lie?.occasion ?? ""} `;
  if (lie && !lie.scene)
    return [[why, "The simulator has such runs: ", element("code", {}, `quorate sim --strategies ${lie.name}`)]];
  return [lie && showScene ? [why, button("Show me such a run", () => showScene(lie))] : [why]];
}
