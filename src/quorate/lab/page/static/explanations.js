// An explanation of everything that can be clicked, and the rule that it follows.

import { whyEnough } from "./captions.js";
import { capital, duration, describeUnobserved, faultOf, isKnown, nameOf, quoted, roleOf, waitOf } from "./words.js";

const MESSAGES = {
  REQUEST: ["“Please execute this.” The client authenticates it, so nobody can change it on the way.", "REQ-1"],
  "PRE-PREPARE": [
    "“This comes next.” The primary gives the request a sequence number. Nobody believes it alone.",
    "PP-1",
  ],
  PREPARE: [
    "“This is what the primary proposed to me.” With at most f liars, only one proposal gets a quorum.",
    "PREP-1",
  ],
  COMMIT: [
    "“I am prepared.” With a quorum of these, and at most f liars, the request keeps its number in every later view.",
    "COM-1",
  ],
  READ: ["“Answer this from your present state.” It changes nothing, so it gets no sequence number.", "RO-1"],
  "READ-REPLY": ["“This is what my state says.” The client needs a quorum of equal answers.", "RO-1"],
  REPLY: ["“This is the result.” The client believes only what enough replicas say alike.", "TENT-4"],
  CHECKPOINT: ["“This is the digest of my state.” When a quorum has the same, older messages are discarded.", "CP-1"],
  "VIEW-CHANGE": ["“I want the next view, and this is what I have prepared.” It takes a quorum of these.", "VC-1"],
  "NEW-VIEW": ["“It is my turn, and here are the VIEW-CHANGEs.” The backups check that nothing was left out.", "NV-4"],
  GARBAGE: ["Bytes that mean nothing. They are thrown away.", "FRAME-1"],
};

export const KEYS = {
  title: "Keys",
  why: "The page can be used without a mouse.",
  rule: null,
  facts: [
    ["space", "play or pause"],
    ["left, right", "one step back or forward"],
    [".", "the next unusual moment"],
    ["0 to 9", "what this replica has executed"],
    ["tab, enter", "press a button, or explain a label"],
    ["escape", "close this"],
  ],
};

export const NO_SURPRISE = {
  title: "No surprise ahead",
  why: "Nothing unusual happens in the rest of this run. A fault, a lie or a view change would be a surprise.",
};

export function explanationOf(run, { flight, ballot, node, phase, kinds, view, wait, proposal }, now) {
  if (phase) return { title: phase, why: kinds.map((kind) => MESSAGES[kind][0]).join(" "), rule: MESSAGES[kinds[0]][1] };
  if (wait) return { title: wait, why: "Nothing that is drawn happens here, so the figure skips this time." };
  if (view !== undefined) {
    const why = `Replicas take turns as the primary. From here on it is the turn of replica ${run.views.primaryOf(view)}.`;
    return { title: `View ${view} begins`, why, rule: "NV-4" };
  }
  if (proposal) {
    const why = `A primary has proposed this for sequence number ${proposal.number}. A1 is the first request of client A.`;
    return { title: `Proposal ${quoted(run, proposal.digest)}`, why, rule: "PP-1" };
  }
  if (flight) return explainFlight(run, flight, now);
  if (ballot) return explainBallot(run, ballot, now);
  return node < run.n ? explainReplica(run, node, now) : explainClients(run);
}

function explainFlight(run, flight, now) {
  const { m, from, to, as, v, n, d, r, text } = flight;
  const [why, rule] = MESSAGES[m];
  const claims = flight.prepared ?? flight.chosen;
  const facts = [
    ["from", capital(nameOf(run, from))],
    ["in the name of", as === undefined ? undefined : `Replica ${as}`],
    ["to", capital(nameOf(run, to))],
    ["view", v === undefined ? undefined : `${v}, whose primary is replica ${run.views.primaryOf(v)}`],
    [m === "READ-REPLY" ? "state after number" : "sequence number", n],
    ["about", run.labels.get(d) ?? (r ? run.labelOf(r) : undefined)],
    [
      m === "NEW-VIEW" ? "keeps" : "prepared",
      claims?.map(([number, digest]) => `${number}: ${run.labelOfDigest(digest)}`).join(", "),
    ],
    [m === "REPLY" ? "result" : "operation", text?.join("; ")],
    ["tentative", flight.tentative && "yes: it was sent before the commit"],
    ["digest", d],
    ["in vain", run.isInVain(flight, now) ? whyInVain(run, flight) : undefined],
    ["on its way", timeOf(flight)],
  ];
  return { title: m, why, rule, facts: facts.filter(([, value]) => value !== undefined && value !== "") };
}

