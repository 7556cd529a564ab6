"""All lies in plain words, for people who have never heard of PBFT: what the liar does, and why it does no harm.

Each sentence goes on after the liar's name. The exact description is in docs/internals/adversary.md.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from quorate.lab.attack.catalogue import ATTACKS, Kind, Nudge, Role


class Lie(NamedTuple):
    """One way to lie."""

    does: str
    """What the liar does."""
    known: str
    """How the others notice it, or why they need not."""
    quiet: str = "Nothing of it shows here."
    """What to say when nothing comes of it."""


LEADS: Final[dict[str, Lie]] = {
    "equivocate": Lie(
        "tells some replicas one thing and the others another.",
        "Replicas repeat to each other what they heard. At most one story finds enough votes.",
    ),
    "silent-primary": Lie("stops giving orders.", "The others wait for a while. Then they choose the next leader."),
    "starve-client": Lie(
        "never serves one of the clients.",
        "That client asks all replicas. They see that it waits, and choose the next leader.",
    ),
    "forge-requests": Lie(
        "orders things that no client has asked for.",
        "Each request carries its client's signature, and the others check it.",
    ),
    "duplicate-requests": Lie(
        "orders the same request twice.",
        "Each replica remembers what it did last for each client. It does nothing twice.",
    ),
    "wrong-time": Lie(
        "puts a wrong time into its proposals.", "The others compare it with their own clocks, and do not vote."
    ),
    "slow-primary": Lie(
        "is as slow as it can be without being blamed.",
        "The others know how fast they can agree. If the leader is much slower, they choose the next one.",
    ),
    "wrong-numbers": Lie(
        "gives out numbers that are not next, or not its own to give.",
        "Each replica knows which numbers may come, and refuses all others.",
    ),
    "bad-batches": Lie(
        "sends orders that are torn, missing or far too large.", "Nobody votes for what cannot be read."
    ),
    "omit-f-backups": Lie("never talks to one of the others.", "Whoever is left out asks the rest, and catches up."),
    "collude": Lie(
        "tells two stories, votes for both, and plots with all other liars.",
        "One liar cannot make a quorum for both stories. Two liars out of four can.",
    ),
    "twins": Lie(
        "runs twice, and each copy talks to another part of the group.",
        "Both copies have one name, and a name has one vote.",
        "Each copy behaves well, and both together have one vote.",
    ),
    "withhold-nulls": Lie(
        "does nothing while no client asks, even if a replica that recovers needs it.",
        "The others see that something waits, and choose the next leader.",
        "Here nobody recovers, so nothing is missing.",
    ),
}
FOLLOWS: Final[dict[str, Lie]] = {
    "mute": Lie("hears everything and says nothing.", "Nobody waits for it: the others are enough."),
    "wrong-replies": Lie(
        "gives clients wrong answers.",
        "A client believes only what several replicas say alike. One liar is not enough.",
    ),
    "double-vote": Lie(
        "votes for everything, also for things that contradict each other.",
        "A replica has one vote. A second one for something else is refused.",
    ),
    "phantom-vote": Lie(
        "votes for things that nobody has proposed.", "Its vote stands alone. It takes a quorum to decide."
    ),
    "lying-decided": Lie(
        "claims that things were decided that were not.",
        "Nobody believes one replica alone. It takes f + 1 that say the same.",
    ),
    "steal-sessions": Lie(
        "votes in the names of others, with keys that were stolen from them.",
        "Keys are changed now and then, and nobody believes the old ones.",
        "Here nobody has lost any keys.",
    ),
    "lying-checkpoint": Lie(
        "claims to have a state that nobody has.", "The others compare their states. Its own stands alone."
    ),
    "two-faced-checkpoints": Lie(
        "tells one replica of another state than the rest.",
        "What the honest replicas say about their states is enough.",
    ),
    "withhold-checkpoints": Lie("never says what state it has.", "The others are enough to know which state is right."),
    "withhold-replies": Lie(
        "works with the others, but gives clients no answers, or broken ones.", "The other answers are enough."
    ),
    "stale-answers": Lie(
        "answers questions with old news.",
        "A client compares the answers of several replicas, and how new they are.",
        "Here every question is put in order like any other request, so nobody asks it alone.",
    ),
    "wrong-bodies": Lie(
        "gives garbage to whoever has missed something and asks.",
        "Whatever is fetched has to match a fingerprint that is known already.",
        "Nobody has asked it for anything.",
    ),
    "amnesia": Lie(
        "forgets again and again what it has said.",
        "Whatever it says next, it has only one vote.",
        "The others remember what it said.",
    ),
    "view-change-flood": Lie("asks for a new leader all the time.", "One replica alone cannot depose a leader."),
    "inflate-timeouts": Lie(
        "supports every change of leader, so that all wait longer and longer.",
        "Patience grows with each failure, and shrinks when work gets done.",
    ),
    "heavy-flood": Lie("floods the others with huge messages.", "What one replica may send is limited."),
    "lying-status": Lie(
        "says all the time that it has everything, or that it has nothing.",
        "It gets answers now and then, and no more than its share.",
    ),
    "partial-macs": Lie(
        "seals its messages so that only some of the others can trust them.",
        "Whoever cannot trust them asks the rest.",
    ),
    "improvise": Lie(
        "makes up its lies as it goes: other versions for other replicas, extreme numbers, parts of old messages.",
        "Each message is checked, and nothing counts that only one replica says.",
    ),
    "mutate": Lie("changes one little thing in each of its messages.", "Each message is checked, field by field."),
    "replay": Lie("repeats old messages, its own and those of others.", "What is old is known, and changes nothing."),
    "replay-signed": Lie(
        "repeats old signed messages of replicas that have recovered since.",
        "A signature names the life in which it was made. Earlier lives do not count.",
    ),
    "own-requests": Lie("makes requests as if it were a client.", "A replica's key is no client's key."),
    "recover-often": Lie(
        "says again and again that it has to recover.", "It may do so now and then. More often it is ignored."
    ),
    "forge-prepared": Lie(
        "invents a past when a new leader is chosen, and hides the true one.",
        "What one replica claims alone is not chosen.",
    ),
    "forge-certificates": Lie(
        "shows false proofs when a new leader is chosen.",
        "A proof consists of signatures, and the others check them.",
        "Here nobody needs such proofs.",
    ),
    "impossible-view-change": Lie(
        "says things that cannot be true when a new leader is chosen.",
        "The others refuse what no honest replica could say.",
        "This time it claimed nothing that the others had to refuse. Its word alone decides nothing.",
    ),
}
TAKES_OVER: Final[dict[str, Lie]] = {
    "omit-prepared": Lie(
        "begins as if some decisions had never been made.",
        "The others work out from the same votes how it has to begin, and refuse anything else.",
    ),
    "null-for-prepared": Lie(
        "replaces a decision by nothing.",
        "The others work out from the same votes how it has to begin, and refuse anything else.",
    ),
    "too-few-senders": Lie(
        "begins without enough votes.", "A new leader has to show the votes. The others count them."
    ),
    "duplicate-senders": Lie(
        "counts one vote several times.", "A new leader has to show the votes. The others count each name once."
    ),
    "stale-new-view": Lie(
        "shows votes of earlier elections.", "Each vote names its election, and the others check that."
    ),
    "past-view-changes": Lie(
        "shows votes that other liars gave it long ago.",
        "A vote from before a recovery does not count any more.",
        "Here no other liar has given it any.",
    ),
    "wrong-checkpoint": Lie("begins with a wrong state.", "The others compute where it has to begin, and refuse it."),
    "withhold-new-view": Lie(
        "tells only some of the others that it leads.", "Whoever hears nothing goes on to the leader after it."
    ),
}
CLIENTS: Final[dict[str, Lie]] = {
    "two-faced": Lie(
        "asks each replica for something else under the same name.", "The replicas agree on one of its requests."
    ),
    "backups-only": Lie(
        "lets only some replicas know what it wants.", "Whoever knows of the request tells the leader."
    ),
    "big-mac": Lie(
        "seals its requests so that some replicas trust them and others do not.",
        "It has to sign its requests. All replicas judge a signature alike.",
    ),
    "replay-requests": Lie("repeats old requests.", "Each request is done once."),
    "flood": Lie("asks for far more than its share.", "The leader serves each client in turn."),
    "read-flood": Lie("asks questions all the time.", "It gets its share, and no more."),
    "crowd": Lie("fills all places where requests wait.", "Each client has only so many places."),
    "far-timestamp": Lie("numbers its requests wildly.", "It harms only itself."),
    "garbage": Lie("sends bytes that mean nothing.", "They are thrown away and counted."),
    "pose-as-replica": Lie("pretends to be a replica.", "It does not have a replica's key."),
    "senseless-operations": Lie(
        "asks for things that make no sense.", "The answer is an error. What a client writes is its own affair."
    ),
    "wrong-session": Lie("uses sessions that are not its own.", "Such requests are refused."),
    "false-reads": Lie(
        "says that it only wants to read, and changes something.",
        "The replicas look at what it asks, not at what it says.",
    ),
}
GROUPS: Final = {"leads": LEADS, "follows": FOLLOWS, "takes over": TAKES_OVER, "client": CLIENTS}
NEEDS: Final = {
    Role.PRIMARY: "leader",
    Role.NEXT_PRIMARY: "next",
    Role.BACKUP: "any",
}


def describe_lies() -> list[dict[str, str]]:
    """All lies, for the page: `needs` says which replica it suits, and `nudge` who else has to be paused so that it
    shows: the leader, another replica, or nobody."""
    found = []
    for group, lies in GROUPS.items():
        for name, lie in lies.items():
            attack = ATTACKS[name]
            nudge = {Nudge.VIEW_CHANGE: "leader", Nudge.LAG: "other"}.get(attack.nudge, "")
            needs = "client" if attack.kind is Kind.CLIENT else NEEDS[attack.role]
            found.append({"name": name, "group": group, **lie._asdict(), "needs": needs, "nudge": nudge})
    return found
