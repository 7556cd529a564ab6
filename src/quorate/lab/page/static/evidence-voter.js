// Signs of any lying replica: its votes, its checkpoints, its replies, and how much it sends.

import { proposedIn } from "./rounds.js";
import { duration, nameOf, quoted, replicas } from "./words.js";

const VOTES = ["PREPARE", "COMMIT"];
const OLD = 10000; // microseconds
const MANY = 8;

const own = ({ mine }, ...kinds) => mine.filter(({ m, as }) => kinds.includes(m) && as === undefined);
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

export function silence({ run, who, since, sent, alibi }) {
  const round = run.rounds.find(
    (each) => each.times.propose >= since && each.times.reply !== undefined && alibi.couldVote(each),
  );
  if (!round || sent.some(({ t }) => t > since && t <= round.end)) return null;
  const hasVoted = ({ m, n, as, from }) => VOTES.includes(m) && n === round.number && (as ?? from) === who;
  if (run.messages.some(hasVoted)) return null; // in an earlier view, or by a liar that has its key
  return {
    t: round.end,
    text: `It sent nothing for number ${round.number}. The others were a quorum without it: ${run.quorum} of ${run.n}.`,
  };
}

// It keeps silent while too few others vote, on a proposal or for a view.
export function missingVote({ run, who, since, sent, alibi }) {
  if (sent.some(({ t }) => t > since)) return null;
  // `due` is when the rules would have made it vote. A poll without that was none in which it had a say.
  const polls = [
    ...run.rounds.flatMap((round) => {
      const { view, number, end: t } = round;
      const proposed = alibi.couldVote(round) ? round.times.propose : undefined;
      const prepared = alibi.step("prepared", { view, sequence_number: number })?.t;
      return [
        { t, view, number, what: `vote for number ${number}`, kinds: ["PRE-PREPARE", "PREPARE"], due: proposed },
        { t, view, number, what: `COMMIT for number ${number}`, kinds: ["COMMIT"], due: prepared },
      ];
    }),
    ...[...run.viewChanges.values()].map(({ view, t }) => ({
      t: t + OLD,
      view,
      what: `VIEW-CHANGE for view ${view}`,
      kinds: ["VIEW-CHANGE"],
      due: alibi.step("view-change", { view })?.t,
    })),
  ].filter(({ due }) => due !== undefined);
  for (const poll of polls.sort((a, b) => a.t - b.t)) {
    const { view, number, what, kinds, due } = poll,
      t = Math.max(poll.t, due);
    if (t < since || t + OLD > run.end || alibi.covers(due, t) || run.faultyAt(t).length <= run.f) continue;
    const votes = run.messages.filter(({ m, v, n }) => kinds.includes(m) && v === view && n === number);
    const voters = new Set(votes.map(({ as, from }) => as ?? from));
    if (voters.size && voters.size < run.quorum && !voters.has(who))
      return { t, text: `It sent no ${what}. Only ${replicas(voters)} did, and a quorum takes ${run.quorum}.` };
  }
  return null;
}

export function falseDecision({ run, mine }) {
  for (const { arrival, to, decided = [] } of mine) {
    const [number] = decided.find(([n, digest]) => run.decided.has(n) && run.decided.get(n).digest !== digest) ?? [];
    if (number !== undefined)
      return {
        t: arrival,
        text: `It told replica ${to} that something else was committed at number ${number}. That is believed only from f + 1 = ${run.weak} replicas.`,
      };
  }
  return null;
}

// The vote of another replica, long after that one sent it.
export function replayed({ run, mine }) {
  for (const message of mine) {
    const { m, t, arrival, as, to, n, d } = message;
    if (as === undefined || as === to || !VOTES.includes(m)) continue;
    const original = run.messages.find((other) => other.from === as && isAbout(other, message) && other.d === d);
    if (t > original?.t + OLD)
      return {
        t: arrival,
        hasDuration: true,
        text: `It sent replica ${to} the ${m} of replica ${as} for number ${n} again, ${duration(t - original.t)} late. A sender counts once for each view and number.`,
      };
  }
  return null;
}

export function forgets({ run, who, since, alibi }) {
  const done = run.steps.filter(({ e, by }) => (e === "executed" || e === "state-fetched") && by === who);
  const place = done.findIndex(
    ({ t, sequence_number: number }, at) =>
      t > since && number <= done[at - 1]?.sequence_number && !alibi.covers(done[at - 1].t, t),
  );
  if (place < 0) return null;
  return {
    t: done[place].t,
    text: `It had executed number ${done[place - 1].sequence_number}, and then had to get number ${done[place].sequence_number} from the others again. They remember its votes, and count no second one.`,
  };
}

// ---------------------------------------------------------------------------------------------------- checkpoints

