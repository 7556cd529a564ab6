// Signs of any lying replica: its votes, its checkpoints, its replies, and how much it sends.

import { proposedIn } from "./rounds.js";
import { duration, nameOf, quoted, replicas } from "./words.js";

const VOTES = ["PREPARE", "COMMIT"];
const OLD = 10000; // microseconds
const MANY = 8;

const own = ({ mine }, ...kinds) =>
  mine.filter(({ m, as, arrival }) => kinds.includes(m) && as === undefined && arrival !== null);
const isUp = (run, who, t) =>
  !["kill", "cut", "pause", "recover", "unobserved"].some((what) => run.deedAt(who, what, t));
const isAbout = (a, b) => a.m === b.m && a.v === b.v && a.n === b.n;

// ---------------------------------------------------------------------------------------------------------- votes

// The figure shows the number that is under way, and a liar's vote may be for another.
function aside(run, { n, arrival }) {
  const shown = run.roundAt(arrival)?.number ?? n;
  return shown === n ? "" : `While number ${shown} was under way, it voted for number ${n}. `;
}

export function twoVotes(suspect) {
  const votes = own(suspect, ...VOTES);
  for (const vote of votes) {
    const first = votes.find((other) => isAbout(other, vote));
    if (first.d !== vote.d)
      return {
        t: vote.arrival,
        text: `${aside(suspect.run, vote)}For number ${vote.n} it sent a ${vote.m} for ${quoted(suspect.run, first.d)}, and one for ${quoted(suspect.run, vote.d)}. Each replica counts one vote of it.`,
      };
  }
  return null;
}

export function unproposedVote(suspect) {
  const { run } = suspect;
  const proposed = proposedIn(run);
  const vote = own(suspect, ...VOTES).find(
    ({ n, d }) => run.decided.has(n) && run.decided.get(n).digest !== d && !proposed.has(d),
  );
  return (
    vote && {
      t: vote.arrival,
      text: `${aside(run, vote)}Its ${vote.m} for number ${vote.n} names a digest that nobody proposed. It matches no honest vote.`,
    }
  );
}

export function hastyCommit(suspect) {
  const { run, who } = suspect;
  const heard = ({ v, n, t }) =>
    run.messages.some(
      (vote) => vote.m === "PREPARE" && vote.v === v && vote.n === n && vote.from !== who && vote.t < t,
    );
  const vote = own(suspect, "COMMIT").find((commit) => run.slots.has(`${commit.v}:${commit.n}`) && !heard(commit));
  return (
    vote && {
      t: vote.arrival,
      text: `It sent COMMIT for number ${vote.n} before anybody else had sent a PREPARE, so it cannot have been prepared. It still counts as one vote.`,
    }
  );
}

// Colluders share their keys.
export function lentKey({ run, who, since }) {
  const vote = run.messages.find(
    ({ m, t, as, from, isForged, isHonest }) =>
      VOTES.includes(m) && as === who && from !== who && t >= since && !isForged && !isHonest,
  );
  return (
    vote && {
      t: vote.t,
      text: `Replica ${vote.from} votes for number ${vote.n} with the key of replica ${who}. The others cannot tell who sent it.`,
    }
  );
}

export function borrowedKey({ mine, run }) {
  const vote = mine.find(
    ({ m, t, as, isForged }) => VOTES.includes(m) && as !== undefined && !isForged && !run.isHonest(as, t),
  );
  return (
    vote && {
      t: vote.t,
      text: `It votes for number ${vote.n} with the key of replica ${vote.as}. The others count that as a vote of replica ${vote.as}.`,
    }
  );
}

export function silence({ run, who, since, mine }) {
  const round = run.rounds.find(
    ({ times, end }) => times.propose >= since && times.reply !== undefined && isUp(run, who, end),
  );
  if (!round || mine.some(({ t }) => t > since && t <= round.end)) return null;
  const hasVoted = ({ m, n, as, from }) => VOTES.includes(m) && n === round.number && (as ?? from) === who;
  if (run.messages.some(hasVoted)) return null; // in an earlier view, or by a liar that has its key
  return {
    t: round.end,
    text: `It sent nothing for number ${round.number}. The others were a quorum without it: ${run.quorum} of ${run.n}.`,
  };
}

