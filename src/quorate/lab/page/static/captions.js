// One caption for each moment of a run. Each says what a named node has done, as the run records it. What PBFT guarantees
// is added only if no more than f replicas lie. `mark` says that the moment is unusual.

import { readsOf } from "./reads.js";
import {
  capital,
  counted,
  deedOf,
  describeUnobserved,
  isGone,
  listed,
  nameOf,
  quoted,
  reasonOf,
  replicas,
  TROUBLES,
  versionsOf,
} from "./words.js";

const DEEDS = {
  kill: "dies",
  cut: "loses its connections to the others",
  pause: "stands still",
  recover: "recovers: it starts again with an honest program and new keys. It does not vote until it has caught up",
};
const ENDS = {
  kill: "starts again, with what it has on its disk",
  lie: "stops lying",
  cut: "is no longer cut off",
  pause: "goes on, and reads what has arrived meanwhile",
  recover: "has recovered, and may vote again",
};
const VERDICTS = {
  agreement: "Two honest replicas have decided different things under the same sequence number.",
  "equal executions": "Two honest replicas have executed different things in the same place.",
  linearizability: "Clients got answers that cannot all be true.",
  "exactly once": "A request was executed twice.",
  "equal checkpoints": "Two honest replicas have different states.",
};

export function narrate(run, lies) {
  const verdict = verdictOf(run);
  const told = [
    ...run.rounds.flatMap((round) => [...ordering(run, round), ...agreeing(run, round), ...replying(run, round)]),
    ...readsOf(run).map(({ t, by, asked }) => ({
      t,
      text: `Read: ${nameOf(run, by)} asks ${replicas(asked)} directly. A read gets no sequence number, and needs ${run.quorum} equal answers.`,
    })),
    ...checkpoints(run),
    ...viewChanges(run),
    ...run.deeds
      .map((deed) => ({ t: Math.max(deed.t, run.start), deed }))
      .filter(({ t, deed }) => deed.what === "kill" || !isGone(run, deed.who, t))
      .filter(({ deed }) => !(deed.until <= run.start)) // it was over before anything that is drawn
      .map(({ t, deed }) => ({ t, text: describeDeed(run, deed, lies), mark: deed.what })),
    ...endsOfDeeds(run),
    ...(verdict ? [{ t: verdict.t, text: `${verdict.what} is broken. ${verdict.text}`, mark: "verdict" }] : []),
  ];
  return told.filter(({ t }) => t >= run.start).sort((a, b) => a.t - b.t);
}

// The first broken guarantee: when, and what happened.
export function verdictOf(run) {
  const found = [amongReplicas(run), falseAnswer(run), falseRead(run)].filter(Boolean);
  const [first] = found.sort((a, b) => a.t - b.t);
  return first ? { what: "Safety", ...first } : null;
}

function falseAnswer(run) {
  const answer = run.accepted.find(({ isFalse, request }) => isFalse && run.names.has(request));
  if (!answer) return null;
  const { t, by, request } = answer;
  return {
    t,
    text: `${capital(nameOf(run, by))} accepts a false result of ${run.names.get(request)}: no honest replica gave it.`,
  };
}

function falseRead(run) {
  if (!run.falseRead) return null;
  const { t, by } = run.falseRead;
  return { t, text: `${capital(nameOf(run, by))} accepts a false answer to a read: no honest replica gave it.` };
}

function amongReplicas(run) {
  const [judged] = run.verdicts;
  if (!run.split && !judged) return null;
  // The judge of a recorded world also watches liveness, and rules that harm nobody yet.
  if (!run.split && !VERDICTS[judged.rule]) return { t: judged.t, what: "A rule", text: capital(judged.text) };
  if (!run.split) return { t: judged.t, text: VERDICTS[judged.rule] };
  const parts = run.split.steps.map(({ by, digest }) => `replica ${by} executed ${quoted(run, digest)}`);
  return { t: run.split.t, text: `Under sequence number ${run.split.number}, ${listed(parts)}.` };
}

