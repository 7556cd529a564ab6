"""B22: a replica that makes up its lies from the definitions of the messages, and knows no attack.

The strategy picks one kind of mutation at random, and a policy for each message type, and keeps both for the whole run.
Most attacks must repeat the same mutation to do harm, and messages mutated in every way at once are simply rejected.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from random import Random
from typing import Any, Final, NamedTuple

from quorate.core.effects import Broadcast, Effect, Send, SendReply
from quorate.core.ports import Opened
from quorate.lab.adversary.traitor import Strategy, Tools, attachments_of
from quorate.lab.adversary.variants import MutationSite, Said, Variants, statement_of

Change = Callable[[MutationSite], list[Any]]
TRIES: Final = 100
"""Maximum number of mutations tried when searching for valid variants of a message."""


class MutationPolicy(NamedTuple):
    """The mutation policy for one message type."""

    share: float
    """Fraction of messages to mutate."""
    seed: int | None
    """Seed that makes every message get the same mutation, or None for a fresh choice each time."""


class Improvise(Strategy):
    """Fuzzes outgoing messages with one randomly chosen kind of mutation.

    The kinds are: a different valid variant for each peer, boundary values, values from other messages, values of the
    null request, and different attachments under the same digest.
    """

    row = "B22"

    def __init__(self, tools: Tools) -> None:
        super().__init__(tools)
        self._random = Random(tools.random.random())
        self._variants = variants = Variants(tools)
        ways: list[tuple[Change, ...]] = [
            (variants.boundaries,),
            (variants.borrowed,),
            (variants.nulls,),
            (variants.repeated, variants.uncovered),
        ]
        self._changes = () if self._random.random() < 1 / 3 else self._random.choice(ways)
        """The mutations to apply, in order. If empty, each peer gets a different valid variant instead."""
        self._habits: dict[type, MutationPolicy] = {}
        self._passes_on = self._random.random() < 0.25
        """Whether to forward other replicas' messages. Forwarding them often cancels the effect of the mutations."""

    def hears(self, opened: Opened, now: int) -> Opened | None:
        """Remember the values in the message."""
        self._variants.remember(Said(opened.message, opened.envelope.attachments))
        return opened

    def says(self, effect: Effect, now: int) -> Sequence[Effect]:
        """Mutate an outgoing message for each receiver, following the policy for its type."""
        if not isinstance(effect, Broadcast | Send | SendReply):
            return (effect,)
        if not self.tools.is_own(effect.message):
            return (effect,) if self._passes_on or not hasattr(effect.message, "replica") else ()
        said, habit = Said(effect.message, attachments_of(effect.frame)), self._habit_for(type(effect.message))
        self._variants.remember(said)
        if self._random.random() >= habit.share and not self.tools.conspiracy.is_eager:
            return (effect,)
        versions = [self._changed(said, habit)] if self._changes else self._versions(said)
        self._random.shuffle(versions)
        if isinstance(effect, SendReply):
            frame = self.tools.authenticator.seal(versions[0].message, versions[0].attachments)
            return (effect._replace(frame=frame),)
        peers = self.tools.peers if isinstance(effect, Broadcast) else [effect.receiver]
        told = zip(self._random.sample(peers, len(peers)), versions * len(peers), strict=False)
        return [self.tools.send(peer, one.message, one.attachments) for peer, one in told]

    def _habit_for(self, kind: type) -> MutationPolicy:
        if kind not in self._habits:
            seed = self._random.getrandbits(32) if self._random.random() < 0.75 else None
            self._habits[kind] = MutationPolicy(self._random.choice((0.0, 0.2, 1.0, 1.0)), seed)
        return self._habits[kind]

    def _changed(self, said: Said, habit: MutationPolicy) -> Said:
        random = self._random if habit.seed is None else Random(habit.seed)
        for change in self._changes:
            said = self._once(said, change, random)
        return said

    def _once(self, said: Said, change: Change, random: Random) -> Said:
        """Mutate one value in the message. All fields are equally likely, however often they occur."""
        options = {site.name: (site, values) for site in self._variants.sites(said) if (values := change(site))}
        if not options:
            return said
        site, values = options[random.choice(sorted(options))]
        return self._variants.completed(site.put(random.choice(values)), said)

    def _versions(self, said: Said) -> list[Said]:
        """Return the message and valid variants that conflict with it, up to one per peer."""
        versions = {statement_of(said): said}
        for _ in range(TRIES):
            change = self._random.choice((self._variants.borrowed, self._variants.boundaries))
            other = self._once(said, change, self._random)
            if self._variants.is_valid(other, said):
                versions.setdefault(statement_of(other), other)
            if len(versions) == len(self.tools.peers):
                break
        return list(versions.values())
