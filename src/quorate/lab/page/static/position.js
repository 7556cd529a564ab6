// The line above the figure: the view, its primary, the sequence number, and what is proposed for it.

import { $, element, put, refresh } from "./dom.js";
import { counted, replicas } from "./words.js";

const CHIPS = 3;

export function showPosition(run, now, choose) {
  const view = run.views.at(now),
    last = run.roundAt(now);
  // A view change of a live cluster may take long, and the numbers that are executed meanwhile are not drawn.
  const told = run.progress.findLast(({ t }) => t <= now);
  const round = last && told?.t > last.end && told.before > last.number ? null : last;
  const number = round?.number ?? Math.max(numberBefore(run, now), told?.before ?? 0);
  const proposed = [...new Set(round?.proposals.filter(({ t }) => t <= now).map(({ digest }) => digest))];
  const chips = proposed.slice(0, CHIPS).map((digest) => [run.storyOf(number, digest), run.labelOfDigest(digest), digest]);
  const fact = (name, value, ...more) => element("span", {}, `${name} `, element("b", {}, String(value)), ...more);
  const chip = ([story, label, digest], place) => [
    place ? " or " : " ",
    element("span", { className: `chip story-${story}`, onclick: () => choose({ proposal: { number, digest } }) }, label),
  ];
  const earlier = chips.length && round.view !== view ? ` (proposed in view ${round.view})` : "";
  const more = proposed.length > CHIPS ? ` or ${proposed.length - CHIPS} more` : "";
  refresh($("position"), [view, run.n, number, chips, more, earlier], () => [
    fact("view", view),
    element("span", { className: "role" }, "primary ", element("b", {}, `replica ${run.views.primaryOf(view)}`)),
    fact("sequence number", number, ...chips.flatMap(chip), more, earlier),
  ]);
}

function numberBefore(run, now) {
  const executed = [...run.decided].filter(([, { t }]) => t <= now).map(([number]) => number);
  if (executed.length) return Math.max(...executed);
  return run.rounds.length ? run.rounds[0].number - 1 : (run.header.before ?? run.header.number ?? 0);
}

// Liars can break safety when they are more than f. Who is merely away can only make the others wait.
export function showMeter(run, now) {
  const all = run.faultyAt(now).length;
  const former = run.faultyAt(now).filter((node) => !run.troublesOf(node, now).length);
  const why = former.length ? ` (${replicas(former)} lied: counts until its process is restarted)` : "";
  const unobserved = run.unobservedAt(now);
  const faulty = `${all} faulty${why}${unobserved.length ? `, and ${replicas(unobserved)} not observed` : ""}`;
  const liars = run.liarsAt(now).length;
  const boxes = "■".repeat(all) + "□".repeat(Math.max(0, run.f - all));
  const limit = `${run.n} replicas tolerate f = ${run.f}`;
  const [name, text] =
    liars > run.f
      ? ["over", `${counted(liars, "liar")}, but ${limit}: nothing is guaranteed`]
      : all > run.f
        ? ["over", `${faulty}, but ${limit}: they may stall`]
        : [all ? "full" : "", `${faulty}. ${limit}.`];
  $("meter").className = name;
  put($("meter"), `${boxes} ${text}`);
}
