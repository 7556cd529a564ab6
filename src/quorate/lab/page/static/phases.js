// In a running cluster a phase may take a tenth of a millisecond or ten, and phases overlap. Nobody can follow that. So each
// phase gets a column of equal width. Within a phase, messages keep their order. How long each one really took stays known.

import { withCode } from "./codes.js";
import { isTurnedAway } from "./run.js";

const WIDTH = 1750,
  FLIGHT = 1000,
  SPREAD = 300,
  DONE = FLIGHT + SPREAD + 50;
const STEPS = {
  prepared: "PREPARE",
  "executed-tentatively": "PREPARE",
  committed: "COMMIT",
  executed: "COMMIT",
  stable: "CHECKPOINT",
  "entered-view": "NEW-VIEW",
};

const CAUSAL = ["VIEW-CHANGE", "NEW-VIEW", "PRE-PREPARE", "PREPARE", "COMMIT"]; // within one view
const OF_CLIENTS = ["REQUEST", "REPLY"];
const OF_ONE_SENDER = ["REQUEST", "PRE-PREPARE"];

const REST = 4000;
const APART = 200000; // what is so far apart, in microseconds, belongs to different episodes

export function inPhases([header, ...events]) {
  const shown = [];
  let begin = 0;
  for (const episode of episodesIn(events.map((event) => ({ ...withCode(event), real: event.t })))) {
    const { moved, length } = arrange(episode);
    for (const event of moved) {
      const at = event.at?.map((arrival) => arrival + begin) ?? event.at;
      shown.push({ ...event, t: event.t + begin, ...(event.k === "msg" ? { at } : {}) });
    }
    begin += length + REST;
  }
  // A run file tells which message was turned away by the time of its arrival.
  for (const step of shown.filter(isTurnedAway)) {
    const isMeant = ({ m, from, to, real, took }) =>
      m === step.type && from === step.sender && to === step.by && took !== null && real + took === step.real;
    step.t = shown.find(isMeant)?.at[0] ?? step.t;
  }
  return [{ ...header, isInPhases: true }, ...shown.sort((a, b) => a.t - b.t)];
}

// Columns reorder messages, but never across the beginning or the end of a fault.
function episodesIn(events) {
  const episodes = [[]];
  let last = events[0]?.t ?? 0;
  for (const event of events) {
    const isDivided = isFault(event) && episodes.at(-1).some(({ k }) => k === "msg");
    if (isDivided || (event.t > last + APART && event.k !== "end")) episodes.push([]);
    episodes[episodes.length - 1].push(event);
    last = event.t;
  }
  return episodes;
}

function arrange(events) {
  const columns = columnsOf(events);
  const moved = new Map(columns.flatMap(({ group, begin }) => spread(group, begin)));
  const firstMessage = events.findIndex(({ k }) => k === "msg");
  const length = columns.length * WIDTH;
  for (const [place, event] of events.entries()) {
    if (event.k === "msg") continue;
    const isFirst = isFault(event) || (event.k === "view" && place < firstMessage);
    moved.set(event, { ...event, t: isFirst ? 0 : event.k === "end" ? length : placeOf(event, columns, moved) });
  }
  for (const event of events.filter(({ k }) => k === "view")) keepOwnOrder(event, moved);
  return { moved: events.map((event) => moved.get(event)).sort((a, b) => a.t - b.t), length };
}

// Phases stand in the order of their times. But a replica may be far behind, so those that cause one another change places
// until no effect stands before its cause.
function columnsOf(events) {
  const groups = new Map(),
    ranks = rankCalls(events);
  const rankOf = ({ m, v, from, as }) => (m === "VIEW-CHANGE" && ranks.get(`${as ?? from}:${v}`)) || [v, 0];
  for (const event of events.filter(({ k }) => k === "msg")) {
    const { m, v, tentative } = event;
    const key = [m, m === "REPLY" ? Boolean(tentative) : v, isSecondTry(event, events), rankOf(event)].join();
    groups.set(key, [...(groups.get(key) ?? []), event]);
  }
  const columns = [...groups.values()].map((group) => ({ kind: group[0].m, view: group[0].v, group, t: timeOf(group) }));
  columns.sort((a, b) => a.t - b.t);
  const isCausal = ({ kind }) => CAUSAL.includes(kind);
  const causal = columns.filter(isCausal);
  const [early, wave] = [0, 1].map((part) => (column) => rankOf(column.group[0])[part]);
  causal.sort((a, b) => early(a) - early(b) || CAUSAL.indexOf(a.kind) - CAUSAL.indexOf(b.kind) || wave(a) - wave(b));
  return columns.map((column, at) => ({ ...(isCausal(column) ? causal.shift() : column), t: column.t, begin: at * WIDTH }));
}

