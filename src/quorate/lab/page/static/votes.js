// Fills the ballots of a run: which vote reached whom and when, and which steps the replicas took.

import { Ballot, commonest } from "./ballot.js";
import { storyAmong } from "./stories.js";

const KINDS = { PREPARE: "prepare", COMMIT: "commit", CHECKPOINT: "checkpoint", "VIEW-CHANGE": "view-change" };
const STEPS = { prepared: "prepare", committed: "commit", stable: "checkpoint", "entered-view": "view-change" };

export function countVotes(run) {
  for (const message of run.messages) {
    const voter = message.as ?? message.from;
    for (const { kind, number, digest, isProposal } of votesIn(run, message, voter)) {
      const story = storyOf(run, kind, number, digest);
      if (kind === "checkpoint") message.story = story;
      const hear = (by, t, isIgnored = false) =>
        ballotOf(run, kind, by, message.v, number)?.hear({ t, from: voter, digest, story, isProposal, isIgnored });
      if (voter === message.from) hear(voter, message.t);
      const t = receivedAt(run, message);
      if (t !== null) hear(message.to, t, run.views.of(message.to, t - 1).view > message.v);
    }
  }
  for (const { e, by, t, view, sequence_number: number, digest = "" } of run.steps) {
    const ballot = e in STEPS && ballotOf(run, STEPS[e], by, view, number);
    if (ballot) ballot.step ??= { t, digest };
  }
  for (const round of run.rounds) countReplies(run, round);
}

// The primary votes by its proposal, in a PRE-PREPARE or a NEW-VIEW, and never by a PREPARE.
function votesIn(run, { m, v, n, d, chosen }, voter) {
  const isPrimary = voter === run.views.primaryOf(v);
  const proposal = (number, digest) => ({ kind: "prepare", number, digest, isProposal: true });
  if (voter >= run.n) return [];
  if (m === "PRE-PREPARE") return isPrimary ? [proposal(n, d)] : [];
  if (m === "NEW-VIEW") return isPrimary ? chosen.map(([number, digest]) => proposal(number, digest)) : [];
  if (!(m in KINDS) || (m === "PREPARE" && isPrimary)) return [];
  return [{ kind: KINDS[m], number: n, digest: d ?? "" }];
}

// When the receiver took a message in. Null: it was lost or forged, its receiver was dead, or nobody knows.
function receivedAt(run, { to, arrival, isForged, isUnreported }) {
  return arrival === null || isForged || isUnreported || to >= run.n ? null : run.readAt(to, arrival);
}

function ballotOf(run, kind, by, view, number) {
  const holder =
    kind === "checkpoint"
      ? run.checkpoints.get(number)
      : kind === "view-change"
        ? by === run.views.primaryOf(view) && run.viewChanges.get(view)
        : run.slots.get(`${view}:${number}`);
  if (!holder) return null;
  let ballot = holder.ballots.find((each) => each.kind === kind && each.by === by);
  if (!ballot) {
    const prepare = kind === "commit" ? ballotOf(run, "prepare", by, view, number) : null;
    ballot = new Ballot(kind, by, run.quorum, { view, number, prepare });
    holder.ballots.push(ballot);
  }
  return ballot;
}

function storyOf(run, kind, number, digest) {
  if (kind === "view-change") return 0;
  if (kind !== "checkpoint") return run.storyOf(number, digest);
  const checkpoint = run.checkpoints.get(number);
  return checkpoint ? storyAmong((checkpoint.digests ??= [checkpoint.digest]), digest) : 1;
}

// A client needs a quorum of replies if they are tentative. Replies that differ from the honest ones are a rival story.
function countReplies(run, round) {
  for (const [request, replies] of round.replies) {
    const client = replies[0].to;
    const own = replies.filter(({ as, to }) => as === undefined && to === client);
    const honest = own.filter((reply) => reply.isHonest);
    const digest = commonest((honest.length ? honest : own).map(({ from, d }) => ({ from, digest: d })));
    const isTentative = own.some((reply) => reply.tentative && reply.isHonest);
    const ballot = new Ballot("reply", client, isTentative ? run.quorum : run.answers, { request, isTentative });
    const digests = [digest];
    for (const reply of replies) reply.story = storyAmong(digests, reply.d);
    for (const { arrival, from, d, story } of own)
      if (arrival !== null) ballot.hear({ t: arrival, from, digest: d, story });
    ballot.step = acceptance(run, ballot);
    ballot.isPartial = run.unobservedAt(replies[0].t).length > 0; // only its sender reports a reply
    if (run.isHonest(client, replies[0].t)) round.ballots.push(ballot);
  }
}

// A simulated client says when it accepts a result. A live one is taken to do so as soon as it may.
function acceptance(run, ballot) {
  if (run.header.source === "sim") return run.accepted.find(({ request }) => request === ballot.request) ?? null;
  const t = ballot.votes.map((vote) => vote.t).find((time) => ballot.at(time).count >= ballot.needed);
  return t === undefined ? null : { t, digest: ballot.at(t).digest };
}
