// Signs in view changes: what a liar asks for, what it claims about the past, and how it begins a view.

import { Alibi } from "./alibis.js";
import { refusedNewView } from "./evidence-refusals.js";
import { proposedIn } from "./rounds.js";
import { capital, duration, quoted, reasonOf, replicas } from "./words.js";

const FLOOD = 3;

const viewChangesOf = ({ mine }) => mine.filter(({ m, as }) => m === "VIEW-CHANGE" && as === undefined);

// Honest replicas left a view in which it was the primary, while nothing else was wrong with it or with them.
export function replaced({ run, since, alibi }) {
  const against = run.steps
    .filter(({ e, t, view, isHonest }) => e === "view-change" && isHonest && t >= since && alibi.ledSince(view - 1) <= t)
    .filter(({ t, by }) => ![alibi, new Alibi(run, by)].some((each) => each.covers(t)));
  if (!against.length) return null;
  const [first] = against,
    all = against.filter(({ view, reason }) => view === first.view && reason === first.reason);
  return {
    t: all.at(-1).t,
    text: `${capital(replicas(all.map(({ by }) => by)))} sent VIEW-CHANGE to replace it as the primary: ${reasonOf(first)}.`,
  };
}

export function lonelyViewChanges(suspect) {
  const { run, alibi } = suspect;
  const lonely = viewChangesOf(suspect).filter(
    ({ t, v, arrival }) => !(run.viewChanges.get(v)?.t <= arrival) && !alibi.hadLeftFor(v, t) && !alibi.covers(t),
  );
  const times = [...new Set(lonely.map(({ t }) => t))];
  if (times.length < FLOOD) return null;
  return {
    t: times[FLOOD - 1],
    text: `It sent VIEW-CHANGE ${FLOOD} times for a view that no honest replica had asked for. They follow only when f + 1 = ${run.weak} ask.`,
  };
}

// An honest replica that has left a view never proposes or prepares in it again.
export function twoViews(suspect) {
  const [left] = viewChangesOf(suspect);
  const isOld = ({ m, t, v, as }) =>
    ["PRE-PREPARE", "PREPARE"].includes(m) && as === undefined && t > left.t && v < left.v;
  const vote =
    left &&
    suspect.mine.find(
      (message) => isOld(message) && !(suspect.run.slots.get(`${message.v}:${message.n}`)?.times.propose <= left.t),
    );
  return (
    vote && {
      t: vote.t,
      text: `It told replica ${left.to} that it had left view ${vote.v}, and then sent replica ${vote.to} a ${vote.m} in that view. Both copies count as one replica.`,
    }
  );
}

// It backs a call that it has heard, although the rules give it no reason to leave its view.
export function eagerViewChange(suspect) {
  const { run, who, alibi } = suspect;
  for (const { t, v, arrival, prepared } of viewChangesOf(suspect)) {
    if (prepared.length || alibi.hadLeftFor(v, t)) continue;
    const call = run.messages.findLast(
      (other) => other.m === "VIEW-CHANGE" && other.v === v && other.to === who && (other.arrival ?? Infinity) <= t,
    );
    if (call)
      return {
        t: arrival,
        hasDuration: true,
        text: `It joined the call for view ${v} with an empty VIEW-CHANGE, ${duration(t - call.arrival)} after that of replica ${call.as ?? call.from} reached it. That still counts towards the quorum of ${run.quorum}.`,
      };
  }
  return null;
}

export function falseClaim(suspect) {
  const { run } = suspect;
  const proposed = proposedIn(run);
  for (const { arrival, prepared } of viewChangesOf(suspect)) {
    const [number] =
      prepared.find(
        ([n, digest]) => run.decided.has(n) && run.decided.get(n).digest !== digest && !proposed.has(digest),
      ) ?? [];
    if (number !== undefined)
      return {
        t: arrival,
        text: `Its VIEW-CHANGE says that it prepared something at number ${number} that nobody proposed. No honest VIEW-CHANGE backs that.`,
      };
  }
  return null;
}

export function hiddenClaim(suspect) {
  const { run, who } = suspect;
  for (const { t, arrival, prepared } of viewChangesOf(suspect)) {
    const low = Math.max(0, ...[...run.checkpoints.values()].filter((each) => each.t < t).map(({ number }) => number));
    const isHidden = (n) => n > low && !prepared.some(([number]) => number === n);
    const commit = run.messages.find(
      (vote) => vote.m === "COMMIT" && vote.from === who && vote.t < t && isHidden(vote.n),
    );
    if (commit && !suspect.alibi.covers(commit.t, t))
      return { t: arrival, text: `Its VIEW-CHANGE leaves out number ${commit.n}, although it had sent COMMIT for it.` };
  }
  return null;
}

