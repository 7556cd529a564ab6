// Signs of a lying primary: what it proposes, and what it does not.

import { duration, quoted, replicas, versionsOf } from "./words.js";

const SECOND = 1e6;
const LATE = 5; // times as long as usual
const IDLE = 10000; // microseconds in which any primary that is free to propose does so
// A primary times requests too. If its timer expires first, the backups follow it out of the view.
const IMPATIENT = ["request-timeout", "slow-primary", "new-view-timeout", "primary-left"];

const proposalsOf = ({ mine }) => mine.filter(({ m, as }) => m === "PRE-PREPARE" && as === undefined);
const roundsOf = ({ run, who }) => run.rounds.filter(({ view }) => run.views.primaryOf(view) === who);

// What the backups made of a proposal.
function fateOf(run, { v, n, d }) {
  const isVoted = run.messages.some(
    (vote) => vote.m === "PREPARE" && vote.isHonest && vote.v === v && vote.n === n && vote.d === d,
  );
  return isVoted ? "" : " No honest backup votes for it.";
}

export function twoProposals(suspect) {
  const isAmong = (messages, { t, to }) => messages.some((message) => message.t === t && message.to === to);
  const lost = suspect.sent.filter(({ m, arrival }) => m === "PRE-PREPARE" && arrival === null);
  for (const { view, number, proposals, times, end } of roundsOf(suspect)) {
    const arrived = proposals.filter((proposal) => !isAmong(lost, proposal));
    const rival = arrived.find(({ digest }) => digest !== arrived[0].digest);
    if (!rival || !isAmong(suspect.mine, rival)) continue;
    const told = arrived.filter(({ t }) => t <= rival.t);
    const isOpen = told.some(({ to, digest }) => to === rival.to && digest !== rival.digest);
    const votes = suspect.run.messages.filter(
      ({ m, v, n, isHonest }) => m === "PREPARE" && v === view && n === number && isHonest,
    );
    const isSeen = new Set(votes.filter(({ arrival }) => arrival !== null).map(({ d }) => d)).size > 1;
    const seen = isSeen ? " The PREPAREs of honest backups do not match." : "";
    const how = isOpen ? " A backup keeps the one that came first." : seen;
    const t = Math.max(rival.t, Math.min(end, (times.prepare ?? rival.t) + 1800));
    return { t, text: `For sequence number ${number} it told ${versionsOf(suspect.run, told)}.${how}` };
  }
  return reportOfTwoProposals(suspect);
}

// A running cluster shows a view change without the proposals that caused it.
function reportOfTwoProposals({ run, who, since }) {
  const found = run.steps.find(
    ({ e, t, view, code, isHonest }) =>
      e === "view-change" && isHonest && t >= since && code === "equivocation" && run.views.primaryOf(view - 1) === who,
  );
  if (!found) return null;
  return {
    t: found.t,
    text: `Backups told each other what it had proposed, and replica ${found.by} heard of two different proposals for one number.`,
  };
}

export function sameRequestTwice(suspect) {
  const { run } = suspect;
  const executed = (request, until) =>
    run.steps.some(({ e, t, r, isHonest }) => e === "executed" && isHonest && t < until && r.includes(request));
  for (const { t, arrival, n, r } of proposalsOf(suspect)) {
    const again = r?.find(
      (request, place) => run.names.has(request) && (r.indexOf(request) < place || executed(request, t)),
    );
    if (again && !(run.decided.get(n)?.t < t) && !suspect.alibi.covers(t))
      return {
        t: arrival,
        text: `Its proposal for number ${n} orders ${run.names.get(again)} a second time. Replicas see that by the request's timestamp, and execute it once.`,
      };
  }
  return null;
}

// Of a live cluster too few messages are known to say that nobody sent a request.
export function inventedRequest(suspect) {
  const { run } = suspect;
  const isInvented = (request, t) => run.names.has(request) && request.includes(".") && !(run.asked.get(request) <= t);
  const found =
    run.header.source === "sim" &&
    proposalsOf(suspect).find(({ r, t }) => r?.some((request) => isInvented(request, t)));
  return (
    found && {
      t: found.arrival,
      text: `Its proposal for number ${found.n} has a request that no client sent.${fateOf(run, found)}`,
    }
  );
}

export function wrongView(suspect) {
  const { run } = suspect;
  const found = proposalsOf(suspect).find(({ v }) => !run.views.begun.has(v) && !run.viewChanges.has(v));
  return (
    found && {
      t: found.arrival,
      text: `Its proposal for number ${found.n} is for view ${found.v}, which no honest replica has entered.${fateOf(run, found)}`,
    }
  );
}

