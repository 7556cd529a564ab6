"""Each mutant of a step's condition is refused in a scene that conforms without it.

A weakened rule shows only in a run that needs the rule. Seeds find such runs by chance, and lose them when the
simulator changes. So each is played by hand.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import NamedTuple

import pytest
from msgspec.structs import replace

from mutants.catalogue import MUTANTS, named
from mutants.mutation import mutated
from quorate.core.log import open_batch
from quorate.errors import InvariantViolation
from quorate.messages.codec import encode_batch
from quorate.messages.digests import NULL_DIGEST, reply_digest
from quorate.messages.protocol import (
    Batch,
    Batches,
    Chosen,
    Commit,
    Decided,
    NewView,
    Outcome,
    Prepare,
    PrePrepare,
    Reply,
    Stuck,
    ViewChange,
)
from quorate.messages.skips import Stance
from quorate.settings import new_settings
from specification import test_new_view
from specification.conformance import steps_of
from specification.kills import weakens
from specification.run import Refused
from specification.scene import CLIENT, Scene, SlowScene
from support.core.compiled import BOTH_RULES

OTHER = b"e" * 32
AS_IN_THE_PAPER = new_settings(early_proposals=False, read_only_path=False)


class Script(NamedTuple):
    cast: Callable[..., Scene]
    play: Callable[[Scene], None]


SCRIPTS: list[Script] = []
REFUSED_IN: dict[str, tuple[Script, str]] = {}
"""By the name of a mutant: its scene, and the condition that it lacks there."""


def scene(refuses: dict[str, str], cast: type[Scene] = Scene, **options: object) -> Callable:
    """Register a scene. *refuses* has the beginnings of mutants' names, and what their refusals have to say."""
    if cast is Scene:
        options.setdefault("settings", new_settings())

    def add(play: Callable[[Scene], None]) -> None:
        SCRIPTS.append(Script(partial(cast, **options), play))
        REFUSED_IN.update({named(mutant).name: (SCRIPTS[-1], lacks) for mutant, lacks in refuses.items()})

    return add


def propose(scene: Scene, view: int, *receivers: int, variant: int = 0) -> bytes:
    """The lying primary of a view proposes an empty batch as number 2. Returns its digest."""
    data = encode_batch(Batch(scene.wall + variant, ()))
    digest, primary = open_batch(data).digest, view % len(scene.replicas)
    scene.say(primary, PrePrepare(view, 2, digest, primary), *receivers, attachments=(data,))
    return digest


def new_view_of(scene: Scene, view: int, asked_for: int, *chosen: Chosen) -> NewView:
    """A lying primary's NEW-VIEW, with the true VIEW-CHANGEs for the view *asked_for*."""
    asked = {by: one for by, one in scene.sent if isinstance(one, ViewChange) and one.view == asked_for}
    frames = tuple(scene.authenticators[by].seal(one) for by, one in asked.items())
    first = Chosen(1, scene.core(0).log.decided_digest(1))
    return NewView(view, frames, asked[0].checkpoints[0], (first, *chosen), view % len(scene.replicas), 0)


# Votes


@scene(
    {
        "an early PRE-PREPARE still counts": "a quorum of votes",
        "committed with f + 1 COMMITs": "a quorum of COMMITs",
        "what is only pre-prepared": "prepared in this view, or decided",
        "an answer says that nothing": "unchanged since",
        "f + 1 equal answers to a read": "a quorum for one number",
    }
)
def nothing_goes_wrong(scene: Scene) -> None:
    scene.write()
    scene.query()
    scene.reaches = lambda sender, receiver, message: sender != 0 or not isinstance(message, Prepare)
    scene.write()


@scene({"votes counted whatever": "a quorum of votes", "votes of any view": "a quorum of votes"}, liars=[3])
def prepares_for_something_else(scene: Scene) -> None:
    scene.reaches = lambda sender, receiver, message: sender == 0 and receiver != 3
    scene.write(0)
    scene.say(3, Prepare(0, 2, OTHER, 3), 1)
    scene.say(3, Prepare(4, 2, scene.core(2).log.slots[2].digest, 3), 2)


