"""The end of one configuration, and the beginning of the next (docs/internals/protocol.md).

n never changes inside a core, and no vote counts across configurations. A configuration ends at its *border*, a
sequence number above which no correct replica can have voted. The next one has a core of its own, which begins with
that checkpoint.

Example: four replicas, K = 128, and a change whose newcomer is ready at number 300. Requests and null requests fill the
numbers up to 512. When that checkpoint is stable at a replica, it signs NEW-CONFIGURATION. Three of these make the
transition, and whoever has it goes on in the new configuration, at 513.
"""

from __future__ import annotations

from msgspec.structs import replace

from quorate.config import ClusterConfiguration
from quorate.core import checkpoints
from quorate.core.context import Core
from quorate.core.effects import CloseLinks, Move
from quorate.core.ports import Opened
from quorate.core.state import Mode
from quorate.messages.members import Transition
from quorate.messages.protocol import NewConfiguration


def notice(core: Core) -> None:
    """MEMBER-4: update the core from the committed membership table.

    If the configuration's final sequence number is fixed, the window ends there: nothing above it is proposed, accepted
    or voted for. Joining replicas whose change is no longer pending are disconnected.
    """
    change = core.tables.members.change
    core.log.border = None if change is None else change.border or None
    newcomers = () if change is None else tuple(row.key for row in change.newcomers)
    for key in core.succession.newcomers:
        if key not in newcomers:
            core.waiting.forget(key)
            core.succession.progress.pop(key, None)
            core.succession.obstacles.pop(key, None)
            core.outbox.append(CloseLinks(key))
    core.succession.newcomers = newcomers


def on_new_configuration(core: Core, opened: Opened) -> None:
    """Keep the newest NEW-CONFIGURATION of each sender. `settle` acts on them."""
    message = opened.message
    assert isinstance(message, NewConfiguration)
    core.succession.signed[message.replica] = (message, opened.frame)


def due_transition(core: Core) -> Transition | None:
    """Return the unsigned transition to the next configuration, or None until this one's final checkpoint is stable
    here."""
    change, border = core.tables.members.change, core.log.low_watermark
    if change is None or border != core.log.border:
        return None
    return Transition(change.membership, border, core.checkpoints.held[border].digest)


def settle(core: Core) -> None:
    """MEMBER-6: sign the transition once the configuration's final checkpoint is stable here, and so on disk. End the
    configuration when a quorum has signed: f + 1 correct replicas then keep that checkpoint through any crash."""
    transition, succession = due_transition(core), core.succession
    if transition is None:
        return
    digest = transition.digest()
    if succession.due is None or core.now >= succession.due:
        succession.due = core.now + core.status_interval
        message = NewConfiguration(digest, core.replica_id, core.epoch)
        succession.signed[core.replica_id] = (message, core.broadcast(message))
    frames = [
        frame
        for replica, (message, frame) in sorted(succession.signed.items())
        if message.digest == digest and message.epoch == core.tables.recoveries.epoch_of(replica)
    ]
    if len(frames) >= core.quorums.quorum:
        certificate = tuple(frames[: core.quorums.quorum])
        end(core, core.configuration.after(replace(transition, certificate=certificate)))


def end(core: Core, successor: ClusterConfiguration) -> None:
    """Stop this core in favour of the verified configuration *successor*. The runtime starts the next core, or lets the
    replica leave (MEMBER-12).

    MEMBER-11: a newcomer that has no checkpoint has not said that it is ready. If it is a member all the same,
    another folder with its key has said so, and may have voted since.
    """
    if core.mode is Mode.ENDED:
        return
    is_member = successor.id_of(core.auth.public_key) < successor.replica_count
    if core.mode is Mode.LEARNING and is_member and not core.log.low_watermark:
        core.succession.has_lost_votes = True
    core.mode = Mode.ENDED
    core.outbox.append(Move(successor))


def inherit(core: Core, old: Core) -> None:
    """MEMBER-8: give a fresh core the state of one that has ended: the service's checkpoints, the tables, and results
    that clients may still ask for. Votes, views and queues are not carried over."""
    assert not old.tentative
    old.tables.disks.detach()  # the new members have another limit, and a full disk makes the runtime retry this
    core.tables.restore(old.tables.snapshot())
    core.checkpoints.held, core.checkpoints.hashing = old.checkpoints.held, old.checkpoints.hashing
    core.guard.unfrozen, core.diverged_at, core.scrub.damaged = old.guard.unfrozen, old.diverged_at, old.scrub.damaged
    core.last_executed, core.log.low_watermark = old.last_executed, old.log.low_watermark
    checkpoints.release_old(core)
    core.large_results = old.large_results
    core.keys.counter = old.keys.counter
    core.keys.due = 0 if old.keys.counter else None
    core.reads.changed_at = core.last_executed
    old.log.slots.clear()  # the bodies are large, and the garbage collector may never look at the old core again
    old.log.batches.clear()
    old.backlog.leases.clear()
    old.backlog.release(old.now)


def has_joined(core: Core) -> bool:
    """MEMBER-9: whether a joining replica has its configuration's initial checkpoint, or a later one. The transition
    proves that checkpoint, so it is stable without any CHECKPOINT of this configuration."""
    first, held = core.succession.first, core.checkpoints.held.get(core.succession.first.sequence_number)
    if core.log.low_watermark < first.sequence_number and held is not None and core.transfer is None:
        if held.digest == first.digest and held.has_state:
            checkpoints.stabilise(core, first.sequence_number, ())
        else:
            core.diverged_at = first.sequence_number
    return core.log.low_watermark >= first.sequence_number