function describeDeed(run, deed, lies) {
  const victim = run.victimOf(deed);
  if (deed.what === "trouble" || victim === undefined) return `${capital(deed.text ?? "something goes wrong")}.`;
  if (deed.what === "unobserved") return describeUnobserved(victim);
  const name = capital(nameOf(run, victim));
  const isPast = deed.t <= run.start && run.header.source === "live";
  if (deed.what !== "lie") return `${name} ${(isPast ? TROUBLES : DEEDS)[deed.what]}.`;
  const lie = deed.how.length === 1 && lies.get(deed.how[0]);
  const how = lie ? deedOf(lie, run.views.primaryAt(deed.t) === victim) : `${listed(deed.how.map((each) => `“${each}”`))}.`;
  return `${name} ${isPast ? "lies" : "lies from now on"}: ${how}`;
}

function* endsOfDeeds(run) {
  for (const deed of run.deeds) {
    const { what, until: t } = deed,
      victim = run.victimOf(deed);
    const isStillAway = [what, "kill", "pause"].some((each) => run.deedAt(victim, each, t));
    if (what === "recover" && !run.isHonest(victim, t)) continue;
    if (what === "lie" && run.header.source !== "live") continue; // a recovery ends it, which has its own sentence
    // A simulated replica has a disk. One of a live cluster may keep everything in memory.
    const end = what === "kill" && run.header.source === "live" ? "starts again" : ENDS[what];
    if (end && victim < run.n && t > deed.t && t <= run.end && !isStillAway)
      yield { t, text: `Replica ${victim} ${end}.`, mark: what };
  }
}

// -------------------------------------------------------------------------------------------------------- a round

function* ordering(run, { view, number, times, proposals, newRequests, isCarried }) {
  const primary = run.views.primaryOf(view);
  const asked = [...newRequests].filter((each) => run.names.has(each) && run.asked.get(each) <= times.request);
  if (asked.length) {
    const names = listed(asked.slice(0, 3).map((request) => run.names.get(request)));
    yield {
      t: times.request,
      text: `Request: ${names} ${asked.length > 1 ? "are" : "is"} sent. A request needs a sequence number from the primary.`,
    };
  }
  if (isCarried) return;
  const [first] = proposals;
  const rival = proposals.find(({ digest }) => digest !== first.digest);
  if (rival?.t !== first.t)
    yield {
      t: first.t,
      text: `Pre-prepare: replica ${primary}, the primary of view ${view}, proposes ${quoted(run, first.digest)} for sequence number ${number}.`,
    };
  if (rival)
    yield {
      t: rival.t,
      text: `The primary of view ${view} lies. For sequence number ${number} it tells ${versionsOf(
        run,
        proposals.filter(({ t }) => t <= rival.t),
      )}.`,
      mark: "story",
    };
}

function* agreeing(run, round) {
  const { view, number, times } = round;
  const vote = run.flights.find(
    ({ m, t, v, n, as, isHonest, heard }) =>
      t >= times.prepare && m === "PREPARE" && v === view && n === number && isHonest && as === undefined && !heard,
  );
  if (vote)
    yield {
      t: vote.t,
      text: `Prepare: replica ${vote.from}, a backup, accepts ${quoted(run, vote.d)} for sequence number ${number}, and sends PREPARE to all others.`,
    };
  const prepared = firstDone(run, round, "prepare"),
    committed = firstDone(run, round, "commit");
  if (prepared) {
    const { by, step } = prepared;
    const meaning = run.isSafe ? ` No other proposal for it can be prepared in view ${view}.` : "";
    yield {
      t: step.t,
      text: `Replica ${by} is prepared: it has a quorum of ${run.quorum} votes for ${quoted(run, step.digest)} at sequence number ${number}.${meaning}`,
    };
  }
  if (committed) {
    const { by, step } = committed;
    const meaning =
      doubtAt(run, step.t) ?? `No later view can change that${run.isSafe ? "" : ", unless more than f replicas lie"}.`;
    yield {
      t: step.t,
      text: `Replica ${by} has committed ${quoted(run, step.digest)} at sequence number ${number}: it has a quorum of ${run.quorum} COMMITs. ${meaning}`,
    };
  }
}

