// Signs of a lying client.

import { duration, replicas } from "./words.js";

const FLOOD = 60,
  TIMES = 4;
const OLD = 10000; // microseconds

const isRequest = ({ m, opens, isForged }) => m === "REQUEST" && !opens && !isForged;
const requestsOf = ({ mine }) => mine.filter(isRequest);

function cut(text = []) {
  const plain = text
    .join("; ")
    .replace(/[^\x20-\x7e]/g, "·")
    .trim();
  return `“${plain.length > 26 ? `${plain.slice(0, 24)}…` : plain}”`;
}

export function twoFaces(suspect) {
  const asks = requestsOf(suspect);
  for (const ask of asks) {
    const first = asks.find(({ r }) => r[0] === ask.r[0]);
    if (cut(first.text) !== cut(ask.text))
      return {
        t: ask.arrival,
        text: `It asked replica ${first.to} for ${cut(first.text)} and replica ${ask.to} for ${cut(ask.text)}, as the same request.${suspect.run.isSafe ? " At most one of them is executed." : ""}`,
      };
  }
  return null;
}

const isReadAtOnce = (run, { to, arrival }) => arrival !== null && run.readAt(to, arrival) === arrival;

export function unreadable({ run, mine }) {
  const garbage = mine.find((message) => message.m === "GARBAGE" && isReadAtOnce(run, message));
  return (
    garbage && {
      t: garbage.arrival,
      text: `It sent replica ${garbage.to} bytes that are no message. They were thrown away.`,
    }
  );
}

export function inOthersNames({ run, mine }) {
  const said = mine.find((message) => message.as !== undefined && message.isForged && isReadAtOnce(run, message));
  return (
    said && {
      t: said.arrival,
      text: `It sent a ${said.m} in the name of replica ${said.as}. Replica ${said.to} refused it: it lacks that replica's key.`,
    }
  );
}

export function avoidsPrimary(suspect) {
  const { run } = suspect;
  const asks = suspect.sent.filter(isRequest);
  // A client that has not heard of a view change asks an earlier primary.
  const hasLed = (replica, t) => [...run.views.begun].some(([view, at]) => at <= t && run.views.primaryOf(view) === replica);
  for (const { m, t, from, to, r } of run.messages) {
    if (m !== "REQUEST" || from >= run.n || to !== run.views.primaryAt(t)) continue;
    const hearers = asks.filter((ask) => ask.r[0] === r[0] && ask.t < t).map((ask) => ask.to);
    if (!hearers.includes(to) && hearers.some((hearer) => !hasLed(hearer, t)))
      return {
        t,
        text: `It sent ${run.names.get(r[0])} to ${replicas(hearers)}, but not to the primary. Replica ${from} passed it on.`,
      };
  }
  return null;
}

export function oldRequest(suspect) {
  const { run } = suspect;
  const executedAt = (request) =>
    run.steps.find(({ e, r, isHonest }) => e === "executed" && isHonest && r.includes(request))?.t;
  // Any client asks again as long as it lacks replies.
  const isAnswered = (request, t) => {
    const replies = run.messages.filter(({ m, r, arrival }) => m === "REPLY" && r[0] === request && (arrival ?? t) < t);
    return new Set(replies.filter(({ isHonest }) => isHonest).map(({ from }) => from)).size >= run.quorum;
  };
  const old = requestsOf(suspect).find(({ t, r }) => t > executedAt(r[0]) + OLD && isAnswered(r[0], t));
  return (
    old && {
      t: old.arrival,
      hasDuration: true,
      text: `It sent ${run.names.get(old.r[0])} again, ${duration(old.t - executedAt(old.r[0]))} after it was executed. Replicas know it by its timestamp, and do not execute it again.`,
    }
  );
}

export function senseless({ run, who, since }) {
  const answer = run.messages.find(
    ({ m, to, t, text, isHonest }) =>
      m === "REPLY" && to === who && t > since && isHonest && text?.some((each) => each.startsWith("?")),
  );
  return (
    answer && {
      t: answer.t,
      text: `Its request ${run.names.get(answer.r[0])} makes no sense. Replica ${answer.from} answered with an error.`,
    }
  );
}

export function wildTimestamps(suspect) {
  const stamps = requestsOf(suspect).map(({ arrival, r }) => ({ t: arrival, stamp: r[0].split(".")[2] }));
  const place = stamps.findIndex(({ stamp }, at) => at && Math.abs(stamp - stamps[at - 1].stamp) > 100);
  if (place < 0) return null;
  return {
    t: stamps[place].t,
    text: `The timestamps of its requests jump from ${stamps[place - 1].stamp} to ${stamps[place].stamp}. They order only its own requests.`,
  };
}

function flood({ run, who, since, mine }, kind) {
  const sent = mine.filter(({ m }) => m === kind);
  const others = run.messages.filter(({ from, t }) => from >= run.n && from !== who && t >= since);
  const place = sent.findIndex(
    ({ t }, at) => at >= FLOOD && at > TIMES * others.filter((other) => other.t <= t).length,
  );
  if (place < 0) return null;
  return {
    t: sent[place].t,
    hasDuration: true,
    text: `It sent ${place + 1} ${kind}s in ${duration(Math.max(1, sent[place].t - since))}. Replicas serve clients in turn.`,
  };
}

export const manyRequests = (suspect) => flood(suspect, "REQUEST");
export const manyReads = (suspect) => flood(suspect, "READ");
