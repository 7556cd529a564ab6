// The tour. Each stop adds one idea, in one step or several. A step plays a part of a scene, which tour.py makes, and takes
// the names and numbers in its text from that run. Its terms are the paper's words, explained where they first appear.

import { verdictOf } from "./captions.js";
import { capital, listed, quoted, replicas, versionsOf } from "./words.js";

const MOMENT = 50; // in microseconds of the run
const UP_TO_PREPARE = ["REQUEST", "PRE-PREPARE", "PREPARE"];
const UP_TO_COMMIT = [...UP_TO_PREPARE, "COMMIT"];

// The round that a scene is about: the first one after a fault has begun, or else the second.
const roundOf = (run) =>
  run.deeds.length ? run.rounds.find(({ times }) => times.request >= run.deeds[0].t) : run.rounds[1];
const carriedOf = (run) => run.rounds.find(({ isCarried }) => isCarried);
const proposalOf = (run, round = roundOf(run)) => quoted(run, round.proposals[0].digest);
const honest = (run, { ballots }, kind) =>
  ballots.filter((ballot) => ballot.kind === kind && !run.liars.has(ballot.by));
const done = (run, kind, round = roundOf(run)) => honest(run, round, kind).filter(({ step }) => step);
const byOf = (ballots) => replicas(ballots.map(({ by }) => by));

// When the first votes of all replicas have arrived, and have had their effect.
function endOf(run, kind, round = roundOf(run)) {
  const soon = (t) => t < (round.times?.[kind] ?? round.t) + 3000;
  const times = honest(run, round, kind).flatMap(({ votes, step }) => [...votes.map(({ t }) => t), step?.t ?? 0]);
  return Math.max(...times.filter(soon)) + MOMENT;
}

const between = (phase, kind) => (run) => [roundOf(run).times[phase], endOf(run, kind)];
const since = (phase) => (run) => roundOf(run).times[phase];
const untilSplit = (run) => [roundOf(run).times.propose, Math.max(endOf(run, "commit"), run.split.t + MOMENT)];

// The votes for each of the two proposals, as the honest replicas that hold them have counted them.
function camps(run) {
  const { number, proposals } = roundOf(run);
  const digests = [...new Set(proposals.map(({ digest }) => digest))].sort(
    (a, b) => run.storyOf(number, a) - run.storyOf(number, b),
  );
  return digests.map((digest) => {
    const holder = honest(run, roundOf(run), "prepare").find((ballot) => ballot.acceptedAt(run.end) === digest);
    const members = holder
      .at(endOf(run, "prepare"))
      .votes.filter((vote) => vote.digest === digest)
      .map(({ from }) => from);
    const name = `${members.length >= run.quorum ? "quorum" : "no quorum"} for ${quoted(run, digest)}`;
    return { name, members: members.sort(), story: run.storyOf(number, digest) };
  });
}

const LEAVING = [
  "“Wants view 1”",
  "is a backup that suspects the primary: of lying, as here, or of being dead or slow. It stops voting, and asks for a view change (stop 7).",
];
const EARLY = [
  "Curved lines",
  "are further votes sent at the same moment: the liar sends COMMIT along with its proposal.",
];
const setOf = ({ members }) => `{${members.join(", ")}}`;

