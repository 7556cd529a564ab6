// What happens, in plain words: one sentence for each moment, and an explanation of everything that can be clicked.

import { letter } from "./run.js";

export function nameOf(run, node) {
  return node < run.n ? `replica ${node}` : `client ${letter(node - run.n)}`;
}

export function clientsOf(run) {
  return run.clients.length > 1 ? "clients" : "client";
}

export function capital(text) {
  return text.charAt(0).toUpperCase() + text.slice(1);
}

export function listed(things) {
  if (things.length < 2) return things.join("");
  return `${things.slice(0, -1).join(", ")} and ${things[things.length - 1]}`;
}

export function replicas(numbers) {
  const sorted = [...new Set(numbers)].sort((a, b) => a - b);
  return `${sorted.length > 1 ? "replicas" : "replica"} ${listed(sorted.map(String))}`;
}

const DEEDS = {
  kill: "dies.",
  cut: "loses its connections to the others.",
  pause: "stands still for a while.",
};

function describeDeed(run, deed, lies) {
  if (deed.what === "trouble" || deed.who === undefined) return capital(deed.text ?? "something goes wrong") + ".";
  const name = capital(nameOf(run, deed.who));
  if (deed.what !== "lie") return `${name} ${DEEDS[deed.what]}`;
  const known = lies.get(deed.how[0]);
  if (!known) return `${name} lies from now on: ${deed.how.join(", ")}.`;
  return `${name} lies from now on: ${known.group === "takes over" ? "when it becomes the leader, it " : known.group === "leads" ? "as the leader it " : "it "}${known.does}`;
}

// One sentence for each moment. `mark` says that the moment is unusual.
export function narrate(run, lies) {
  const told = [];
  const say = (t, text, mark = "") => t >= run.start && told.push({ t, text, mark });
  for (const slot of run.rounds) narrateRound(run, slot, say);
  for (const deed of run.deeds) say(deed.t, describeDeed(run, deed, lies), deed.what);
  narrateViews(run, say);
  narrateCheckpoints(run, say);
  const [verdict] = run.verdicts;
  if (verdict) say(verdict.t, `A promise is broken. ${describeVerdict(run, verdict)}`, "verdict");
  return told.sort((a, b) => a.t - b.t);
}

function narrateRound(run, slot, say) {
  const { times, number } = slot;
  const leader = run.n ? slot.view % run.n : 0;
  const stories = run.stories.get(number) ?? [];
  const told = run.flights.filter(
    (flight) => flight.m === "PRE-PREPARE" && flight.n === number && flight.v === slot.view,
  );
  const label = run.labels.get(told[0]?.d) ?? "it";
  const rivals = new Set(told.map((flight) => flight.d));
  if (times.request !== undefined)
    say(
      times.request,
      `Request: somebody asks for ${run.labelOf(slot.requests)}, and tells the leader, replica ${run.leaderAt(times.request)}.`,
    );
  if (rivals.size > 1) {
    const versions = [...rivals].map((digest) => {
      const hearers = told.filter((flight) => flight.d === digest).map((flight) => flight.to);
      return `${replicas(hearers)} “${run.labels.get(digest)}”`;
    });
    say(times.propose, `The leader lies. For number ${number} it tells ${listed(versions)}.`, "story");
  } else {
    say(times.propose, `Pre-prepare: the leader gives ${label} number ${number}, and tells all others.`);
  }
  if (times.prepare !== undefined) {
    say(
      times.prepare,
      "Prepare: each replica repeats to all others what it heard. So nobody can be told another story.",
    );
  }
  const first = (event) => run.steps.find((s) => s.e === event && s.sequence_number === number && s.view === slot.view);
  const prepared = first("prepared");
  if (prepared && times.commit !== undefined) {
    say(
      times.commit,
      `Commit: ${run.quorum} of ${run.n} say the same. Each replica that has heard so many tells the others.`,
    );
  }
  const committed = first("committed");
  if (committed) {
    say(
      committed.t,
      `${run.quorum} of ${run.n} know that ${run.quorum} of ${run.n} agree. Now ${run.labels.get(committed.digest) ?? label} is certain, whatever happens.`,
    );
  } else if (!prepared && rivals.size > 1 && stories.length > 1 && times.prepare !== undefined) {
    say(times.prepare + 1, `The replicas compare. No story has ${run.quorum} votes, so nothing is done.`);
  }
  const gets = run.says.find(
    (line) => line.t > (times.reply ?? Infinity) && line.who >= run.n && line.text.startsWith("gets"),
  );
  if (times.reply !== undefined) {
    say(
      times.reply,
      `Reply: each replica does ${label}, and answers. ${run.answers} equal answers are enough: one of them is honest.`,
    );
    if (gets) say(gets.t, `${capital(nameOf(run, gets.who))} has ${run.answers} equal answers, and believes them.`);
  }
}

