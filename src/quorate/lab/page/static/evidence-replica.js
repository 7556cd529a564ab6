// What gives a lying replica away.

import { MANY, repeated } from "./repeated.js";
import { capital, duration, listed, nameOf, reasonOf, replicas } from "./words.js";

const VOTES = ["PRE-PREPARE", "PREPARE", "COMMIT", "CHECKPOINT"];

export function aboutReplica(run, deed, mine, told) {
  return [
    contradictions(run, mine),
    strangeProposals(run, mine, told),
    strangeVotes(run, mine),
    strangeStates(run, deed, mine),
    answers(run, deed, mine),
    deposed(run, deed),
    silence(run, deed, mine, told),
    leftOut(run, deed, mine),
    tooMany(run, deed, mine, told),
    elections(run, deed, mine),
    claims(run, mine),
    slowness(run, deed),
    repeated(run, deed, mine, told, VOTES),
  ];
}

// ----------------------------------------------------------------------------------------------------- messages

// Two different things under one number: to different replicas, or to the same ones.
function contradictions(run, mine) {
  const said = new Map(),
    found = new Map();
  for (const { m, t, at, as, v, n, d, to } of mine) {
    const key = `${m} ${as ?? ""} ${v} ${n}`,
      versions = said.get(key) ?? new Map();
    if (!VOTES.includes(m) || (found.has(m) && found.get(m).versions !== versions)) continue;
    said.set(key, versions);
    versions.set(d, [...(versions.get(d) ?? []), to]);
    if (versions.size > 1 && !found.has(m)) found.set(m, { t: at?.[0] ?? t, n, versions });
  }
  return [...found].map(([m, { t, n, versions }]) => {
    const groups = [...versions].map(([digest, hearers]) => [run.labels.get(digest) ?? "something else", hearers]);
    const isOpen = groups[0][1].some((hearer) => groups[1][1].includes(hearer));
    if (m === "CHECKPOINT" && isOpen) return { t, text: `After number ${n} it named two different fingerprints.` };
    if (m === "CHECKPOINT")
      return {
        t,
        text: `After number ${n} it told ${replicas(groups[0][1])} another fingerprint than ${replicas(groups[1][1])}.`,
      };
    if (m !== "PRE-PREPARE")
      return { t, text: `Under number ${n} it voted for two different things. It has one vote.` };
    if (isOpen)
      return {
        t,
        text: `It proposed two things under number ${n}: ${listed(groups.map(([label]) => `“${label}”`))}. The first one counts.`,
      };
    const parts = groups.map(([label, hearers]) => `${replicas(hearers)} “${label}”`);
    return {
      t,
      text: `Under number ${n} it told ${listed(parts)}. They repeat to each other what they heard, and it does not match.`,
    };
  });
}

// The first proposal that the others can tell from an honest one. Of a live cluster too few messages are known for that.
function strangeProposals(run, mine, told) {
  if (run.header.source !== "sim") return null;
  const askedAt = new Map();
  for (const { m, t, from, r } of told) if (m === "REQUEST" && from >= run.n && !askedAt.has(r[0])) askedAt.set(r[0], t);
  for (const { m, t, at, v, n, r } of mine) {
    if (m !== "PRE-PREPARE" || !r || !at?.length) continue;
    const found = (text) => ({ t: at[0], text });
    const named = r.filter((request) => request.includes(".")); // large requests appear as digests
    if (new Set(r).size < r.length)
      return found(`Its proposal for number ${n} has the same request twice. The others never execute one twice.`);
    if (named.some((request) => !(askedAt.get(request) <= t)))
      return found(`Its proposal for number ${n} has a request that no client sent. The others do not execute that one.`);
    if (v > 0 && !(run.elections.get(v) <= t))
      return found(`Its proposal for number ${n} claims a change of leader that never happened. The others refuse it.`);
  }
  return null;
}

function strangeVotes(run, mine) {
  for (const { m, t, n, d } of mine) {
    const decided = run.slots.get(`${n}`);
    if ((m === "PREPARE" || m === "COMMIT") && decided?.executed && decided.executed !== d) {
      return {
        t: Math.max(t, decided.executedAt),
        text: `Under number ${n} it voted for something else than the others. One vote decides nothing.`,
      };
    }
  }
  return null;
}

function tooMany(run, deed, mine, told) {
  const large = mine.find((event) => event.size);
  if (large)
    return {
      t: large.t,
      text: `It sent a message of ${(large.size / 1e6).toFixed(1)} MB. Nobody keeps what is not needed.`,
    };
  const count = new Map();
  for (const event of told) {
    if (event.t < deed.t || event.from >= run.n || event.m === "REQUEST") continue;
    const sent = (count.get(event.from) ?? 0) + 1;
    count.set(event.from, sent);
    const others = [...count].filter(([from]) => from !== deed.who).map(([, each]) => each);
    if (event.from === deed.who && sent > 60 && others.length && sent > MANY * Math.max(...others)) {
      return {
        t: event.t,
        text: `It has sent ${sent} messages, and no other replica more than ${Math.max(...others)}. What one may send is limited.`,
      };
    }
  }
  const status = mine.filter((event) => event.m === "STATUS"),
    usual = told.filter((event) => event.m === "STATUS" && event.from !== deed.who && event.t >= deed.t);
  if (status.length > 8 * run.n && status.length > usual.length) {
    return {
      t: status[8 * run.n].t,
      text: `It said ${status.length} times what it has and what it lacks. The others answer now and then.`,
    };
  }
  return null;
}

