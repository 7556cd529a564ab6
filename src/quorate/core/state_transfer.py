"""Fetching a checkpoint from other replicas (facts 4.3, 4.4; decisions).

A replica fetches the newest checkpoint that a quorum vouches for in two cases: it lags so far that the others have
forgotten what it needs, or f + 1 others vouch for another state than its own. It checks each node of the tree against
the digest in the parent node, from the root down. So a liar can only cause a delay. Only subtrees that differ are
fetched, from all peers at once. Requests to each peer are spaced out, and a peer that does not answer in time is
skipped (B15). Meanwhile nothing is executed, and the view-change timer is suspended. Views may change.

A NEW-VIEW may name a checkpoint for which only f + 1 replicas vouch. It is fetched too, as the view cannot be
entered without it. But the low watermark stays, with P, Q and all slots above it, until a quorum vouches. Otherwise
f liars could claim a checkpoint that one correct replica took, so that a second one moves its watermark there, and
then fall silent. After that no view would find a checkpoint that a quorum has not passed and f + 1 replicas claim.
"""

from __future__ import annotations

from collections.abc import Iterable
from itertools import zip_longest
from typing import Final

import msgspec

from quorate.core import admission, allowance, checkpoints, epochs, guard, pieces, pings, reconfiguration, staging
from quorate.core.admission import Reason
from quorate.core.backlog import Lease
from quorate.core.context import Core
from quorate.core.execution import shut_out, undo_tentative
from quorate.core.normal_case import is_executed
from quorate.core.ports import Opened
from quorate.core.state import HeldCheckpoint, Mode
from quorate.core.tables import decode_snapshot, encode_snapshot
from quorate.core.transfer import Node, Transfer
from quorate.core.vouchers import Target
from quorate.errors import MalformedMessage
from quorate.messages.digests import checkpoint_digest
from quorate.messages.history import NO_CHECKPOINT
from quorate.messages.protocol import FetchState, StatePieces
from quorate.messages.records import CheckpointRecord, Forget, StableRecord
from quorate.messages.tree import (
    DIGEST_SIZE,
    EMPTY,
    PARTS,
    ROOT_ENTRY,
    NodeKind,
    Path,
    child_digests,
    inner_digest,
    kind_of_node,
    may_have_parts,
    parted_node_of,
)

PATHS_MAX: Final = 256
"""Maximum number of nodes requested per message."""
ASKED_MAX: Final = 1024
"""Maximum number of outstanding nodes, across all peers."""
REST: Final = 50_000
"""Microseconds between fetches from one peer. With the sizes above, serving them takes about a tenth of its time
(B21)."""
NODE_CHARGE: Final = 8
"""Rate-limit cost of a node relative to a batch. The lookup is most of the work."""
PIN_INTERVALS: Final = 50
"""Status intervals for which a checkpoint stays pinned after a peer's last request."""
PIN_INTERVALS_MAX: Final = 3000
"""Maximum status intervals for which a checkpoint stays pinned after a peer's first request (B15, B21)."""
WRONG_PIECE: Final = "a piece of state does not have the digest that is vouched for"
WRONG_PARTS: Final = "the parts of a node do not make the node that is vouched for"


def settle(core: Core) -> None:
    """Start, continue or finish a state transfer."""
    staging.notice_damage(core)
    transfer, stable = core.transfer, core.log.low_watermark
    is_passed = transfer is not None and transfer.sequence_number < stable
    if transfer is None or is_passed or transfer.is_unanswered(core.now - time_for_any_answer(core)):
        transfer = begin(core)
    if transfer is None or transfer.sequence_number < stable:
        return
    tree = core.hooks.stored_tree
    if transfer.is_complete if tree is None else staging.is_staged(core, transfer, tree):
        finish(core, transfer)
    else:
        ask(core, transfer)


def is_needed(core: Core) -> bool:
    """Whether this replica needs a state transfer to make progress."""
    if core.mode is Mode.JOINING or (core.mode is Mode.LEARNING and not checkpoints.is_catching_up(core)):
        return True
    pending = core.views.pending_new_view
    if pending is not None and pending[1].checkpoint.sequence_number > core.last_executed:
        return True
    return checkpoints.state_is_needed(core) or lost_checkpoint(core) is not None