// For each checkpoint that became stable while it lied: the honest replicas' step, and what the liar said. The step
// does not show that a quorum had this digest: votes for later numbers count too (CP-5).
function checkpointsOf(suspect) {
  const { run, since, sent } = suspect;
  const said = sent.filter(({ m, as }) => m === "CHECKPOINT" && as === undefined); // also those that a cut link lost
  return [...run.checkpoints.values()]
    .filter(({ t }) => t > since + 3000)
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
  for (const { t, by, number, digest, said } of checkpointsOf(suspect)) {
    const wrong = said.find(({ d, arrival }) => d !== digest && arrival !== null);
    if (wrong)
      return {
        t: Math.max(t, wrong.arrival),
        text: `Its CHECKPOINT for number ${number} has ${wrong.d === "null" ? "an empty digest" : `digest ${wrong.d}`}. The stable one at replica ${by} has ${digest}.`,
      };
  }
  return null;
}

// When it had the state of a number while it lied, and could have told of it until then. Null: it had no such occasion.
function owedAt({ since, alibi }, number, until) {
  const executed = alibi.step("executed", { sequence_number: number })?.t;
  const t = Math.max(executed, until);
  return executed >= since && !alibi.covers(Math.min(executed, until), t) ? t : null;
}

export function unevenState(suspect) {
  const { run, who } = suspect;
  for (const { t, by, number, digest, said } of checkpointsOf(suspect)) {
    const told = said.filter(({ d }) => d === digest).map(({ to }) => to);
    const rest = [...Array(run.n).keys()].filter((replica) => replica !== who && !told.includes(replica));
    const owed = owedAt(suspect, number, t);
    if (told.length && rest.length && owed !== null)
      return {
        t: owed,
        text: `It sent its true CHECKPOINT for number ${number} to ${replicas(told)}, but not to ${replicas(rest)}. That became stable at replica ${by} all the same.`,
      };
  }
  return null;
}

export function noState(suspect) {
  for (const { t, number, said } of checkpointsOf(suspect)) {
    const owed = owedAt(suspect, number, t);
    if (!said.length && owed !== null)
      return { t: owed, text: `It sent no CHECKPOINT for number ${number}. That became stable without it.` };
  }
  return null;
}

// -------------------------------------------------------------------------------------------------------- replies

// The results that clients accepted while it lied, its vote in each, and their sequence numbers.
function acceptedOf({ run, who, since }) {
  const ballots = run.rounds
    .filter(({ times }) => times.propose >= since)
    .flatMap(({ ballots: all, number }) => all.map((ballot) => [ballot, number]));
  return ballots
    .filter(([{ kind, step }]) => kind === "reply" && step)
    .map(([ballot, number]) => [ballot, ballot.votes.find(({ from }) => from === who), number]);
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
  for (const [ballot, , number] of acceptedOf(suspect)) {
    const t = owedAt(suspect, number, ballot.step.t);
    if (t !== null && !hasReplied(ballot))
      return {
        t,
        text: `It did not reply to ${run.names.get(ballot.request)}. The ${ballot.needed} equal replies of others were enough for ${nameOf(run, ballot.by)}.`,
      };
  }
  return null;
}

export function staleRead(suspect) {
  const { run } = suspect;
  const enough = Math.max(1, Math.min(run.quorum, run.n - run.liars.size)); // beyond f liars, no quorum is honest
  for (const { t, nonce, d, to, arrival } of own(suspect, "READ-REPLY")) {
    if (suspect.alibi.covers(t)) continue;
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
      t: large.arrival,
      text: `It sent replica ${large.to} ${Math.round(large.size / 1000).toLocaleString("en")} kB in one message. The others keep only what they need.`,
    }
  );
}

// It sends a kind of message far more often than any honest replica.
function tooOften({ run, since, mine, alibi }, kind) {
  const sent = mine.filter(({ m, t }) => m === kind && !alibi.covers(t)); // whoever catches up has much to ask
  const usual = run.messages.filter(({ m, t, isHonest }) => m === kind && isHonest && t >= since);
  const place = sent.findIndex(({ t }, at) => at >= MANY * run.n && at > usual.filter((other) => other.t <= t).length);
  return place < 0 ? null : { t: sent[place].t, count: place + 1 };
}

export function manyStatuses(suspect) {
  const found = tooOften(suspect, "STATUS");
  return (
    found && {
      t: found.t,
      text: `Once it lied, it sent ${found.count} STATUS messages before all honest replicas together had sent as many. They answer only up to an allowance.`,
    }
  );
}

export function manyRecoveries(suspect) {
  const found = tooOften(suspect, "NEW-KEY");
  return (
    found && {
      t: found.t,
      text: `It has sent at least ${found.count} NEW-KEY messages, as a replica does once when it recovers. Recoveries have to be far apart.`,
    }
  );
}