const REASONS = {
  "the oldest request was not executed in time": "a request has waited for too long",
  "the primary told others something else": "the leader told others something else",
  "the primary proposes late": "the leader is slower than it could be",
  "the primary's clock is wrong": "the leader's clock is wrong",
  "what the primary proposes to others does not reach this replica": "the leader does not talk to it",
  "no NEW-VIEW came in time": "the new leader did not begin in time",
  "f + 1 others left the view": "enough others have done so",
};

export function reasonOf(step) {
  if (step.reason.startsWith("the new primary's NEW-VIEW was wrong"))
    return "the new leader began with something wrong";
  return REASONS[step.reason] ?? step.reason;
}

function narrateViews(run, say) {
  const begun = new Set();
  for (const step of run.steps) {
    if (step.e === "view-change") {
      say(step.t, `Replica ${step.by} wants the next leader, replica ${step.view % run.n}: ${reasonOf(step)}.`, "view");
    } else if (step.e === "entered-view" && !begun.has(step.view)) {
      begun.add(step.view);
      say(
        step.t,
        `${run.quorum} of ${run.n} want it: replica ${step.view % run.n} leads now. What was certain stays certain.`,
        "view",
      );
    }
  }
}

function narrateCheckpoints(run, say) {
  const seen = new Set();
  for (const step of run.steps) {
    if (step.e !== "stable" || seen.has(step.sequence_number)) continue;
    seen.add(step.sequence_number);
    say(
      step.t,
      `Checkpoint: ${run.quorum} replicas have the same state after number ${step.sequence_number}. They forget the messages before it.`,
      "checkpoint",
    );
  }
}

const VERDICTS = {
  agreement: "Two honest replicas have decided different things under the same number.",
  "equal executions": "Two honest replicas have done different things in the same place.",
  linearizability: "Clients got answers that cannot all be true.",
  "exactly once": "A request was done twice.",
  "equal checkpoints": "Two honest replicas have different states.",
};

export const KEYS = {
  title: "Keys",
  why: "The page can be used without a mouse.",
  rule: null,
  facts: [
    ["space", "play or pause"],
    ["left, right", "one step back or forward"],
    [".", "the next unusual moment"],
    ["0 to 9", "what this replica has done"],
    ["tab, enter", "who has heard whom"],
    ["escape", "close this"],
  ],
};

export function describeVerdict(run, verdict) {
  const known = VERDICTS[verdict.rule] ?? capital(verdict.text);
  const number = verdict.rule === "agreement" ? verdict.text.match(/^at (\d+)/)?.[1] : undefined;
  if (!number) return known;
  const done = new Map();
  for (const step of run.steps) {
    if (["executed", "committed"].includes(step.e) && step.sequence_number === Number(number) && step.t <= verdict.t) {
      done.set(step.by, run.labels.get(step.digest) ?? "something else");
    }
  }
  const liars = new Set(run.deeds.filter((deed) => deed.what === "lie").map((deed) => deed.who));
  const parts = [...done].filter(([by]) => !liars.has(by)).map(([by, label]) => `replica ${by} did “${label}”`);
  return parts.length > 1 ? `Under number ${number}, ${listed(parts)}.` : known;
}

// ------------------------------------------------------------------------------------------------ explanations

const MESSAGES = {
  REQUEST: ["Request", "“Please do this.” The client has signed it, so nobody can change it on the way.", "REQ-1"],
  "PRE-PREPARE": [
    "Pre-prepare",
    "“This comes next.” The leader gives the request a number. Nobody believes the leader alone.",
    "PP-1",
  ],
  PREPARE: [
    "Prepare",
    "“This is what I heard from the leader.” With a quorum of equal votes, no other story can win under this number.",
    "PREP-1",
  ],
  COMMIT: [
    "Commit",
    "“I know that a quorum heard the same.” With a quorum of these it is certain, even if the leader changes.",
    "COM-1",
  ],
  REPLY: [
    "Reply",
    "“It is done, and this is the result.” The client compares the answers and believes what enough replicas say alike.",
    "RO-5",
  ],
  CHECKPOINT: [
    "Checkpoint",
    "“This is the fingerprint of my state.” When a quorum has the same, the messages before it are not needed any more.",
    "CP-1",
  ],
  "VIEW-CHANGE": [
    "View change",
    "“I want the next leader, and this is what I know.” One replica alone cannot depose a leader.",
    "VC-1",
  ],
  "NEW-VIEW": [
    "New view",
    "“I lead now, and here are the votes that made me the leader.” The others check that nothing certain was left out.",
    "NV-1",
  ],
  GARBAGE: ["Garbage", "Bytes that mean nothing. They are thrown away.", "FRAME-1"],
};