// A replica that joins f + 1 others sends its VIEW-CHANGE in a later wave than theirs, and each wave has its own column.
// One for a later view may be such a cause too. By "sender:view": the view among whose columns it stands, and its wave.
function rankCalls(events) {
  const ranks = new Map();
  for (const { e, t, by, view, code } of events) {
    if (e !== "view-change" || code !== "joined") continue;
    let wave = 0;
    for (const { m, v, from, as, to, at } of events) {
      if (m !== "VIEW-CHANGE" || to !== by || v < view || !(at?.[0] <= t)) continue;
      const [among, earlier] = ranks.get(`${as ?? from}:${v}`) ?? [v, 0];
      ranks.set(`${as ?? from}:${v}`, [Math.min(among, view), earlier]);
      wave = Math.max(wave, earlier + 1);
    }
    ranks.set(`${by}:${view}`, [view, wave]);
  }
  return ranks;
}

// A NEW-VIEW for a replica that has refused an earlier one.
function isSecondTry({ m, v, to, at, t }, events) {
  if (m !== "NEW-VIEW") return false;
  const refusals = events.filter((step) => step.type === "NewView" && step.by === to && step.t < (at?.[0] ?? t));
  return refusals.some((step) => step.code === "bad-view-changes" && refusedBy(step, events)?.v === v);
}

// The NEW-VIEW that a refusal is about: the last one that had arrived.
function refusedBy({ by, t }, events) {
  const came = events.filter(({ m, to, at }) => m === "NEW-VIEW" && to === by && at?.[0] <= t);
  return came.sort((a, b) => a.at[0] - b.at[0]).at(-1);
}

// The messages of a column, each with what it becomes there.
function spread(group, begin) {
  const senders = [...new Set([...group].sort((a, b) => a.t - b.t).map((event) => event.from))];
  const arrivals = group.filter((event) => event.at?.length).sort((a, b) => a.at[0] - b.at[0]);
  return group.map((event) => {
    const t = begin + (SPREAD * senders.indexOf(event.from)) / senders.length;
    const arrival = begin + FLIGHT + (SPREAD * (arrivals.indexOf(event) + 1)) / (arrivals.length + 1);
    const took = event.at?.length && !event.heard ? event.at[0] - event.t : null;
    const at = event.at?.length ? [arrival] : event.at === null ? [t + FLIGHT] : [];
    const isUnreported = event.at === null && !OF_CLIENTS.includes(event.m); // it is drawn, and counts for nothing
    return [event, { ...event, t, took, at, isUnreported }];
  });
}

// A step stands behind the column of the messages that lead to it. "Executed" and "stable" do not name their view.
function placeOf(event, columns, moved) {
  const refused = event.type === "NewView" && refusedBy(event, [...moved.keys()]);
  if (refused) return moved.get(refused).at[0] + 1;
  const isLeaving = event.e === "view-change";
  const kind = isLeaving ? "VIEW-CHANGE" : STEPS[event.e];
  const alike = columns.filter((each) => each.kind === kind && (event.view ?? each.view) === each.view);
  const isOwnCall = ({ from, as }) => isLeaving && from === event.by && as === undefined;
  const own = alike.find(({ group }) => group.some(isOwnCall)) ?? alike.at(-1);
  if (own) return isLeaving ? own.begin : own.begin + DONE;
  const past = columns.findLast(({ t }) => t <= event.t);
  return past ? past.begin + FLIGHT + SPREAD : 0;
}

// A replica's change of view stands behind all that it did before, and in front of all that it did afterwards.
function keepOwnOrder(event, moved) {
  const own = [...moved].filter(([line]) => (line.from ?? line.by) === event.who && isOfAgreement(line));
  const times = (isMeant) => own.filter(([line]) => isMeant(line.v ?? line.view)).map(([, { t }]) => t);
  const earliest = Math.max(0, ...times((view) => view < event.view));
  const latest = event.entered ? Math.min(...times((view) => view >= event.view)) : Infinity;
  const shown = moved.get(event);
  if (shown.t > 0) shown.t = Math.min(latest, Math.max(earliest, shown.t));
}

function isOfAgreement({ m, e, as }) {
  return (["PRE-PREPARE", "PREPARE", "COMMIT"].includes(m) && as === undefined) || ["prepared", "committed"].includes(e);
}

// When a phase takes place. Copies that are sent again or passed on come late, and do not count.
function timeOf(group) {
  const sorted = [...group].sort((a, b) => a.t - b.t);
  if (OF_ONE_SENDER.includes(sorted[0].m)) return sorted[0].t;
  const firsts = sorted.filter((event) => event === sorted.find(({ from }) => from === event.from));
  return firsts[firsts.length >> 1].t;
}

function isFault({ k }) {
  return k === "do" || k === "over";
}