// It keeps silent while too few others vote, on a proposal or for a view.
export function missingVote({ run, who, since, mine }) {
  if (mine.some(({ t }) => t > since)) return null;
  const polls = [
    ...run.rounds.flatMap(({ view, number, isCarried, end }) => [
      { t: end, view, number, what: `vote for number ${number}`, kinds: ["PRE-PREPARE", "PREPARE"], isCarried },
      { t: end, view, number, what: `COMMIT for number ${number}`, kinds: ["COMMIT"] },
    ]),
    ...[...run.viewChanges.values()].map(({ view, t }) => ({
      t: t + OLD,
      view,
      what: `VIEW-CHANGE for view ${view}`,
      kinds: ["VIEW-CHANGE"],
    })),
  ];
  for (const { t, view, number, what, kinds, isCarried } of polls.sort((a, b) => a.t - b.t)) {
    if (isCarried || t < since || t + OLD > run.end || !isUp(run, who, t) || run.faultyAt(t).length <= run.f) continue;
    const votes = run.messages.filter(({ m, v, n }) => kinds.includes(m) && v === view && n === number);
    const voters = new Set(votes.map(({ as, from }) => as ?? from));
    if (voters.size && voters.size < run.quorum && !voters.has(who))
      return { t, text: `It sent no ${what}. Only ${replicas(voters)} did, and a quorum takes ${run.quorum}.` };
  }
  return null;
}

export function falseDecision({ run, mine }) {
  for (const { t, arrival, to, decided = [] } of mine) {
    const [number] = decided.find(([n, digest]) => run.decided.has(n) && run.decided.get(n).digest !== digest) ?? [];
    if (number !== undefined)
      return {
        t: arrival ?? t,
        text: `It told replica ${to} that something else was committed at number ${number}. That is believed only from f + 1 = ${run.weak} replicas.`,
      };
  }
  return null;
}

// The vote of another replica, long after that one sent it.
export function replayed({ run, mine }) {
  for (const message of mine) {
    const { m, t, arrival, as, to, n, d } = message;
    if (as === undefined || as === to || !VOTES.includes(m) || arrival === null) continue;
    const original = run.messages.find((other) => other.from === as && isAbout(other, message) && other.d === d);
    if (t > original?.t + OLD)
      return {
        t: arrival,
        text: `It sent replica ${to} the ${m} of replica ${as} for number ${n} again, ${duration(t - original.t)} late. A sender counts once for each view and number.`,
      };
  }
  return null;
}

export function forgets({ run, who, since }) {
  const done = run.steps.filter(({ e, by }) => (e === "executed" || e === "state-fetched") && by === who);
  const place = done.findIndex((step, at) => step.t > since && step.sequence_number <= done[at - 1]?.sequence_number);
  if (place < 0) return null;
  return {
    t: done[place].t,
    text: `It had executed number ${done[place - 1].sequence_number}, and then had to get number ${done[place].sequence_number} from the others again. They remember its votes, and count no second one.`,
  };
}

// ---------------------------------------------------------------------------------------------------- checkpoints

// For each checkpoint that became stable while it lied: the honest replicas' step, and what the liar said.
function checkpointsOf(suspect) {
  const { run, who, since, mine } = suspect;
  const said = mine.filter(({ m, as }) => m === "CHECKPOINT" && as === undefined); // also those that a cut link lost
  return [...run.checkpoints.values()]
    .filter(({ t }) => t > since + 3000 && isUp(run, who, t))
    .map(({ number }) =>
      run.steps.find(({ e, sequence_number, isHonest }) => e === "stable" && isHonest && sequence_number === number),
    )
    .filter(Boolean)
    .map(({ t, by, sequence_number: number, digest }) => ({
      t,
      by,
      number,
      digest,
      said: said.filter(({ n }) => n === number),
    }));
}

export function wrongState(suspect) {
  for (const { t, number, digest, said } of checkpointsOf(suspect)) {
    const wrong = said.find(({ d }) => d !== digest);
    if (wrong)
      return {
        t: Math.max(t, wrong.arrival ?? wrong.t),
        text: `Its CHECKPOINT for number ${number} has digest ${wrong.d}. A quorum reports ${digest}.`,
      };
  }
  return null;
}