export function withheldNewView(suspect) {
  const { run, since, sent, alibi } = suspect;
  for (const view of run.viewChanges.keys()) {
    const gaveUp = run.steps.find(
      ({ e, view: next, code, isHonest }) =>
        e === "view-change" && isHonest && next === view + 1 && code === "new-view-timeout",
    );
    const told = sent.filter(({ m, v, t }) => m === "NEW-VIEW" && v === view && t < gaveUp?.t).map(({ to }) => to);
    const begun = alibi.ledSince(view);
    if (!(since <= begun && begun < gaveUp?.t) || alibi.covers(begun, gaveUp.t) || told.includes(gaveUp.by)) continue;
    const whom = told.length ? `only to ${replicas(told)}` : "to nobody";
    return {
      t: gaveUp.t,
      text: `It sent its NEW-VIEW for view ${view} ${whom}. Replica ${gaveUp.by} waited in vain, and asked for view ${view + 1}.`,
    };
  }
  return passedOnNewView(suspect);
}

// The view began all the same, because backups pass a NEW-VIEW on.
function passedOnNewView({ run, who, since, sent, alibi }) {
  for (const { e, t, by, view, isHonest } of run.steps) {
    if (e !== "entered-view" || !isHonest || by === who || run.views.primaryOf(view) !== who) continue;
    if (alibi.ledSince(view) < since || alibi.covers(alibi.ledSince(view), t)) continue;
    const told = sent.filter(({ m, v, t: left }) => m === "NEW-VIEW" && v === view && left < t).map(({ to }) => to);
    if (told.length && !told.includes(by))
      return {
        t,
        text: `It sent its NEW-VIEW for view ${view} only to ${replicas(told)}. Replica ${by} got it from another backup.`,
      };
  }
  return null;
}

const refusedOf = ({ mine }) => mine.filter(({ m, isRefused }) => m === "NEW-VIEW" && isRefused);
const honestViewChanges = (run, view) =>
  run.messages.filter(({ m, v, isHonest }) => m === "VIEW-CHANGE" && v === view && isHonest);

// Its NEW-VIEW was refused, and its view began all the same.
export function relented(suspect) {
  const refused = refusedOf(suspect);
  const step = suspect.run.steps.find(
    ({ e, by, view, isHonest }) =>
      e === "entered-view" && isHonest && refused.some(({ v, to }) => v === view && to === by),
  );
  return (
    step && {
      t: step.t,
      text: `It also sent a correct NEW-VIEW. Replica ${step.by} accepted that one, so view ${step.view} began with the liar as its primary.`,
    }
  );
}

// What is wrong with a NEW-VIEW is told together with its refusal.
const checkedAt = (suspect, arrival) => Math.max(arrival, refusedNewView(suspect)?.t ?? 0);

export function wrongStart(suspect) {
  for (const { v, arrival, checkpoints: [[number, digest] = []] = [] } of refusedOf(suspect)) {
    const reported = honestViewChanges(suspect.run, v).flatMap(({ checkpoints = [] }) => checkpoints);
    if (reported.length && !reported.some(([n, d]) => n === number && d === digest))
      return {
        t: checkedAt(suspect, arrival),
        text: `Its NEW-VIEW begins at checkpoint ${number}, with digest ${digest}. No honest VIEW-CHANGE reports that checkpoint.`,
      };
  }
  return null;
}

export function droppedRequest(suspect) {
  const { run } = suspect;
  for (const { v, arrival, chosen } of refusedOf(suspect)) {
    const isDropped = ([number, digest]) =>
      run.labels.has(digest) && !chosen.some(([n, d]) => n === number && d === digest);
    for (const { from, prepared } of honestViewChanges(run, v)) {
      const [number, digest] = prepared.findLast(isDropped) ?? [];
      if (digest)
        return {
          t: checkedAt(suspect, arrival),
          text: `Its NEW-VIEW drops ${quoted(run, digest)} from number ${number}, although replica ${from} reports it as prepared there.`,
        };
    }
  }
  return null;
}
