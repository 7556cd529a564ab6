// Signs in view changes: what a liar asks for, what it claims about the past, and how it begins a view.

import { refusedNewView } from "./evidence-refusals.js";
import { proposedIn } from "./rounds.js";
import { capital, duration, quoted, reasonOf, replicas } from "./words.js";

const FLOOD = 3;
const AT_ONCE = 2000; // microseconds

const viewChangesOf = ({ mine }) =>
  mine.filter(({ m, as, arrival }) => m === "VIEW-CHANGE" && as === undefined && arrival !== null);

// Honest replicas left a view in which it was the primary, while nothing else was wrong with it.
export function replaced({ run, who, since }) {
  const isUp = (t) => !run.deeds.some((deed) => deed.what !== "lie" && run.victimOf(deed) === who && deed.t <= t);
  const against = run.steps.filter(
    ({ e, t, view, isHonest }) =>
      e === "view-change" && isHonest && t >= since && run.views.primaryOf(view - 1) === who && isUp(t),
  );
  if (!against.length) return null;
  const [first] = against,
    all = against.filter(({ view, reason }) => view === first.view && reason === first.reason);
  return {
    t: all.at(-1).t,
    text: `${capital(replicas(all.map(({ by }) => by)))} sent VIEW-CHANGE to replace it as the primary: ${reasonOf(first)}.`,
  };
}

export function lonelyViewChanges(suspect) {
  const { run } = suspect;
  const lonely = viewChangesOf(suspect).filter(({ v, arrival }) => !(run.viewChanges.get(v)?.t <= arrival));
  const times = [...new Set(lonely.map(({ t }) => t))];
  if (times.length < FLOOD) return null;
  return {
    t: times[FLOOD - 1],
    text: `It has sent VIEW-CHANGE ${FLOOD} times for a view that no honest replica had asked for. They follow only when f + 1 = ${run.weak} ask.`,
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

export function eagerViewChange(suspect) {
  const { run } = suspect;
  const delay = ({ t, v }) => t - run.viewChanges.get(v)?.t;
  const found = viewChangesOf(suspect).find(
    (message) => delay(message) > 0 && delay(message) < AT_ONCE && !message.prepared.length,
  );
  return (
    found && {
      t: found.arrival,
      text: `It joined the call for view ${found.v} after ${duration(delay(found))}, with an empty VIEW-CHANGE. That still counts towards the quorum of ${run.quorum}.`,
    }
  );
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
    if (commit)
      return { t: arrival, text: `Its VIEW-CHANGE leaves out number ${commit.n}, although it had sent COMMIT for it.` };
  }
  return null;
}

export function withheldNewView({ run, who, since, mine }) {
  for (const view of run.viewChanges.keys()) {
    const gaveUp = run.steps.find(
      ({ e, view: next, reason, isHonest }) =>
        e === "view-change" && isHonest && next === view + 1 && reason === "no NEW-VIEW came in time",
    );
    const told = mine.filter(({ m, v, t }) => m === "NEW-VIEW" && v === view && t < gaveUp?.t).map(({ to }) => to);
    if (run.views.primaryOf(view) !== who || !(gaveUp?.t > since) || told.includes(gaveUp.by)) continue;
    const whom = told.length ? `only to ${replicas(told)}` : "to nobody";
    return {
      t: gaveUp.t,
      text: `It sent its NEW-VIEW for view ${view} ${whom}. Replica ${gaveUp.by} waited in vain, and asked for view ${view + 1}.`,
    };
  }
  return passedOnNewView({ run, who, since, mine });
}

// The view began all the same, because backups pass a NEW-VIEW on.
function passedOnNewView({ run, who, since, mine }) {
  for (const { e, t, by, view, isHonest } of run.steps) {
    if (e !== "entered-view" || !isHonest || by === who || run.views.primaryOf(view) !== who) continue;
    if (!(run.viewChanges.get(view)?.t >= since)) continue;
    const told = mine.filter(({ m, v, t: sent }) => m === "NEW-VIEW" && v === view && sent < t).map(({ to }) => to);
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