export function explainFlight(run, flight) {
  const [title, why, rule] = MESSAGES[flight.m];
  const facts = [
    ["from", capital(nameOf(run, flight.from))],
    ["to", capital(nameOf(run, flight.to))],
  ];
  if (flight.n !== undefined) facts.push(["number", flight.n]);
  if (flight.v !== undefined) facts.push(["view", `${flight.v}, which replica ${flight.v % run.n} leads`]);
  const about = run.labels.get(flight.d) ?? (flight.r ? run.labelOf(flight.r) : null);
  if (about) facts.push(["about", about]);
  if (flight.text) facts.push([flight.m === "REPLY" ? "result" : "operation", flight.text.join("; ")]);
  if (flight.d) facts.push(["fingerprint", flight.d]);
  facts.push([
    "on its way",
    flight.isGuessed || flight.took === null
      ? "nobody has measured it"
      : flight.took !== undefined
        ? duration(flight.took)
        : flight.arrival === null
          ? "for ever: it is lost"
          : duration(flight.arrival - flight.t),
  ]);
  return { title, why, rule, facts };
}

export function duration(microseconds) {
  if (microseconds < 1000) return `${Math.round(microseconds)} µs`;
  return microseconds < 1e6 ? `${(microseconds / 1000).toFixed(1)} ms` : `${(microseconds / 1e6).toFixed(2)} s`;
}

export function explainReplica(run, node, now) {
  const trouble = run.troubleOf(node, now);
  const log = run.logOf(node, now);
  const view = run.viewAt(now);
  const facts = [
    ["role", view % run.n === node ? `leads view ${view}` : `follows replica ${view % run.n} in view ${view}`],
    ["has done last", log.length ? log.map((entry) => entry.label).join(", ") : "nothing yet"],
  ];
  if (trouble)
    facts.push([
      "trouble",
      trouble.what === "lie"
        ? "it lies"
        : trouble.what === "kill"
          ? "it is dead"
          : trouble.what === "cut"
            ? "it is cut off"
            : "it stands still",
    ]);
  const why = "One of the copies. All of them do the same things in the same order, so each can answer for the others.";
  return { title: `Replica ${node}`, why, rule: "EXEC-1", facts };
}

export function explainClient(run, node) {
  const why = "It wants something done. It believes no single replica, only enough equal answers.";
  const asked = [...run.names].filter(([request]) => Number(request.split(".")[0]) === node).length;
  return { title: capital(nameOf(run, node)), why, rule: "RO-5", facts: [["requests in this run", asked]] };
}

export function explainVotes(run, slot, kind, by, now) {
  const votes = (slot.votes.get(`${kind} ${by}`) ?? []).filter((vote) => vote.t <= now);
  if (kind === "reply") return explainAnswers(run, by, votes);
  const isDone = slot.steps.get(`${kind === "prepare" ? "prepared" : "committed"} ${by}`) <= now;
  const facts = votes.map((vote) => [
    vote.from === by ? "itself" : `replica ${vote.from}`,
    `“${run.labels.get(vote.digest) ?? "something else"}”`,
  ]);
  const why =
    kind === "prepare"
      ? `Whom replica ${by} has heard about number ${slot.number}. It needs ${run.quorum} that say the same; the leader's proposal counts too.`
      : `Who says that a quorum agrees about number ${slot.number}. Replica ${by} needs ${run.quorum} of them.`;
  return {
    title: `${isDone ? "A quorum" : "No quorum yet"} at replica ${by}`,
    why,
    rule: kind === "prepare" ? "PREP-1" : "COM-1",
    facts,
  };
}

function explainAnswers(run, client, votes) {
  const facts = votes.map((vote) => [`replica ${vote.from}`, vote.story ? "another answer" : "the same answer"]);
  const why = `${run.answers} equal answers are enough: with ${run.f} ${run.f === 1 ? "liar" : "liars"} at most, one of them comes from an honest replica.`;
  return { title: `What ${nameOf(run, client)} was answered`, why, rule: "RO-5", facts };
}