def lost_checkpoint(core: Core) -> Target | None:
    """DISK-1: return a checkpoint that this replica fetched and signed, but lost in a restart. Return None if there is
    none, or while execution is progressing and may reach it anyway.

    Another replica's low watermark may have moved to the checkpoint because of this vote. Then the next view may
    need this replica to have the checkpoint."""
    lost = core.checkpoints.lost
    is_stuck = core.timers.stuck_rounds >= checkpoints.STUCK_ROUNDS_MAX
    return lost if lost is not None and is_stuck and lost.sequence_number > core.last_executed else None


def begin(core: Core) -> Transfer | None:
    """ST-1: if needed, start a transfer of the newest certified checkpoint, or retarget the current transfer."""
    if core.transfer is None and (not is_needed(core) or guard.checkpoint_has_to_rest(core)):
        return None
    target = believed_checkpoint(core)
    if target is None or core.checkpoints.hashing is not None:
        return core.transfer
    if core.transfer is not None and core.transfer.sequence_number >= target.sequence_number:
        core.transfer.note_answer(core.now, core.status_interval)
        return core.transfer
    base = core.last_executed
    if core.transfer is not None:
        base = core.transfer.base
    else:
        undo_tentative(core)
        if core.guard.must_restart():
            return None
        try:
            if core.hooks.stored_tree is None:  # a store compares with what it has on disk
                core.service.checkpoint(base)
        except Exception as error:  # noqa: BLE001 - whatever a service raises
            guard.postpone_checkpoint(core, base, error)
            return None
        core.note("state-transfer", sequence_number=target.sequence_number, last_executed=base)
    core.transfer = Transfer(target.sequence_number, target.digest, base, core.transfer)
    core.log_sources.clear()
    core.transfer.certificate = core.checkpoints.vouchers.frames(target)
    core.transfer.note_answer(core.now, core.status_interval)
    return core.transfer


def believed_checkpoint(core: Core) -> Target | None:
    """Return the checkpoint to fetch, or None: the highest above `last_executed` that a quorum signed, or that a
    NEW-VIEW or the transition proves. If the local state is damaged, the checkpoint at which that was detected also
    qualifies, unless a later one is stable here. f faulty replicas alone cannot cause a fetch (B16).

    f + 1 signatures would be enough to believe the digest. But without a quorum the low watermark cannot move along,
    and nothing is executed beyond the window. So a checkpoint that only a NEW-VIEW names has to lie in the window.
    If it lies above, the replicas that took it have a stable one in between, and that is fetched first."""
    lowest = core.last_executed
    if core.diverged_at is not None:
        lowest = max(min(core.diverged_at, core.last_executed + 1), core.log.low_watermark) - 1
    believed = [
        target
        for target, signers in core.checkpoints.vouchers.signers.items()
        if len(signers) >= core.quorums.quorum and target.sequence_number > lowest
    ]
    if core.succession.first.sequence_number > max(0, lowest) and core.mode is not Mode.LEARNING:
        believed.append(core.succession.first)
    named = [lost_checkpoint(core)]
    if core.views.pending_new_view is not None:
        claim = core.views.pending_new_view[1].checkpoint
        named.append(Target(claim.sequence_number, claim.digest))
    for target in named:
        if target is not None and target.sequence_number > core.last_executed and core.log.in_window(target[0]):
            believed.append(target)
    return max(believed, default=None)