// The ballot of the first honest node that had enough votes.
function firstDone(run, { ballots }, kind) {
  const hasQuorum = ({ isDone, lacksProposal }) => isDone && !lacksProposal;
  const done = ballots.filter((each) => each.kind === kind && each.step && hasQuorum(each.at(each.step.t)));
  return done.filter(({ by, step }) => run.isHonest(by, step.t)).sort((a, b) => a.step.t - b.step.t)[0];
}

function* replying(run, round) {
  const tentative = [...round.replies.values()].flat().find((reply) => reply.tentative && reply.isHonest);
  if (tentative)
    yield {
      t: tentative.t,
      text: `Tentative execution: replica ${tentative.from} executes ${run.names.get(tentative.r[0])} and replies once it is prepared, without waiting for the commit.`,
    };
  const accepted = firstDone(run, round, "reply");
  if (!accepted || accepted.step.isFalse) return;
  const { by, step, needed, request } = accepted;
  yield {
    t: step.t,
    text: `${capital(nameOf(run, by))} accepts the result of ${run.names.get(request)}: it has ${counted(needed, "equal reply", "equal replies")}. ${whyEnough(run, accepted, step.t)}`,
  };
}

export function whyEnough(run, { needed, isTentative }, now) {
  const doubt = doubtAt(run, now);
  if (doubt) return doubt;
  const quorum = needed === 2 * run.f + 1 ? "2f + 1" : "a quorum"; // which is larger among more than 3f + 1 replicas
  if (isTentative)
    return `Tentative execution needs ${quorum}: then so many are prepared that the request survives a view change.`;
  if (needed > run.weak) return `It waits for ${quorum}, since this cluster also answers reads without ordering them.`;
  return "That is f + 1, so at least one comes from an honest replica.";
}

// What stands in place of a guarantee once more than f replicas lie.
function doubtAt(run, now) {
  const { length } = run.liarsAt(now);
  return length > run.f ? `With ${counted(length, "liar")} among ${run.n}, that guarantees nothing.` : null;
}

// ------------------------------------------------------------------------------------------ views and checkpoints

function* viewChanges(run) {
  const begun = new Set();
  for (const step of run.steps.filter(({ isHonest }) => isHonest)) {
    const { t, e, by, view } = step;
    const primary = run.views.primaryOf(view);
    if (e === "view-change") {
      const isOwnTimer = by === run.views.primaryOf(view - 1) && step.code === "request-timeout";
      const why = isOwnTimer ? " It gives up its own view: here the primary has a timer too, unlike in the paper." : "";
      yield {
        t,
        mark: "view",
        text: `Replica ${by} sends VIEW-CHANGE for view ${view}, whose primary is replica ${primary}: ${reasonOf(step)}.${why}`,
      };
    } else if (e === "entered-view" && !begun.has(view)) {
      begun.add(view);
      const hasRefused = run.messages.some(({ v, to, refusedAt }) => refusedAt <= t && v === view && to === by);
      const text =
        by === primary
          ? `Replica ${by} has a quorum of VIEW-CHANGEs, and sends NEW-VIEW. View ${view} begins, and it is the primary.`
          : `Replica ${by} accepts ${hasRefused ? "a later" : "the"} NEW-VIEW, and enters view ${view}. Its primary is replica ${primary}.`;
      yield { t, mark: "view", text };
    } else if (e === "refused" && step.type === "NewView" && step.code === "bad-view-changes") {
      yield {
        t: t + 1,
        mark: "story",
        text: `Replica ${by} checks the NEW-VIEW of replica ${step.sender}, and refuses it.`,
      };
    }
  }
}

function* checkpoints(run) {
  for (const checkpoint of run.checkpoints.values()) {
    const stable = firstDone(run, checkpoint, "checkpoint");
    if (stable)
      yield {
        t: stable.step.t,
        text: `Checkpoint ${checkpoint.number} is stable at replica ${stable.by}: ${run.quorum} replicas report the same state. It discards the messages up to there.`,
      };
  }
}