function leftOut(run, deed, mine) {
  const count = Array(run.n).fill(0);
  for (const { t, m, to } of mine) {
    if (!VOTES.includes(m)) continue;
    count[to] += 1;
    const forgotten = count.findIndex((each, node) => node !== deed.who && each === 0);
    if (count[to] >= 8 && forgotten >= 0)
      return { t, text: `It tells replica ${forgotten} nothing. Replica ${forgotten} hears it from the others.` };
  }
  return null;
}

function silence(run, deed, mine, told) {
  const chief = run.deeds.find((other) => other.what === "lie" && other.how[0] === "collude" && other.who !== deed.who);
  if (deed.how[0] === "collude" && chief && !mine.length)
    return { t: deed.t + 1, text: `Replica ${chief.who} votes in its name, too.` };
  const numbers = new Set();
  for (const { t, m, n } of told) {
    if (m !== "COMMIT" || t < deed.t + 3000) continue;
    numbers.add(n);
    if (numbers.size < 2) continue;
    if (mine.some((event) => event.t <= t + 3000)) return null;
    return {
      t: t + 3000,
      text: `It has said nothing since. Nobody waits for it: ${run.quorum} of ${run.n} are enough.`,
    };
  }
  return null;
}

// ------------------------------------------------------------------------------------------ states and answers

function strangeStates(run, deed, mine) {
  const stable = run.steps.filter((step) => step.e === "stable" && step.by !== deed.who && step.t > deed.t + 6000);
  for (const step of stable) {
    const own = mine.filter((event) => event.m === "CHECKPOINT" && event.n === step.sequence_number);
    if (!own.length)
      return {
        t: step.t,
        text: `It did not say what state it has after number ${step.sequence_number}. The others are enough.`,
      };
    if (own.some((event) => event.d !== step.digest))
      return {
        t: step.t,
        text: `After number ${step.sequence_number} its fingerprint differs from that of the others.`,
      };
  }
  return null;
}

// Its first wrong answer, and its first missing one.
function answers(run, deed, mine) {
  let wrong, missing;
  for (const slot of run.rounds) {
    if (!slot.answered || slot.times.reply < deed.t) continue;
    for (const [client, flights] of slot.answers) {
      const own = flights.filter((flight) => flight.from === deed.who);
      const strange = own.find((flight) => flight.story && flight.t < slot.answered + 3000);
      if (strange)
        wrong ??= {
          t: strange.arrival ?? strange.t,
          text: `It gave ${nameOf(run, client)} a different answer from the others. The client believes ${run.answers} equal ones.`,
        };
      if (!own.length && mine.length)
        missing ??= {
          t: slot.answered + 1500,
          text: `It did not answer ${nameOf(run, client)}. ${run.answers} equal answers of others are enough.`,
        };
    }
  }
  return [wrong, missing];
}

// ----------------------------------------------------------------------------------------------------- leaders

function deposed(run, deed) {
  const against = run.steps.filter(
    (step) =>
      step.e === "view-change" && step.t >= deed.t && step.by !== deed.who && (step.view - 1) % run.n === deed.who,
  );
  if (!against.length) return null;
  const [first] = against,
    by = against.filter((step) => step.view === first.view).map((step) => step.by);
  const last = against.filter((step) => step.view === first.view).pop();
  return { t: last.t, text: `${capital(replicas(by))} voted to replace it as the leader: ${reasonOf(first)}.` };
}

function elections(run, deed, mine) {
  const asked = new Set();
  for (const { m, t, v } of mine) {
    if (m !== "VIEW-CHANGE") continue;
    asked.add(v);
    if (asked.size === 3)
      return {
        t,
        text: `It has asked for three new leaders in a row. Others follow only when ${run.weak} replicas ask.`,
      };
  }
  return null;
}

// What it says about the past when a new leader is chosen, or to a replica that lags.
function claims(run, mine) {
  const isWhole = run.header.source === "sim"; // of a live cluster only a few numbers are known
  for (const { m, t, from, prepared, decided } of mine) {
    if (m !== "VIEW-CHANGE" && m !== "DECIDED") continue;
    for (const [number, digest] of prepared ?? decided ?? []) {
      const truth = run.slots.get(`${number}`)?.executed;
      if (truth ? truth !== digest : isWhole && !run.stories.get(number)?.includes(digest)) {
        return { t, text: `It claims that something else was agreed on under number ${number}. Nobody confirms that.` };
      }
    }
    if (m === "VIEW-CHANGE" && isWhole) {
      const known = run.steps
        .filter((step) => step.e === "prepared" && step.by === from && step.t < t - 5000)
        .map((step) => step.sequence_number);
      const low = Math.max(
        0,
        ...run.steps.filter((step) => step.e === "stable" && step.t < t).map((step) => step.sequence_number),
      );
      const hidden = known.find((number) => number > low && !prepared.some(([each]) => each === number));
      if (hidden)
        return { t, text: `It keeps silent about number ${hidden}, which was agreed on. The others know it.` };
    }
  }
  return null;
}

function slowness(run, deed) {
  const led = run.rounds.filter((slot) => slot.view % run.n === deed.who && slot.times.request !== undefined);
  const wait = (slot) => slot.times.propose - slot.times.request;
  const before = led
    .filter((slot) => slot.times.propose < deed.t)
    .map(wait)
    .sort((a, b) => a - b);
  const usual = before[before.length >> 1] ?? 1500;
  const late = led.find(
    (slot) => slot.times.request > deed.t && run.leaderAt(slot.times.request) === deed.who && wait(slot) > 5 * usual,
  );
  return (
    late && {
      t: late.times.propose,
      text: `A request waited ${duration(wait(late))} for its number. Before it took ${duration(usual)}.`,
    }
  );
}