def ask(core: Core, transfer: Transfer) -> None:
    """ST-5: request the checkpoint's root entry, then its missing nodes. Each node is requested from one peer, and from
    another if the first is late. A peer whose response may be in flight gets no further request (LINK-4)."""
    for peer, due in list(transfer.questions.items()):
        is_late = core.now >= due + pings.time_earned(core, peer, pings.STATE)
        if is_late or (core.links.measured(peer) and not pings.may_still_answer(core, peer, pings.STATE)):
            transfer.end_question(peer)
    peers = others(core)
    linked = sorted(core.links.opened) or peers  # a network without connections opens none
    free = [peer for peer in linked if not pings.may_still_answer(core, peer, pings.STATE)]
    if transfer.tables is None and core.now >= transfer.root_due and free:
        transfer.root_due = core.now + 5 * core.status_interval
        for peer in free:
            send_question(core, transfer, peer, ())
    if transfer.parted is not None and core.now >= transfer.turns_at + time_for_any_answer(core):
        transfer.turns_at = core.now + 5 * core.status_interval
        transfer.turn_over()
    first = core.transfer_turn % max(1, len(peers))
    for peer in peers[first:] + peers[:first]:
        if len(transfer.asked) + PATHS_MAX > ASKED_MAX:
            return
        if peer in free and peer not in transfer.questions and core.now >= transfer.rests.get(peer, 0):
            question(core, transfer, peer)


def question(core: Core, transfer: Transfer, peer: int) -> None:
    """Request the next nodes from a peer, and ask it nothing more for `REST` microseconds, to limit its load."""
    paths = transfer.take(peer, share_of(core, transfer, peer))
    if paths:
        core.transfer_turn += 1
        transfer.rests[peer] = core.now + REST
        transfer.questions[peer] = core.now + 5 * core.status_interval + time_for_answer(core, peer)
        send_question(core, transfer, peer, paths)


def time_for_answer(core: Core, peer: int) -> int:
    """Return the network delay for a full-size response from a peer. Pass this replica's own id for the delay of the (f
    + 1)-th slowest link."""
    return core.links.to(peer).answering(pieces.PIECES_BYTES_MAX)


def time_for_any_answer(core: Core) -> int:
    """Return the network delay to allow for the next response from any peer (LINK-9)."""
    earned = max((pings.time_earned(core, peer, pings.STATE) for peer in core.links.opened), default=0)
    return time_for_answer(core, core.replica_id) + earned


