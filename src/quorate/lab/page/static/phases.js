// In a running cluster a phase may take a tenth of a millisecond or ten, and phases overlap. Nobody can follow that. So each
// phase gets a column of equal width. Within a phase, messages keep their order. How long each one really took stays known.

const WIDTH = 1750,
  FLIGHT = 1000,
  SPREAD = 300;
const STEPS = {
  prepared: "PREPARE",
  "executed-tentatively": "PREPARE",
  committed: "COMMIT",
  executed: "COMMIT",
  stable: "CHECKPOINT",
  "entered-view": "NEW-VIEW",
};

const OF_ONE_SENDER = ["REQUEST", "PRE-PREPARE"];

const REST = 4000;
const APART = 200000; // what is so far apart, in microseconds, belongs to different episodes

export function inPhases([header, ...events]) {
  const shown = [];
  let begin = 0;
  for (const episode of episodesIn(events.map((event) => ({ ...event, real: event.t })))) {
    const { moved, length } = arrange(episode);
    for (const event of moved) {
      const at = event.at?.map((arrival) => arrival + begin) ?? event.at;
      shown.push({ ...event, t: event.t + begin, ...(event.k === "msg" ? { at } : {}) });
    }
    begin += length + REST;
  }
  return [{ ...header, isInPhases: true }, ...shown];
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
  const groups = new Map();
  for (const event of events) {
    if (event.k !== "msg") continue;
    const key = keyOf(event.m, event.m === "REPLY" ? Boolean(event.tentative) : event.v);
    groups.set(key, [...(groups.get(key) ?? []), event]);
  }
  const columns = [...groups].map(([key, group]) => ({ key, group, t: timeOf(group) })).sort((a, b) => a.t - b.t);
  const moved = new Map();
  columns.forEach(({ key, group }, place) => {
    const begin = place * WIDTH;
    const senders = [...new Set([...group].sort((a, b) => a.t - b.t).map((event) => event.from))];
    const arrivals = group.filter((event) => event.at?.length).sort((a, b) => a.at[0] - b.at[0]);
    for (const event of group) {
      const t = begin + (SPREAD * senders.indexOf(event.from)) / senders.length;
      const arrival = begin + FLIGHT + (SPREAD * (arrivals.indexOf(event) + 1)) / (arrivals.length + 1);
      const took = event.at?.length ? event.at[0] - event.t : null;
      moved.set(event, { ...event, t, took, at: event.at?.length ? [arrival] : event.at === null ? [t + FLIGHT] : [] });
    }
    moved.set(key, begin);
  });
  const after = (time) => {
    const past = columns.filter((column) => column.t <= time);
    return past.length ? (past.length - 1) * WIDTH + FLIGHT + SPREAD : 0;
  };
  // "Executed" and "stable" do not name their view.
  const beginOf = (kind, event) =>
    columns
      .filter(({ key }) => key === keyOf(kind, event.view) || (event.view === undefined && key.startsWith(`${kind} `)))
      .map(({ key }) => moved.get(key))
      .pop();
  const firstMessage = events.findIndex(({ k }) => k === "msg");
  const shown = events.map((event, place) => {
    if (isFault(event) || (event.k === "view" && place < firstMessage)) return { ...event, t: 0 };
    if (event.k === "msg") return moved.get(event);
    if (event.k === "end") return { ...event, t: columns.length * WIDTH };
    const begin = beginOf(STEPS[event.e], event);
    if (event.e === "view-change")
      return { ...event, t: moved.get(keyOf("VIEW-CHANGE", event.view)) ?? after(event.t) };
    return { ...event, t: begin === undefined ? after(event.t) : begin + FLIGHT + SPREAD + 50 };
  });
  return { moved: shown.sort((a, b) => a.t - b.t), length: columns.length * WIDTH };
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

function keyOf(kind, view) {
  return `${kind} ${view ?? ""}`;
}
