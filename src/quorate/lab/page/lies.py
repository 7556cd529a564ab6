"""Descriptions of the Byzantine strategies for the lab page: what each does, why it fails, and how it shows.

The page prints each `does` text after the Byzantine node's name. The exact description is in
docs/internals/adversary.md.
"""

from __future__ import annotations

from typing import Final, NamedTuple

import msgspec

from quorate.lab.page.occasions import NEED_RECOVERIES, occasion_of


class Lie(NamedTuple):
    """The description of one Byzantine strategy."""

    does: str
    """The attack's description."""
    known: str
    """How the attack is detected, or why it is harmless, with at most f Byzantine replicas."""
    signs: str
    """Space-separated names of the attack's detectors in `static/evidence-*.js`, the most conclusive first."""
    as_backup: str = ""
    """What a primary's lie makes a backup do, if anything."""


LEADS: Final[dict[str, Lie]] = {
    "equivocate": Lie(
        "tells some replicas one thing and the others another.",
        "Backups tell each other what they were proposed. At most one proposal gets a quorum.",
        "twoProposals",
    ),
    "silent-primary": Lie(
        "stops proposing.",
        "The backups' timers expire, and a view change gives the next replica its turn.",
        "ignoredRequest",
    ),
    "starve-client": Lie(
        "never serves one of the clients.",
        "That client asks all replicas. They see that it waits, and change the view.",
        "ignoredRequest",
    ),
    "forge-requests": Lie(
        "orders things that no client has asked for.",
        "Each request is authenticated by its client, and the backups check that.",
        "inventedRequest",
    ),
    "duplicate-requests": Lie(
        "orders the same request twice.",
        "Each replica remembers what it did last for each client. It does nothing twice.",
        "sameRequestTwice",
    ),
    "wrong-time": Lie(
        "puts a wrong time into its proposals.",
        "The backups compare it with their own clocks. They do not vote for a time that lies ahead, and change the "
        "view if it stays far ahead or behind.",
        "wrongTime",
    ),
    "slow-primary": Lie(
        "holds back each of its proposals for a while.",
        "The backups know how fast they can agree. If the primary is much slower, they change the view.",
        "slowProposal",
    ),
    "wrong-numbers": Lie(
        "gives out sequence numbers that are not next, or not its own to give.",
        "Each replica knows which numbers may come, and refuses all others.",
        "wrongView refusedNumber",
    ),
    "bad-batches": Lie(
        "sends proposals that are torn, empty or far too large.",
        "Nobody votes for what cannot be read.",
        "refusedProposal",
    ),
    "omit-f-backups": Lie(
        "never talks to f of the others.",
        "Whoever is left out asks the rest, and catches up.",
        "leavesOut",
        "never talks to f of the others.",
    ),
    "collude": Lie(
        "tells two stories, votes for both, and plots with all other liars.",
        "Two quorums share an honest replica, so at most one story gets a quorum.",
        "twoProposals twoVotes lentKey borrowedKey",
        "plots with all other liars, and lets a plotting primary vote in its name.",
    ),
    "twins": Lie(
        "runs twice, and each copy talks to another part of the group.",
        "Both copies have one name, and a name has one vote.",
        "twoProposals twoVotes twoViews",
        "runs twice, and each copy votes in another part of the group.",
    ),
    "withhold-nulls": Lie(
        "does nothing while no client asks, even if a replica that recovers needs it.",
        "That only delays the recovery. If nothing comes at all, the backups change the view.",
        "lateNull",
    ),
}
FOLLOWS: Final[dict[str, Lie]] = {
    "mute": Lie(
        "hears everything and says nothing.",
        "The others are a quorum without it. If it is the primary, they replace it.",
        "missingVote ignoredRequest silence",
    ),
    "wrong-replies": Lie(
        "gives clients wrong answers.",
        "A client believes only what several replicas say alike. One liar is not enough.",
        "wrongReply",
    ),
    "double-vote": Lie(
        "votes at once for all that it hears of: too early, and for rival proposals if there are any.",
        "A replica has one vote, however early. A second one for something else is refused.",
        "twoVotes hastyCommit",
    ),
    "phantom-vote": Lie(
        "votes for things that nobody has proposed.",
        "Its vote stands alone. It takes a quorum to decide.",
        "unproposedVote refusedVote",
    ),
    "lying-decided": Lie(
        "claims that things were decided that were not.",
        "Nobody believes one replica alone. It takes f + 1 that say the same.",
        "falseDecision",
    ),
    "steal-sessions": Lie(
        "votes in the names of others, with keys that were stolen from them.",
        "A replica that recovers gets new keys, and nobody believes the old ones.",
        "stolenKey",
    ),
    "lying-checkpoint": Lie(
        "claims to have a state that nobody has.",
        "The others compare their states. Its own stands alone.",
        "wrongState",
    ),
    "two-faced-checkpoints": Lie(
        "tells one replica of another state than the rest.",
        "What the honest replicas say about their states is enough.",
        "unevenState",
    ),
    "withhold-checkpoints": Lie(
        "never says what state it has.", "The others are enough to know which state is right.", "noState"
    ),
    "withhold-replies": Lie(
        "works with the others, but gives clients no answers, or broken ones.",
        "The other answers are enough.",
        "noReply wrongReply",
    ),
    "stale-answers": Lie(
        "answers questions with old news.",
        "A client compares the answers of several replicas, and how new they are.",
        "staleRead",
    ),
    "wrong-bodies": Lie(
        "gives garbage to whoever has missed something and asks.",
        "Whatever is fetched has to match a fingerprint that is known already.",
        "refusedDelivery",
    ),
    "amnesia": Lie(
        "forgets again and again what it has said.", "Whatever it says next, it has only one vote.", "forgets"
    ),
    "view-change-flood": Lie(
        "asks for a view change all the time.", "One replica alone cannot depose a primary.", "lonelyViewChanges"
    ),
    "inflate-timeouts": Lie(
        "supports every view change, so that all wait longer and longer.",
        "Patience grows with each failure, and shrinks when work gets done.",
        "eagerViewChange slowProposal",
    ),
    "heavy-flood": Lie("floods the others with huge messages.", "What one replica may send is limited.", "hugeMessage"),
    "lying-status": Lie(
        "says all the time that it has everything, or that it has nothing.",
        "It gets answers now and then, and no more than its share.",
        "manyStatuses",
    ),
    "partial-macs": Lie(
        "authenticates its messages so that only some of the others can trust them.",
        "Whoever cannot trust them asks the rest.",
        "notAuthentic",
    ),
    "improvise": Lie(
        "makes up its lies as it goes: other versions for other replicas, extreme numbers, parts of old messages.",
        "Each message is checked, and nothing counts that only one replica says.",
        "refusedAnything unproposedVote twoVotes wrongState",
    ),
    "mutate": Lie(
        "changes one little thing in each of its messages.",
        "Each message is checked, field by field.",
        "refusedAnything twoProposals twoVotes wrongReply",
    ),
    "replay": Lie(
        "repeats old messages, its own and those of others.", "What is old is known, and changes nothing.", "replayed"
    ),
    "replay-signed": Lie(
        "repeats old signed messages, and signs false checkpoints for later use.",
        "What is old changes nothing, and signatures from before a recovery do not count.",
        "wrongState",
    ),
    "own-requests": Lie(
        "makes requests as if it were a client.",
        "A replica's key is no client's key.",
        "refusedOwnRequest inventedRequest",
    ),
    "recover-often": Lie(
        "says again and again that it has to recover.",
        "It may do so now and then. More often it is ignored.",
        "manyRecoveries",
    ),
    "forge-prepared": Lie(
        "invents a past in a view change, and hides the true one.",
        "What one replica claims alone is not chosen.",
        "falseClaim hiddenClaim",
    ),
    "forge-certificates": Lie(
        "shows false proofs in a view change.",
        "A proof consists of signatures, and the others check them.",
        "refusedViewChange falseClaim",
    ),
    "impossible-view-change": Lie(
        "says things in a view change that cannot be true.",
        "The others refuse what no honest replica could say.",
        "refusedViewChange",
    ),
}
TAKES_OVER: Final[dict[str, Lie]] = {
    "omit-prepared": Lie(
        "leaves prepared requests out of its new view.",
        "The backups work out from the same view changes what it has to propose, and refuse anything else.",
        "refusedNewView droppedRequest",
    ),
    "null-for-prepared": Lie(
        "replaces a prepared request by nothing.",
        "The backups work out from the same view changes what it has to propose, and refuse anything else.",
        "refusedNewView droppedRequest",
    ),
    "too-few-senders": Lie(
        "begins its view without a quorum.",
        "It has to show who asked for the view. The backups count them.",
        "refusedNewView",
    ),
    "duplicate-senders": Lie(
        "counts one vote several times.",
        "It has to show who asked for the view. The backups count each name once.",
        "refusedNewView",
    ),
    "stale-new-view": Lie(
        "shows spoilt votes for its view, or the oldest that it has, and drops what was prepared.",
        "The backups check each vote, and work out what follows from them.",
        "refusedNewView droppedRequest",
    ),
    "past-view-changes": Lie(
        "shows votes that other liars gave it long ago.",
        "A vote from before a recovery does not count any more.",
        "oldViewChange refusedNewView",
    ),
    "wrong-checkpoint": Lie(
        "begins its view at a wrong checkpoint.",
        "The others compute where it has to begin, and refuse it.",
        "refusedNewView wrongStart",
    ),
    "withhold-new-view": Lie(
        "tells only some of the backups, or none, that its view begins.",
        "Whoever hears nothing goes on to the next view.",
        "withheldNewView",
    ),
}
CLIENTS: Final[dict[str, Lie]] = {
    "two-faced": Lie(
        "asks each replica for something else under the same name.",
        "The replicas agree on one of its requests.",
        "twoFaces",
    ),
    "backups-only": Lie(
        "lets only some replicas know what it wants.",
        "Whoever knows of the request tells the primary.",
        "avoidsPrimary",
    ),
    "big-mac": Lie(
        "authenticates its requests so that some replicas trust them and others do not.",
        "It has to sign its requests. All replicas judge a signature alike.",
        "notAuthentic",
    ),
    "replay-requests": Lie("repeats old requests.", "Each request is done once.", "oldRequest"),
    "flood": Lie("asks for far more than its share.", "The primary serves each client in turn.", "manyRequests"),
    "read-flood": Lie("asks questions all the time.", "It gets its share, and no more.", "manyReads"),
    "crowd": Lie("fills all places where requests wait.", "Each client has only so many places.", "manyRequests"),
    "far-timestamp": Lie("numbers its requests wildly.", "It harms only itself.", "wildTimestamps"),
    "garbage": Lie("sends bytes that mean nothing.", "They are thrown away and counted.", "unreadable"),
    "pose-as-replica": Lie("pretends to be a replica.", "It does not have a replica's key.", "inOthersNames"),
    "senseless-operations": Lie(
        "asks for things that make no sense.",
        "The answer is an error. What a client writes is its own affair.",
        "senseless",
    ),
    "wrong-session": Lie("uses sessions that are not its own.", "Such requests are refused.", "refusedRequest"),
    "false-reads": Lie(
        "says that it only wants to read, and changes something.",
        "The replicas look at what it asks, not at what it says.",
        "refusedRead",
    ),
}
GROUPS: Final = {"leads": LEADS, "follows": FOLLOWS, "takes over": TAKES_OVER, "client": CLIENTS}
NEED_OTHERS: Final = frozenset(
    (
        "silent-primary",
        "starve-client",
        "slow-primary",
        "omit-f-backups",
        "withhold-nulls",
        "mute",
        "two-faced-checkpoints",
        "withhold-checkpoints",
        "withhold-replies",
        "partial-macs",
        "withhold-new-view",
        "two-faced",
    )
)
"""Attacks whose explanation (`Lie.known`) promises progress, and so holds only with at most f faults of any kind."""


def describe_lies() -> list[dict[str, object]]:
    """Describe all attacks for the page, each with a viewing hint (`occasion`) and a demo experiment (`scene`)."""
    found: list[dict[str, object]] = []
    for group, lies in GROUPS.items():
        for name, lie in lies.items():
            occasion, scene = occasion_of(name, is_of_primary=group == "leads")
            more = {"signs": lie.signs.split(), "occasion": occasion, "scene": msgspec.to_builtins(scene)}
            needs = {"needs_others": name in NEED_OTHERS, "needs_recovery": name in NEED_RECOVERIES}
            found.append({"name": name, "group": group, **lie._asdict(), **more, **needs})
    return found