def share_of(core: Core, transfer: Transfer, peer: int) -> int:
    """Return how many nodes to request from a peer. On slow links they are split evenly: a response may hold only a
    few, and the other links would sit idle if one peer were assigned them all."""
    if not core.links.to(peer).block_time:
        return PATHS_MAX
    outstanding = len(transfer.wanted) + len(transfer.asked)
    return min(PATHS_MAX, 1 + outstanding // (core.replica_count - 1))


def send_question(core: Core, transfer: Transfer, peer: int, paths: tuple[Path, ...]) -> None:
    """Request these nodes from a peer, or the root entry if *paths* is empty."""
    core.send(peer, FetchState(transfer.sequence_number, paths, core.replica_id))
    pings.asked(core, peer, [pings.STATE], pieces.PIECES_BYTES_MAX)


def others(core: Core) -> list[int]:
    """All other replicas."""
    return [replica for replica in range(core.replica_count) if replica != core.replica_id]


def on_fetch_state(core: Core, opened: Opened) -> None:
    """ST-2: answer FETCH with nodes of a local checkpoint, and pin it for the sender for a bounded time. If it has
    been discarded, keep the next ones longer."""
    message = opened.message
    assert isinstance(message, FetchState)
    if message.sequence_number == NO_CHECKPOINT:
        if part := pieces.look_up_sources(core, message.replica, message.paths):
            core.send(message.replica, StatePieces(NO_CHECKPOINT, message.paths, core.replica_id), part)
        return
    held = core.checkpoints.held.get(message.sequence_number)
    if held is None and message.sequence_number < core.log.low_watermark:
        core.checkpoints.linger_until = core.now + PIN_INTERVALS * core.status_interval
        return
    is_damaged = core.diverged_at == message.sequence_number
    if held is None or not held.has_state or is_damaged or message.replica == core.replica_id:
        admission.refuse(core, message, admission.NOT_HELD)
        return
    if not allowance.may_answer(core, message.replica):
        admission.refuse(core, message, admission.TOO_MUCH)
        return
    pin(core, message.replica, message.sequence_number)
    grant_lease(core, message.replica, message.sequence_number)
    found = pieces.look_up(
        core, message.replica, message.sequence_number, message.paths, lambda: pieces.root_entry_of(held)
    )
    allowance.charge(core, message.replica, NODE_CHARGE * len(message.paths), found.size)
    core.send(message.replica, StatePieces(message.sequence_number, found.paths, core.replica_id), found.pieces)


def grant_lease(core: Core, peer: int, after: int) -> None:
    """GC-2: keep the decided batches above sequence number *after* for a peer, for a bounded time."""
    core.backlog.leases[peer] = Lease(after, core.now + PIN_INTERVALS_MAX * core.status_interval)


def pin(core: Core, peer: int, sequence_number: int) -> None:
    """Keep a checkpoint while a peer fetches it: one for each peer, for a bounded time."""
    present = core.pins.get(peer)
    is_same = present is not None and present[0] == sequence_number
    since = present[1] if present is not None and is_same else core.now
    until = min(core.now + PIN_INTERVALS * core.status_interval, since + PIN_INTERVALS_MAX * core.status_interval)
    core.pins[peer] = (sequence_number, since, until)


def on_state_pieces(core: Core, opened: Opened) -> None:
    """ST-3: accept the requested tree nodes. Each must have the digest that its parent names."""
    message = opened.message
    assert isinstance(message, StatePieces)
    pings.answered(core, message.replica, opened.envelope.attachments)
    transfer = core.transfer
    if transfer is None or transfer.sequence_number != message.sequence_number:
        admission.refuse(core, message, admission.UNWANTED)
        return
    attached = opened.envelope.attachments
    if not message.paths and attached:
        take_root(core, transfer, message, attached)
        return
    if len(attached) != len(message.paths):
        admission.refuse(core, message, "its paths and pieces do not match")
        return
    if sum(path[-1:] == (PARTS,) for path in message.paths) > 1:
        admission.refuse(core, message, "it calls several nodes too large at once")
        return
    for path, data in zip(message.paths, attached, strict=True):
        if parted_node_of(path) is None:
            reason = take_node(core, transfer, path, data)
        else:
            reason = take_part(core, transfer, path, data, message.replica)
        if reason is not None:
            admission.refuse(core, message, reason)
    transfer.end_question(message.replica)


def take_node(core: Core, transfer: Transfer, path: Path, data: bytes) -> Reason:
    """Verify and store a missing node, whichever peer it was requested from. Return a reason if it is invalid."""
    digest = transfer.digest_of(path)
    if digest is None:
        return None
    kind = kind_of_node(path, data, digest)
    if kind is None:
        return WRONG_PIECE
    transfer.fetched_bytes += len(data)
    transfer.fetched_nodes += 1
    transfer.note_answer(core.now, core.status_interval)
    add_node(core, transfer, path, Node(digest, kind, data))
    return None


def add_node(core: Core, transfer: Transfer, path: Path, node: Node) -> None:
    """Store a verified node, and queue its children that differ."""
    if (tree := core.hooks.stored_tree) is not None:
        tree.stage(path, node.digest, node.data)
        transfer.want_no_more(path)
        return
    transfer.add(path, node)
    if node.kind is NodeKind.INNER:
        want_children(core, transfer, path, node.data)


def take_part(core: Core, transfer: Transfer, path: Path, data: bytes, peer: int) -> Reason:
    """ST-6: accept a part of a large node, or its part list."""
    node = parted_node_of(path)
    assert node is not None
    if path[-1] == PARTS and may_have_parts(node):
        digest = transfer.digest if node == ROOT_ENTRY and transfer.tables is None else transfer.digest_of(node)
        if digest is not None:
            transfer.expect_parts(node, digest, core.quorums.weak)
    parted = transfer.parted
    if parted is None or parted.path != node:
        return None
    reason = None if parted.put(peer, path, data) else WRONG_PIECE
    transfer.fetched_bytes += len(data)
    while transfer.parted is parted and (whole := parted.whole()) is not None:
        if not take_whole(core, transfer, node, whole):
            core.refuse("STATE", WRONG_PARTS, ", ".join(map(str, sorted(parted.refute()))))
    for liar in parted.liars:
        transfer.rests[liar] = core.now + PIN_INTERVALS * core.status_interval
    if peer not in parted.liars:
        transfer.note_answer(core.now, core.status_interval)
        transfer.turns_at = transfer.root_due = core.now + 5 * core.status_interval
    return reason


def take_whole(core: Core, transfer: Transfer, path: Path, data: bytes) -> bool:
    """Verify and store a node that was reassembled from parts. Return whether it is valid."""
    if path != ROOT_ENTRY:
        return take_node(core, transfer, path, data) is None
    try:
        entry = msgspec.msgpack.decode(data, type=tuple[bytes, bytes])
    except msgspec.DecodeError:
        return False
    return add_root(core, transfer, entry) is None


def take_root(core: Core, transfer: Transfer, message: StatePieces, attached: tuple[bytes, ...]) -> None:
    """Handle a root entry that arrived in one piece."""
    if transfer.tables is None and len(attached) == 2:
        reason = add_root(core, transfer, (attached[0], attached[1]))
        if reason is not None:
            admission.refuse(core, message, reason)


def add_root(core: Core, transfer: Transfer, entry: tuple[bytes, bytes]) -> Reason:
    """Accept the root entry (the tables and the service's digest) if it matches the target checkpoint's digest."""
    try:
        tables = decode_snapshot(entry[0])
    except MalformedMessage:
        return "the tables of a checkpoint are malformed"
    if checkpoint_digest(entry[1], tables.digest()) != transfer.digest:
        return "a checkpoint does not have the digest that is vouched for"
    transfer.tables, transfer.service_digest = tables, entry[1]
    transfer.note_answer(core.now, core.status_interval)
    transfer.end_parts(ROOT_ENTRY)
    if (tree := core.hooks.stored_tree) is not None:
        tree.gather(entry[1])
    else:
        want_if_different(core, transfer, [((), entry[1], local_digest(core, transfer))])
    return None


def local_digest(core: Core, transfer: Transfer) -> bytes | None:
    """Return the root digest of the local service tree, assuming that the root is an inner node, or None if it is
    unavailable."""
    data = guard.fetch(core, transfer.base, ())
    return None if data is None else inner_digest((), data)


def want_children(core: Core, transfer: Transfer, path: Path, data: bytes) -> None:
    """Queue the children that differ from the local ones. The root's number of children can change (`state.forest`); an
    absent child counts as empty."""
    own_node = guard.fetch(core, transfer.base, path) or b""
    is_alike = len(own_node) == len(data) or (not path and len(own_node) % DIGEST_SIZE == 0)
    own = child_digests(own_node) if is_alike else []
    pairs = zip_longest(child_digests(data), own, fillvalue=EMPTY)
    want_if_different(core, transfer, [((*path, index), theirs, own) for index, (theirs, own) in enumerate(pairs)])


def want_if_different(core: Core, transfer: Transfer, nodes: Iterable[tuple[Path, bytes, bytes | None]]) -> None:
    """Queue the nodes that differ from the local ones, or are damaged here (DISK-5). Empty nodes, and those already
    fetched for an earlier checkpoint, are not requested."""
    for path, digest, own in nodes:
        if digest == own and path not in core.scrub.damaged:
            continue
        known = transfer.known.pop(path, None)
        if digest == EMPTY:
            transfer.leaves[path] = b""
        elif known is not None and known.digest == digest:
            add_node(core, transfer, path, known)
        else:
            transfer.wanted[path] = digest


def finish(core: Core, transfer: Transfer) -> None:
    """ST-4: install the checkpoint, and go on from there (facts 4.5)."""
    assert transfer.tables is not None
    sequence_number = transfer.sequence_number
    core.transfer = None
    try:
        install(core, transfer)
    except Exception as error:  # noqa: BLE001 - whatever a service raises
        guard.postpone_checkpoint(core, sequence_number, error)
        core.diverged_at = sequence_number
        return
    root = guard.fetch(core, sequence_number, ())
    if root is None or kind_of_node((), root, transfer.service_digest) is None:
        # The local state was silently corrupted, so none of it can be trusted. Fetch everything.
        core.refuse("STATE", "the own state is damaged; it is fetched whole", core.replica_id)
        core.service.install(sequence_number, {(): b""})
        core.diverged_at = sequence_number
        begin(core)
        return
    core.scrub.damaged.clear()
    before, recovered = core.tables.access.revoked(), core.tables.recoveries.rows
    core.tables.restore(transfer.tables)
    for client in sorted(core.tables.access.revoked() - before):
        shut_out(core, client)
    core.tables.snapshot()
    reconfiguration.notice(core)
    core.last_executed = core.reads.changed_at = sequence_number
    core.reads.promised = max(core.reads.promised, sequence_number)
    keep_claims(core, sequence_number)
    core.diverged_at = core.guard.checkpoint = None
    core.checkpoints.held[sequence_number] = HeldCheckpoint(transfer.digest, transfer.service_digest, transfer.tables)
    core.checkpoints.lost = None
    core.timers.stuck_rounds, core.timers.wrong_since = 0, None
    checkpoints.take_back(core)
    adopt_checkpoint(core, sequence_number, transfer)
    epochs.rise_to_fetched(core, recovered)
    for waiting in core.waiting.oldest_first():
        if is_executed(core, waiting.request):
            core.waiting.executed(waiting.request)
    core.note("state-fetched", sequence_number=sequence_number, fetched_bytes=transfer.fetched_bytes)


def install(core: Core, transfer: Transfer) -> None:
    """Install the fetched state in the service, from memory or from the nodes staged on its disk."""
    core.awaits.invalidate()
    if (tree := core.hooks.stored_tree) is not None:
        tree.adopt(transfer.sequence_number)
        core.service.revert()  # to the adopted checkpoint: that tells a service to drop its caches
    else:
        core.service.install(transfer.sequence_number, transfer.leaves)
    if core.diverged_at is not None and core.hooks.state_was_repaired is not None:
        core.hooks.state_was_repaired()


def keep_claims(core: Core, fetched: int) -> None:
    """Keep the digests of this replica's older checkpoints, so that the next VIEW-CHANGE names them: with this
    replica's vote one of them may be stable elsewhere. If the state was damaged, only the stable one is kept."""
    stable = core.log.low_watermark
    last = stable if core.diverged_at is not None else fetched
    core.checkpoints.held = {number: held for number, held in core.checkpoints.held.items() if stable <= number <= last}
    for held in core.checkpoints.held.values():
        held.has_state = False


def adopt_checkpoint(core: Core, sequence_number: int, transfer: Transfer) -> None:
    """Persist a fetched checkpoint and broadcast CHECKPOINT. Make it stable only if a quorum has signed it (CP-3)."""
    assert transfer.tables is not None
    tables = encode_snapshot(transfer.tables)
    core.persist(CheckpointRecord(sequence_number, transfer.digest, transfer.service_digest, tables))
    said = checkpoints.say(core, sequence_number, transfer.digest)
    if said is not None:
        core.checkpoints.vouchers.add(*said)
    vouching = max(
        core.checkpoints.vouchers.frames(Target(sequence_number, transfer.digest)), transfer.certificate, key=len
    )
    if sequence_number > core.log.low_watermark and len(vouching) >= core.quorums.quorum:
        checkpoints.stabilise(core, sequence_number, vouching)
    elif sequence_number > core.log.low_watermark:
        if said is not None:
            checkpoints.record(core, *said)
    else:
        core.persist(StableRecord(sequence_number, transfer.digest, core.checkpoints.stable_certificate))
        core.persist(Forget(sequence_number))
    core.next_sequence_number = max(core.next_sequence_number, sequence_number + 1)


def release_pins(core: Core) -> None:
    """Release the checkpoints whose pins have expired, or that have lingered long enough."""
    expired = [peer for peer, (_, _, until) in core.pins.items() if core.now >= until]
    for peer in expired:
        del core.pins[peer]
        core.parted.pop(peer, None)
    if expired or core.checkpoints.lingering:
        checkpoints.release_old(core)