// The first proposal of the run tells how the time of day relates to the time of the run.
export function wrongTime(suspect) {
  const { run } = suspect;
  const first = run.messages.find(({ time, isHonest }) => time !== undefined && isHonest);
  const lead = ({ time, t }) => time - t - (first.time - first.t);
  // A proposal that is sent again still has the time of its first sending.
  const isFresh = ({ t, d }) => !run.messages.some((other) => other.m === "PRE-PREPARE" && other.d === d && other.t < t);
  const found = first && proposalsOf(suspect).find((proposal) => Math.abs(lead(proposal)) > SECOND && isFresh(proposal));
  if (!found) return null;
  const error = Math.abs(lead(found));
  const hasDuration = error <= 86400 * 366 * SECOND;
  const amount = hasDuration ? `${Math.round(error / SECOND)} s` : "years";
  return {
    t: found.arrival,
    hasDuration,
    text: `The time of day in its proposal for number ${found.n} is ${amount} ${lead(found) > 0 ? "ahead of" : "behind"} the backups' clocks.${fateOf(run, found)}`,
  };
}

// A request that reached it, and that it had still not proposed when the backups gave up.
export function ignoredRequest(suspect) {
  const { run, who, since } = suspect;
  for (const step of run.steps) {
    const { e, t, view, code, isHonest } = step;
    const isAgainst = e === "view-change" && isHonest && t > since && run.views.primaryOf(view - 1) === who;
    const found = isAgainst && IMPATIENT.includes(code) && ignoredUntil(suspect, step);
    if (found) return found;
  }
  return null;
}

function ignoredUntil({ run, who, since, alibi }, gaveUp) {
  const proposals = run.messages.filter(({ m, t }) => m === "PRE-PREPARE" && t <= gaveUp.t);
  const isProposed = (request) => proposals.some(({ r }) => r?.includes(request));
  const ignored = run.flights.find(
    ({ m, to, arrival, r, isHonest }) =>
      m === "REQUEST" && to === who && isHonest && arrival && arrival < gaveUp.t && !isProposed(r[0]),
  );
  if (!ignored || alibi.covers(ignored.arrival)) return null;
  if (alibi.timeToPropose(gaveUp.view - 1, Math.max(since, ignored.arrival), gaveUp.t) < IDLE) return null;
  const others = new Set(proposals.filter(({ t, from }) => from === who && t > ignored.arrival).map(({ n }) => n)).size;
  const turn = alibi.ledSince(gaveUp.view - 1);
  const waited = gaveUp.t - Math.max(ignored.arrival, turn); // as a backup it had no numbers to give
  const meanwhile = others > 1 ? `, although it made ${others} other proposals` : "";
  return {
    t: gaveUp.t,
    hasDuration: true,
    text: `It left ${run.names.get(ignored.r[0])} without a sequence number for ${duration(waited)}${meanwhile}. Replica ${gaveUp.by} gave up waiting.`,
  };
}

export function slowProposal(suspect) {
  const { run, since, alibi } = suspect;
  const wait = ({ times }) => times.propose - times.request;
  const before = run.rounds.filter(({ times }) => times.request !== undefined && times.propose < since).map(wait);
  const usual = before.sort((a, b) => a - b)[before.length >> 1];
  const late = roundsOf(suspect).find(
    ({ view, times: { request, propose } }) =>
      request > since && run.views.at(request) === view && alibi.timeToPropose(view, request, propose) > LATE * usual,
  );
  return (
    late && {
      t: late.times.propose,
      hasDuration: true,
      text: `A request waited ${duration(wait(late))} for sequence number ${late.number}. Before the lie that took ${duration(usual)}.`,
    }
  );
}

// Its votes and proposals go to some replicas, and never to others.
export function leavesOut({ run, who, sent, mine, alibi }) {
  const isVote = ({ m, as }) => ["PRE-PREPARE", "PREPARE", "COMMIT"].includes(m) && as === undefined;
  // A vote that is sent again goes only to whoever has missed it.
  const isFresh = ({ m, v, n, t }) =>
    !run.messages.some((other) => other.from === who && other.m === m && other.v === v && other.n === n && other.t < t);
  const votes = sent.filter(isVote);
  const first = mine.find((vote) => isVote(vote) && !alibi.covers(vote.t) && isFresh(vote));
  const left = [...Array(run.n).keys()].filter((replica) => replica !== who && !votes.some(({ to }) => to === replica));
  if (!first || !left.length) return null;
  const told = votes.filter(({ n, d, t }) => n === first.n && d === first.d && t === first.t).map(({ to }) => to);
  return {
    t: first.arrival + 2000,
    text: `It sent its vote for ${quoted(run, first.d)} at number ${first.n} to ${replicas(told)}, but not to ${replicas(left)}.`,
  };
}