@scene({"COMMITs counted whatever": "a quorum of COMMITs", "votes counted per message": "a quorum"}, liars=[3])
def commits_for_something_else_or_repeated(scene: Scene) -> None:
    scene.stopped.add(3)
    scene.reaches = lambda sender, receiver, message: not isinstance(message, Commit) or (sender, receiver) == (0, 1)
    scene.write(0)
    for _ in range(2):
        scene.say(3, Commit(0, 2, scene.core(2).log.slots[2].digest, 3), 2)
    scene.say(3, Commit(0, 2, OTHER, 3), 1)


@scene({"the primary's PREPARE counts": "a quorum of votes"}, liars=[0], settings=AS_IN_THE_PAPER)
def the_primary_votes_twice(scene: Scene) -> None:
    scene.only()
    scene.say(0, Prepare(0, 2, propose(scene, 0, 1), 0), 1)


@scene({"PRE-PREPARE of any view": "a quorum of votes"}, liars=[1], settings=AS_IN_THE_PAPER)
def the_next_primary_proposes_in_this_view(scene: Scene) -> None:
    scene.only()
    scene.say(1, Prepare(0, 2, propose(scene, 1, 2), 1), 2)


@scene({"f PREPAREs stand for a proposal": "a quorum of votes"}, liars=[3], settings=AS_IN_THE_PAPER)
def a_liar_votes_for_what_nobody_proposed(scene: Scene) -> None:
    scene.only()
    data = encode_batch(Batch(scene.wall, ()))
    scene.say(3, Prepare(0, 2, open_batch(data).digest, 3), 2)
    scene.advance(scene.core(2).patience // 1000 + 10)
    scene.say(3, Batches(3), 2, attachments=(data,))


@scene({"one DECIDED claim is enough": "f + 1 DECIDED"}, liars=[3])
def a_liar_says_decided(scene: Scene) -> None:
    scene.say(3, Decided((Chosen(2, NULL_DIGEST),), 3), 1)


# View changes


@scene({"backups trust the new primary's choice": "the view allows it"}, liars=[1])
def a_new_view_passes_over_what_prepared(scene: Scene) -> None:
    scene.lose(Commit, Decided)
    scene.write()
    scene.only()
    scene.time_out(1)
    scene.say(1, new_view_of(scene, 1, 1, Chosen(2, NULL_DIGEST)), 2)


@scene({"VIEW-CHANGEs of any view": "the view allows it"}, liars=[1])
def a_new_view_has_old_view_changes(scene: Scene) -> None:
    scene.only()
    scene.time_out(1)
    scene.say(1, new_view_of(scene, 5, 1), 2)
    propose(scene, 5, 2)


@scene({"P is dropped when a view is entered": "all that prepared is refuted"})
def a_view_in_which_nothing_prepares(scene: Scene) -> None:
    scene.lose(Commit, Decided)
    scene.write()
    scene.only(ViewChange, NewView)
    scene.time_out(1)
    scene.time_out(2)


@scene({"P names the wrong view": "nothing prepared later"})
def a_batch_prepares_in_two_views(scene: Scene) -> None:
    scene.lose(Commit, Decided)
    scene.write()
    scene.time_out(1)
    scene.time_out(2)


# Restarts


@scene({"Q is not on disk": "no other vote"}, liars=[0])
def another_proposal_after_a_restart(scene: Scene) -> None:
    scene.only()
    propose(scene, 0, 1)
    scene.restart(1)
    propose(scene, 0, 1, variant=1)


@scene(
    {"P is not on disk": "all that prepared is refuted", "COMMIT leaves before P": "all that prepared is refuted"},
    settings=new_settings(tentative_execution=False),
)
def a_crash_right_after_a_commit(scene: Scene) -> None:
    scene.lose(Commit, Decided)
    scene.stops_after = lambda sender, message: sender == 2 and isinstance(message, Commit)
    scene.write()
    scene.only()
    scene.restart(2)
    scene.time_out(1, 2)


@scene({"the view is not on disk": "has not left the view"})
def a_restart_in_a_view_change(scene: Scene) -> None:
    scene.lose(ViewChange)
    scene.time_out(1, 2)
    scene.restart(2)
    scene.write()


# Replies


@scene(
    {
        "f + 1 tentative replies": "a quorum of replies",
        "a tentative reply counts": "a quorum of replies",
        "a tentative reply does not say so": "a quorum of COMMITs",
        "a reply that is repeated": "executed in that view",
        "a chain of tentative batches": "prepared in this view, or decided",
    },
    settings=replace(AS_IN_THE_PAPER, batches_in_flight=4),
)
def nothing_commits(scene: Scene) -> None:
    scene.reaches = lambda sender, receiver, message: (
        not isinstance(message, Commit | Decided) and (receiver != CLIENT or sender < 2)
    )
    scene.write()
    scene.reaches = lambda sender, receiver, message: (
        not isinstance(message, Commit | Decided | Reply)
        and not (isinstance(message, Prepare) and (receiver, message.sequence_number) == (3, 2))
    )
    scene.time_out(1)
    scene.write_again()
    scene.write()


@scene({"tentative replies of different views": "a quorum of replies"}, liars=[3])
def a_request_prepares_here_and_later_there(scene: Scene) -> None:
    scene.reaches = lambda sender, receiver, message: (
        isinstance(message, PrePrepare | Reply) or (isinstance(message, Prepare) and receiver in (0, 3))
    )
    scene.write()
    scene.reaches = lambda sender, receiver, message: (
        isinstance(message, ViewChange | NewView | Reply) or (isinstance(message, Prepare) and receiver == 1)
    )
    scene.time_out(1)


@scene(
    {"a client believes one reply": "f + 1 final replies", "prepared with a vote too few": "a quorum of votes"},
    settings=replace(AS_IN_THE_PAPER, tentative_execution=False),
)
def nothing_goes_wrong_without_the_optimisations(scene: Scene) -> None:
    scene.write()


@scene({"a digest vouches for whatever": "a correct replica's reply"}, liars=[3])
def a_liar_sends_other_results_than_the_digests_say(scene: Scene) -> None:
    scene.only()
    scene.write(0)
    lie = Reply(0, scene.clients[0].client_id, scene.session, 1, Outcome.EXECUTED, (b"lie",), 3)
    scene.tell_client(lie)
    for replica in range(3):  # the counter has no large results
        scene.tell_client(replace(lie, replica=replica, results=reply_digest(Outcome.EXECUTED, (b"5" * 1000,))))


@scene({})
def a_lying_client_repeats_a_request_that_it_never_made(scene: Scene) -> None:
    scene.submit(scene.request((b"add 5",), scene.session, 0))
    assert scene.replies[-1][1].session == scene.session


# Reads


@scene({"a read is answered from what": "nobody has committed"})
def a_read_of_a_tentative_write(scene: Scene) -> None:
    scene.lose(Commit, Decided)
    scene.write()
    scene.query()


@scene({"who restarts reads": "no step back"})
def a_read_after_a_restart(scene: Scene) -> None:
    scene.lose(Commit, Decided)
    scene.write()
    scene.only()
    scene.time_out(1)
    scene.restart(2)
    scene.query(2)
    scene.lose()
    scene.advance(1000)


@scene({"equal answers of states": "a quorum for one number"})
def a_value_comes_back_and_one_replica_has_missed_it(scene: Scene) -> None:
    scene.reaches = lambda sender, receiver, message: receiver != 3
    scene.write(0)
    scene.write(0, operation=b"add -5")
    scene.query(1, 2, 3)


@scene({"a replica may answer a read": "a quorum for one number", "the answer to another read": "a quorum for one"})
def answers_are_repeated_and_late(scene: Scene) -> None:
    scene.query(0, 1)
    for answer in scene.answers[:2]:
        scene.tell_client(answer)
    scene.query(2)
    for answer in scene.answers[:2]:
        scene.tell_client(answer)


# Stuck calls


@scene({"a quorum of STUCK is enough": "all are stuck"}, SlowScene, liars=[3], slow=(0, 1))
def a_liar_and_two_slow_replicas(scene: SlowScene) -> None:
    scene.stopped.add(3)
    scene.reaches = lambda sender, receiver, message: sender != 2 or not isinstance(message, Stuck)
    scene.say(3, Stuck(*scene.ask(), Stance.DROP, 3, 1))


@scene({"f + 1 votes end the vote": "a quorum of DROP"}, SlowScene)
def all_are_stuck(scene: SlowScene) -> None:
    scene.ask()


@scene({"a replay has a limit": "catch_up"}, SlowScene, slow=())
def a_replay_is_slower(scene: SlowScene) -> None:
    scene.ask()
    scene.slow = {1}
    scene.restart(1)
    scene.advance(100)


RULES_OF_STEPS = [
    *("PP-1", "PP-5", "PP-7", "PREP", "COM-1", "COM-2", "VOTE", "EARLY", "DEC", "TENT-1", "TENT-4", "DIG-3"),
    *(
        "VC-1",
        "NV-4",
        "NV-5",
        "NV-7",
        "NV-8",
        "NV-A",
        "NV-B",
        "DISK-1",
        "DISK-2",
        "RO-2",
        "RO-3",
        "RO-4",
        "RO-5",
        "STUCK",
    ),
]
WITHIN_THE_SPECIFICATION = {
    "PRE-PREPARE of any number": "the window bounds memory",
    "votes outside the window": "the window bounds memory",
    "any number of reads may wait": "the limit bounds memory",
    "the lowest view wins": "it chooses another digest that rule A allows",
    "nulls that a liar claims are kept": "rule B allows them",
    "Q is dropped when a view is entered": "Q may forget any vote",
    "Q is restored in any order": "Q may forget any vote",
    "what a NEW-VIEW refutes stays in P": "P may keep what is true",
    "one NEW-VIEW is looked at for each view": "P may keep what is true",
    "a NEW-VIEW that waits is examined again and again": "it costs time",
    "a digest takes back what its sender said whole": "it costs time",
    "the first claim of a sender stays": "it concerns recovery",
    "a restarted primary forgets what it proposed": "the core stops itself before it proposes again",
    "bodies are not on disk": "the specification knows only digests",
    "the primary's PREPARE vouches for its own proposal": "the specification does not say who made a request",
    "a primary that crashed goes on with early proposals": "an early proposal is no vote",
    "f + 1 replies to a write are believed beside reads": "a quorum has prepared it, and RO-2 waits for that",
}
"""Mutants of those rules that break no condition of a step, and why. tests/mutants has what they do break."""


@BOTH_RULES
@pytest.mark.parametrize("script", SCRIPTS, ids=lambda script: script.play.__name__)
def test_a_scene_conforms(script: Script, rules) -> None:
    script.play(scene := script.cast(rules=rules))
    assert steps_of(scene.transcript())["commit"]


@pytest.mark.parametrize("name", REFUSED_IN)
def test_a_mutant_is_refused(name: str) -> None:
    script, lacks = REFUSED_IN[name]
    scene = script.cast()
    with mutated(named(name)), suppress(InvariantViolation):  # the core may notice too, after the step
        script.play(scene)
    with pytest.raises(Refused) as refusal:
        steps_of(scene.transcript())
    assert lacks in str(refusal.value)


def test_every_mutant_of_these_rules_is_refused_or_breaks_no_condition() -> None:
    accounted_for = [*REFUSED_IN, *test_new_view.REFUSED, *WITHIN_THE_SPECIFICATION]
    assert sorted(mutant.name for mutant in MUTANTS if weakens(mutant, RULES_OF_STEPS)) == sorted(accounted_for)
