// A ballot: the votes of one kind that one node has received about one thing, and whether they were enough.

export class Ballot {
  // `kind` is prepare, commit, reply, checkpoint or view-change. `about` says which view, number or request it concerns.
  constructor(kind, by, needed, about) {
    Object.assign(this, { kind, by, needed, ...about });
    this.votes = [];
    this.ignored = []; // votes that came after the node had left their view
    this.step = null; // when the node itself found that it has enough, and for which digest
  }

  hear(vote) {
    const votes = vote.isIgnored ? this.ignored : this.votes;
    const later = votes.findIndex(({ t }) => t > vote.t);
    votes.splice(later < 0 ? votes.length : later, 0, vote);
  }

  // One vote of each sender, how many of them match, and whether there is a tick. A tick needs both: the node has taken
  // the step, and the votes that are shown bear it out.
  at(now) {
    const step = this.step?.t <= now ? this.step : null;
    const heard = this.votes.filter(({ t }) => t <= now);
    let votes = oneOfEach(heard);
    const digest = step?.digest ?? this.acceptedAt(now) ?? commonest(votes);
    const matching = (among) => among.filter((vote) => vote.digest === digest);
    // A node that dropped a sender's first vote, for example because it came too early, has counted a later one.
    if (step && matching(votes).length < this.needed) votes = oneOfEach([...matching(heard), ...heard]);
    // PP-7: the PREPAREs of f + 1 backups stand for a proposal that has not come.
    const lacksProposal = this.kind === "prepare" && Boolean(step) && !matching(votes).some((vote) => vote.isProposal);
    const count = matching(votes).length + Number(lacksProposal);
    const ignored = oneOfEach([...votes, ...this.ignored.filter(({ t }) => t <= now)]).slice(votes.length);
    return { votes, ignored, digest, count, lacksProposal, isDone: Boolean(step) && count >= this.needed };
  }

  // The proposal that the replica holds. Only votes for that one can take it further.
  acceptedAt(now) {
    return (this.prepare ?? this).votes.find((vote) => vote.isProposal && vote.t <= now)?.digest;
  }
}

function oneOfEach(votes) {
  return votes.filter((vote, place) => votes.findIndex(({ from }) => from === vote.from) === place);
}

export function commonest(votes) {
  const count = (digest) => new Set(votes.filter((vote) => vote.digest === digest).map(({ from }) => from)).size;
  return votes.map(({ digest }) => digest).sort((a, b) => count(b) - count(a))[0];
}