export const STOPS = [
  {
    title: "Why f + 1 replies?",
    steps: [
      {
        scene: "wrong reply",
        kinds: ["REPLY"],
        part: between("reply", "reply"),
        text: (run) =>
          `Four replicas answer you, and one of them lies: here ${replicas(run.liars)}, but a client cannot know that. So you wait for f + 1 = ${run.weak} equal replies: at least one of them is honest.`,
        terms: [
          [
            "PBFT",
            "is Practical Byzantine Fault Tolerance, by Castro and Liskov (1999). A Byzantine fault is any fault, even lying.",
          ],
          [
            "Replicas",
            "are computers that each keep a copy of one service. Lines are messages, and time runs to the right.",
          ],
          [
            "f",
            "is how many replicas may be faulty, here 1. Each numbered dot is one replica's reply. Orange is the wrong one.",
          ],
          [
            "A4",
            "is request 4 of client A. Its sequence number is its place in the order. A view is a period in which one replica leads.",
          ],
        ],
      },
    ],
  },
  {
    title: "Pre-prepare: a request gets a number",
    steps: [
      {
        scene: "honest",
        kinds: ["REQUEST", "PRE-PREPARE"],
        part: (run) => [roundOf(run).times.request, roundOf(run).times.prepare - MOMENT],
        text: (run) =>
          `To give equal replies, replicas must execute requests in the same order. So the primary proposes one: it gives your request ${proposalOf(run)} sequence number ${roundOf(run).number}.`,
        terms: [
          ["The primary ★", "is the replica that proposes the order. The others are the backups."],
          ["A view", "is a period with one primary. In view 0 that is replica 0."],
          ["A sequence number", "is a place in the order. “3: A2” puts the second request of client A in place 3."],
        ],
      },
    ],
  },
  {
    title: "Prepare: one request for each number",
    steps: [
      {
        scene: "honest",
        kinds: UP_TO_PREPARE,
        part: between("request", "prepare"),
        from: since("propose"),
        text: (run) =>
          `The primary may lie, so each backup tells all others which proposal it got. Prepare establishes that in this view no request but ${proposalOf(run)} can get number ${roundOf(run).number}.`,
        terms: [
          [
            "A quorum",
            "is 2f + 1 of 3f + 1 replicas, here 3 of 4. Honest replicas vote once, so only one proposal can get a quorum.",
          ],
          [
            "Prepared",
            "is a replica with a quorum of matching votes: the primary's PRE-PREPARE and 2f PREPAREs. Each dot is one replica's vote.",
          ],
        ],
      },
    ],
  },
  {
    title: "Commit: the number outlasts the view",
    steps: [
      {
        scene: "honest",
        part: between("propose", "reply"),
        from: since("commit"),
        text: (run) =>
          `Prepared holds only within one view. Commit adds that ${proposalOf(run)} keeps number ${roundOf(run).number} in every later view, whoever is the primary. Only then do replicas execute it and reply.`,
        terms: [
          [
            "COMMIT",
            "says “I am prepared”. A replica that is prepared may be the only one, and a new primary may never hear of it.",
          ],
          [
            "Committed",
            "is a prepared replica with 2f + 1 COMMITs. So f + 1 honest replicas are prepared, and any quorum that a new primary asks includes one.",
          ],
        ],
      },
    ],
  },
  {
    title: "The primary tells two stories",
    steps: [
      {
        scene: "two stories",
        kinds: UP_TO_PREPARE,
        part: between("propose", "prepare"),
        text: (run) =>
          `For sequence number ${roundOf(run).number}, the primary tells ${versionsOf(run, roundOf(run).proposals)}. The PREPAREs bring it out. Only ${quoted(run, done(run, "prepare")[0].step.digest)} gets a quorum.`,
        terms: [
          [
            "To equivocate",
            "is to tell different replicas different things. Blue and orange are the two proposals: the requests of clients A and B, in two orders.",
          ],
        ],
      },
      {
        scene: "two stories",
        kinds: UP_TO_COMMIT,
        part: between("propose", "commit"),
        from: since("commit"),
        text: (run) => {
          const left = honest(run, roundOf(run), "prepare").filter(({ step }) => !step);
          return `${capital(byOf(done(run, "commit")))} commit ${quoted(run, done(run, "commit")[0].step.digest)}. ${capital(byOf(left))} holds the other proposal, so it is not prepared and cannot commit. It falls behind, but executes nothing wrong.`;
        },
        terms: [
          [
            "Safety",
            "means that honest replicas never execute different requests under one number. One that falls behind catches up from the others.",
          ],
          LEAVING,
        ],
      },
    ],
  },
  {
    title: "Why 3f + 1 replicas?",
    steps: [
      {
        sets: [4, 1],
        text: () =>
          "Any two quorums must share an honest replica. That takes n ≥ 3f + 1 replicas: four for one liar. Change n and f, and watch the overlap.",
      },
      {
        sets: [3, 1],
        text: () =>
          "Three replicas are too few for one liar: two quorums may share nobody but the liar. The next steps show real runs of this.",
      },
      {
        scene: "three stall",
        isBad: true,
        kinds: UP_TO_COMMIT,
        part: between("request", "prepare"),
        text: (run) =>
          `Three replicas that wait for all ${run.quorum} votes stall. ${capital(replicas(run.liars))} merely keeps silent, so nobody gets more than 2 votes, and ${proposalOf(run)} is never executed.`,
        terms: [
          [
            "Liveness",
            "means that requests get executed. A silent liar looks like a slow replica, so a quorum can be no larger than n − f: 2 of 3.",
          ],
        ],
      },
      {
        scene: "three split",
        isBad: true,
        kinds: UP_TO_COMMIT,
        part: untilSplit,
        quorums: camps,
        text: (run) =>
          `Three replicas that settle for ${run.quorum} votes split. The lying primary votes for both of its proposals. ${verdictOf(run).text}`,
        terms: [
          [
            "Three are too few:",
            "with a quorum of 3 one liar stalls them, and with a quorum of 2 it splits them, since the two quorums share only the liar.",
          ],
          EARLY,
        ],
      },
      {
        scene: "four hold",
        kinds: UP_TO_COMMIT,
        part: between("propose", "commit"),
        quorums: camps,
        text: (run) =>
          `Four replicas hold against the same liar. A quorum is now ${run.quorum}, so only ${quoted(run, done(run, "commit")[0].step.digest)} gets one. The other proposal has ${camps(run)[1].members.length} votes, and nobody executes it.`,
        terms: [
          [
            "Four are enough:",
            "a second quorum would need an honest replica of the first one, and that does not vote twice.",
          ],
          ["Pale dots", "are votes that came after replica 3 had left view 0. It ignores them."],
        ],
      },
      {
        scene: "four split",
        isBad: true,
        kinds: UP_TO_COMMIT,
        part: untilSplit,
        quorums: camps,
        text: (run) =>
          `Four replicas split with two liars: the quorums ${listed(camps(run).map(setOf))} share only liars. ${verdictOf(run).text}`,
        terms: [
          [
            "Two liars",
            "need 3f + 1 = 7 replicas. These two share their keys, the secrets that prove who sent a message. So replica 0 sends the votes of replica 3 too.",
          ],
          EARLY,
        ],
      },
    ],
  },
  {
    title: "View change: primaries take turns",
    steps: [
      {
        scene: "view change",
        kinds: UP_TO_COMMIT,
        part: (run) => [roundOf(run).times.propose, run.deeds.find(({ what }) => what === "kill").t + 10 * MOMENT],
        text: (run) =>
          `${proposalOf(run)} is prepared at sequence number ${roundOf(run).number}. Then the network loses the COMMITs (×), and the primary dies. Nobody has executed the request. Who goes on?`,
        terms: [
          ["A timer", "runs at each backup while a request waits. When it expires, the backup suspects the primary."],
        ],
      },
      {
        scene: "view change",
        kinds: ["VIEW-CHANGE", "NEW-VIEW"],
        hasTurns: true,
        part: (run) => [run.viewChanges.get(1).t, carriedOf(run).times.prepare - MOMENT],
        text: (run) =>
          `The backups time out, and send VIEW-CHANGE. Nobody is elected: view 1 is the turn of replica ${run.views.primaryOf(1)}. It collects 2f + 1 = ${run.quorum} VIEW-CHANGEs, and sends NEW-VIEW.`,
        terms: [
          [
            "The primary of view v",
            "is replica v mod n, of n replicas. If it fails too, the next view has the next replica.",
          ],
          [
            "VIEW-CHANGE",
            "lists what its sender has prepared. NEW-VIEW holds 2f + 1 of them, so each backup can check it.",
          ],
        ],
      },
      {
        scene: "view change",
        kinds: ["NEW-VIEW", "PREPARE", "COMMIT", "REPLY"],
        part: (run) => [carriedOf(run).times.propose, endOf(run, "reply", carriedOf(run))],
        text: (run) =>
          `All VIEW-CHANGEs report ${proposalOf(run, carriedOf(run))} as prepared at number ${carriedOf(run).number}. So it keeps its number: NEW-VIEW has to propose it there again. It is prepared, committed and executed in view 1.`,
        terms: [
          [
            "Nothing committed is lost:",
            "if a request has committed anywhere, a quorum said that it had prepared it. Another quorum sends VIEW-CHANGE. The two share an honest replica, so the request is always reported. One that was only prepared may be missed, and lose its number.",
          ],
        ],
      },
    ],
  },
  {
    title: "Checkpoint: compare and forget",
    steps: [
      {
        scene: "honest",
        kinds: ["CHECKPOINT"],
        part: (run) => [
          run.checkpoints.get(run.header.K).t,
          endOf(run, "checkpoint", run.checkpoints.get(run.header.K)),
        ],
        text: (run) =>
          `Replicas keep old messages for view changes, but not for ever. Every ${run.header.K} sequence numbers they compare digests of their state. With a quorum of equal ones, they discard the older messages.`,
        terms: [
          ["A digest", "is a short fingerprint, a hash. Equal digests mean equal states."],
          [
            "A checkpoint",
            "is the state after such a number. It is stable once 2f + 1 replicas report the same digest.",
          ],
        ],
      },
    ],
  },
  {
    title: "The Byzantine generals",
    steps: [
      {
        text: () =>
          "The bound of 3f + 1 is older than PBFT. Can loyal generals agree although traitors are among them? That was the question in 1982. Click on a general to change his side.",
      },
    ],
  },
];
