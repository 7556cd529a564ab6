//! The replies to one request, and when they are believed: `client.votes`.

use crate::state::sha256;
use crate::wire::{Digest, Reply, Results};

/// Results up to this size count by themselves, and larger ones by their digest (`messages.digests`).
const WHOLE_BYTES_MAX: usize = 256;
/// So many replies of one replica are kept, whatever a liar sends.
const REPLIES_MAX: usize = 4;

/// Outcome and results of a reply, in which correct replicas agree.
#[derive(Clone, PartialEq, Eq)]
enum Said {
    Whole(Vec<u8>),
    Digest(Digest),
}

struct Vote {
    replica: u64,
    view: u64,
    is_tentative: bool,
    said: Said,
    has_results: bool,
    payload: Vec<u8>,
}

/// What enough replicas agree on.
pub enum Verdict<'a> {
    /// They do not agree yet.
    Open,
    /// They agree on the digest of results that nobody has sent.
    LacksResults,
    /// This reply has what they agree on.
    Certified(Reply<'a>),
}

/// The answers to one request. The latest of each replica counts.
#[derive(Default)]
pub struct Votes {
    /// In the order in which they came.
    votes: Vec<Vote>,
}

impl Votes {
    pub fn take(&mut self, reply: &Reply<'_>, payload: &[u8]) {
        let (said, has_results) = match &reply.results {
            Results::Digest(digest) => (Said::Digest(**digest), false),
            Results::Whole(results)
                if results.iter().flatten().map(|one| one.len()).sum::<usize>() > WHOLE_BYTES_MAX =>
            {
                (Said::Digest(sha256::digest(&[b"quorate reply\x92", reply.ballot])), true)
            }
            Results::Whole(_) => (Said::Whole(reply.ballot.to_vec()), true),
        };
        if self.votes.iter().filter(|vote| vote.replica == reply.replica).count() == REPLIES_MAX {
            let oldest = self.votes.iter().position(|vote| vote.replica == reply.replica);
            self.votes.remove(oldest.unwrap_or(0));
        }
        let Reply { view, replica, is_tentative, .. } = *reply;
        self.votes.push(Vote { replica, view, is_tentative, said, has_results, payload: payload.to_vec() });
    }

    /// The latest reply of each replica.
    fn latest(&self) -> impl Iterator<Item = &Vote> + Clone {
        let is_latest =
            |(place, vote): &(usize, &Vote)| self.votes[place + 1..].iter().all(|one| one.replica != vote.replica);
        self.votes.iter().enumerate().filter(is_latest).map(|(_, vote)| vote)
    }

    /// So many equal replies are believed: `needed`, or a `quorum` if some are tentative. Tentative ones count together only if
    /// they are of one view.
    pub fn verdict(&self, needed: usize, quorum: usize) -> Verdict<'_> {
        let agreed = self.latest().find(|vote| {
            let alike = self.latest().filter(|other| other.said == vote.said);
            let committed = alike.clone().filter(|other| !other.is_tentative).count();
            let prepared = alike.filter(|other| other.is_tentative && other.view == vote.view).count();
            committed >= needed || committed + prepared >= quorum
        });
        let Some(agreed) = agreed else { return Verdict::Open };
        let whole = self.votes.iter().find(|vote| vote.has_results && vote.said == agreed.said);
        whole.and_then(|vote| Reply::read(&vote.payload)).map_or(Verdict::LacksResults, Verdict::Certified)
    }

    pub fn are_alike(&self) -> bool {
        self.votes.windows(2).all(|pair| pair[0].said == pair[1].said)
    }

    pub fn has_heard(&self, replica: u64) -> bool {
        self.votes.iter().any(|vote| vote.replica == replica)
    }

    /// The replicas that have answered. Of each: the view that it named last, and whether it has sent results, and not only their
    /// digest.
    pub fn voters(&self) -> Vec<(u64, u64, bool)> {
        self.latest().map(|vote| (vote.replica, vote.view, vote.has_results)).collect()
    }

    /// The payloads of all replies.
    pub fn take_all(&mut self) -> Vec<Vec<u8>> {
        self.votes.drain(..).map(|vote| vote.payload).collect()
    }
}