function whyInVain(run, { to, arrival, flaw }) {
  if (run.deedAt(to, "kill", arrival)) return "the receiver was dead";
  if (flaw === "wrong-sender") return "the receiver takes it only from its author";
  return flaw ? "it is not authentic" : "the receiver found it wrong";
}

function timeOf({ isGuessed, isUnreported, took, arrival, t }) {
  if (arrival === null) return "for ever: it is lost";
  if (isUnreported) return "unknown: this picture has no report of its arrival";
  return isGuessed || took === null ? "nobody has measured it" : duration(took ?? arrival - t);
}

function explainReplica(run, node, now) {
  const fault = faultOf(run, node, now);
  const log = run.logOf(node, now).map(({ number, label }) => `${number}: ${label}`);
  const none = run.header.source === "live" ? "nothing in this picture" : "nothing yet";
  const facts = [
    ["role", roleOf(run, node, now)],
    ["executed last", isKnown(run, node, now) ? log.join(", ") || none : "nobody knows"],
    ...(fault ? [["fault", `it ${fault}`]] : []),
  ];
  const why =
    (run.deedAt(node, "unobserved", now) ? describeUnobserved(node) : waitOf(run, node, now)) ??
    "One of the copies. Honest ones execute the same requests in the same order, unless more than f lie.";
  return { title: `Replica ${node}`, why, rule: "EXEC-1", facts };
}

function explainClients(run) {
  const why = "A client wants something executed. It believes no single replica, only enough equal replies.";
  return { title: "Clients", why, rule: "TENT-4", facts: [["requests in this run", run.asked.size]] };
}

function explainBallot(run, ballot, now) {
  const { kind, by, number, view, needed } = ballot;
  const { votes, ignored, count, lacksProposal, isDone } = ballot.at(now);
  const [why, rule] = {
    prepare: [
      `Prepared takes ${needed} votes for the proposal that it holds for number ${number}: the primary's PRE-PREPARE, and PREPAREs of backups.`,
      "PREP-1",
    ],
    commit: [
      `To commit number ${number}, it has to be prepared itself, and needs ${needed} COMMITs for that same proposal.`,
      "COM-1",
    ],
    reply: [`It needs ${needed} equal replies. ${whyEnough(run, ballot, now)}`, "TENT-4"],
    checkpoint: [`Checkpoint ${number} is stable when ${needed} replicas report the same state.`, "CP-1"],
    "view-change": [`It is the primary of view ${view}, and needs ${needed} VIEW-CHANGEs to begin.`, "NV-3"],
  }[kind];
  const said = ({ digest, story }) => {
    if (kind === "prepare" || kind === "commit") return quoted(run, digest);
    return kind === "view-change" ? `wants view ${view}` : story ? "something else" : "the same";
  };
  const tooFew = ballot.isPartial ? "Not all replies are observed" : "Too few replies";
  const enough = kind === "reply" ? ["Enough replies", tooFew] : ["A quorum", "No quorum"];
  const facts = votes.map((vote) => [vote.from === by ? "itself" : `replica ${vote.from}`, said(vote)]);
  for (const { from } of ignored) facts.push([`replica ${from}`, "ignored: it came after this view was left"]);
  if (lacksProposal) facts.push(["the proposal", "did not come: the PREPAREs of f + 1 backups stand for it (PP-7)"]);
  if (isDone && ballot.step.isFalse) facts.push(["result", "false: no honest replica gave it"]);
  return { title: `${enough[count >= needed ? 0 : 1]} at ${nameOf(run, by)}`, why, rule, facts };
}