export function unevenState(suspect) {
  const { run, who } = suspect;
  for (const { t, by, number, digest, said } of checkpointsOf(suspect)) {
    const told = said.filter(({ d }) => d === digest).map(({ to }) => to);
    const rest = [...Array(run.n).keys()].filter((replica) => replica !== who && !told.includes(replica));
    if (told.length && rest.length)
      return {
        t,
        text: `It sent its true CHECKPOINT for number ${number} to ${replicas(told)}, but not to ${replicas(rest)}. Replica ${by} had a quorum of equal ones.`,
      };
  }
  return null;
}

export function noState(suspect) {
  const found = checkpointsOf(suspect).find(({ said }) => !said.length);
  return (
    found && { t: found.t, text: `It sent no CHECKPOINT for number ${found.number}. That became stable without it.` }
  );
}

// -------------------------------------------------------------------------------------------------------- replies

// The results that clients accepted while it lied, and its vote in each.
function acceptedOf({ run, who, since }) {
  const ballots = run.rounds
    .filter(({ times, end }) => times.propose >= since && isUp(run, who, end))
    .flatMap((round) => round.ballots);
  return ballots
    .filter(({ kind, step }) => kind === "reply" && step)
    .map((ballot) => [ballot, ballot.votes.find(({ from }) => from === who)]);
}

export function wrongReply(suspect) {
  const { run } = suspect;
  const [ballot, vote] = acceptedOf(suspect).find(([{ step }, each]) => each && each.digest !== step.digest) ?? [];
  return (
    ballot && {
      t: Math.max(vote.t, ballot.step.t),
      text: `Its reply to ${run.names.get(ballot.request)} differs from the ${ballot.needed} equal ones that ${nameOf(run, ballot.by)} accepted.`,
    }
  );
}

export function noReply(suspect) {
  const { run, who } = suspect;
  const hasReplied = ({ request }) =>
    run.messages.some(({ m, from, r }) => m === "REPLY" && from === who && r[0] === request);
  const [ballot] = acceptedOf(suspect).find(([each]) => !hasReplied(each)) ?? [];
  return (
    ballot && {
      t: ballot.step.t,
      text: `It did not reply to ${run.names.get(ballot.request)}. The ${ballot.needed} equal replies of others were enough for ${nameOf(run, ballot.by)}.`,
    }
  );
}

export function staleRead(suspect) {
  const { run } = suspect;
  const enough = Math.max(1, Math.min(run.quorum, run.n - run.liars.size)); // beyond f liars, no quorum is honest
  for (const { nonce, d, to, arrival } of own(suspect, "READ-REPLY")) {
    const others = run.messages.filter((answer) => answer.nonce === nonce && answer.to === to && answer.isHonest);
    if (others.length >= enough && others.every((answer) => answer.d === others[0].d && answer.d !== d))
      return {
        t: Math.max(arrival, others.at(-1).t),
        text: `It answered a read of ${nameOf(run, to)} differently from ${replicas(others.map(({ from }) => from))}. A read needs ${run.quorum} equal answers.`,
      };
  }
  return null;
}

// --------------------------------------------------------------------------------------------------------- floods

export function hugeMessage({ mine }) {
  const large = mine.find(({ size }) => size);
  return (
    large && {
      t: large.arrival ?? large.t,
      text: `It sent replica ${large.to} ${Math.round(large.size / 1000).toLocaleString("en")} kB in one message. The others keep only what they need.`,
    }
  );
}

// It sends a kind of message far more often than any honest replica.
function tooOften({ run, since, mine }, kind) {
  const sent = mine.filter(({ m }) => m === kind);
  const usual = run.messages.filter(({ m, t, isHonest }) => m === kind && isHonest && t >= since);
  const place = sent.findIndex(({ t }, at) => at >= MANY * run.n && at > usual.filter((other) => other.t <= t).length);
  return place < 0 ? null : { t: sent[place].t, count: place + 1 };
}

export function manyStatuses(suspect) {
  const found = tooOften(suspect, "STATUS");
  return (
    found && {
      t: found.t,
      text: `It has sent ${found.count} STATUS messages, more than all honest replicas together. They answer only up to an allowance.`,
    }
  );
}

export function manyRecoveries(suspect) {
  const found = tooOften(suspect, "NEW-KEY");
  return (
    found && {
      t: found.t,
      text: `It has sent ${found.count} NEW-KEY messages, as a replica does once when it recovers. Recoveries have to be far apart.`,
    }
  );
}
