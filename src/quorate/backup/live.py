"""Online backup of a running cluster. Only data certified by a quorum is trusted.

The cluster is first driven to a checkpoint that includes every acknowledged operation. The nodes of a certified
checkpoint are then fetched from all replicas, and verified before they are written. Faulty replicas are excluded, and
slow ones avoided. If no replica holds the checkpoint any more, the backup restarts from a newer one.
"""

from __future__ import annotations

import asyncio
import secrets
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager
from pathlib import Path as FilePath
from typing import BinaryIO, Final, NamedTuple

from quorate.auth.keys import KeyPair
from quorate.backup.certificate import Epochs, Voucher, public_part
from quorate.backup.differences import Difference
from quorate.backup.file import BackupWriter, Description, describe
from quorate.backup.gathering import Gathering, Node
from quorate.backup.large_nodes import complete
from quorate.backup.supplement import Supplement
from quorate.backup.verification import may_sign, without_trust
from quorate.client.aio import AsyncClient
from quorate.client.backups import Pieces
from quorate.core.quorum import quorums_of
from quorate.core.tables import TablesSnapshot, decode_snapshot
from quorate.core.vouchers import Target
from quorate.errors import MalformedMessage, PermissionDenied, RequestFailed, RequestTimeout
from quorate.messages.access import STATE_FORMAT
from quorate.messages.digests import checkpoint_digest
from quorate.messages.protocol import BACKUP_PATHS_MAX, BackupAnswer
from quorate.messages.tree import NodeKind, Path

ANSWER_SECONDS: Final = 2.0
GRACE_SECONDS: Final = 0.3
"""Time to wait for the other replicas' checkpoints after the first is found."""
PAUSE_SECONDS: Final = 0.1
"""Delay before retrying a busy replica."""
STRIKES_MAX: Final = 5
BUSY_MAX: Final = 100
NONCE_BITS: Final = 62


class Progress(NamedTuple):
    """A progress report for display."""

    what: str
    nodes: int
    written: int


Tell = Callable[[Progress], None]
_Write = Callable[[Node], object]


class Offer(NamedTuple):
    """A checkpoint that a replica claims to hold. It is self-consistent, but untrusted until it has a certificate."""

    target: Target
    tables: TablesSnapshot
    epochs: Epochs
    service_digest: bytes


class Result(NamedTuple):
    """The outcome of a backup."""

    target: Target
    signers: list[int]
    liars: list[int]
    """Replicas that sent invalid data."""
    written: int
    remarks: tuple[str, ...] = ()
    """Notes for the operator about the folders that were read."""
    folder: FilePath | None = None
    """The folder whose checkpoint was taken."""
    makers: Sequence[KeyPair] = ()
    """The key pairs of the replicas that signed the backup."""
    different: Sequence[Difference] = ()
    """The batches whose results in the backed-up state differ from those that clients were told."""


async def pass_checkpoint(client: AsyncClient, advance: Callable[[str], None]) -> int:
    """Submit no-ops up to the next checkpoint, and return its number. It covers all acknowledged operations."""
    interval = client.configuration.settings.checkpoint_interval
    number = await client.access.mark()
    lowest = -(-number // interval) * interval
    while number < lowest:
        advance(f"waiting for a checkpoint, at {number:,} of {lowest:,}")
        number = await client.access.mark()
    return lowest


class LiveBackup:
    """Makes one backup."""

    def __init__(
        self,
        client: AsyncClient,
        tell: Tell,
        patience: float,
        beside: tuple[Supplement, KeyPair] | None = None,
        nonce: int = 0,
    ) -> None:
        self._client = client
        self._beside = beside
        """The supplement, and the key that signs it."""
        self._configuration = client.configuration
        self._quorums = quorums_of(self._configuration.replica_count)
        self._voucher = Voucher(self._configuration)
        self._tell = tell
        self._patience = patience
        self._nonce = nonce or secrets.randbits(NONCE_BITS)
        self._frames: dict[Target, dict[int, bytes]] = {}
        """The valid CHECKPOINT frames received, by checkpoint and signer."""
        self._liars: set[int] = set()
        self._slow: set[int] = set()
        """Replicas that timed out repeatedly. Checkpoints that only they hold are chosen last."""
        self._refusing: set[int] = set()
        """Replicas that deny this client administrator access."""
        self._unreadable: set[int] = set()
        """Replicas whose checkpoint has a form that this version does not know."""
        self._changed = asyncio.Event()
        self._nodes = self._bytes = 0
        self._watch: asyncio.Timeout | None = None

    async def run(self, file: BinaryIO, as_it_is: bool) -> Result:
        """Write the backup to *file*, which is empty. With *as_it_is*, use the current stable checkpoint: the cluster
        need not order anything, and the latest operations may not be in it. Raises RequestFailed."""
        async with self._patiently():
            lowest = 1 if as_it_is else await pass_checkpoint(self._client, self._advance)
            while True:
                offer = await self._survey(lowest)
                written = await self._fetch(offer, file)
                if written:
                    signers = sorted(self._frames[offer.target])
                    return Result(offer.target, signers, sorted(self._liars), written)

    async def leaves(self) -> tuple[Offer, dict[Path, bytes]]:
        """Fetch a new checkpoint into memory. Raises RequestFailed."""
        leaves: dict[Path, bytes] = {}

        def keep(node: Node) -> None:
            if node.kind is NodeKind.LEAF:
                leaves[node.path] = node.data

        async with self._patiently():
            return await self._gather_new(keep, leaves.clear), leaves

    async def _gather_new(
        self, write: _Write, discard: Callable[[], None], earlier: Callable[[Path], bytes] = lambda path: b""
    ) -> Offer:
        """Pass the nodes of a new checkpoint to *write*. If it is lost meanwhile, call *discard* and begin again."""
        lowest = await pass_checkpoint(self._client, self._advance)
        while True:
            offer = await self._survey(lowest)
            if await self._gather(offer, Gathering(offer.service_digest, earlier), write):
                return offer
            discard()

    @asynccontextmanager
    async def _patiently(self) -> AsyncIterator[None]:
        """Raise RequestTimeout if the block makes no progress for too long."""
        try:
            async with asyncio.timeout(self._patience) as self._watch:
                yield
        except TimeoutError:
            raise RequestTimeout(
                f"nothing came for {self._patience:g} seconds: `quorate status` shows the replicas. With --stable the "
                "cluster need not order anything; if it is stopped, name the folders of its replicas instead. If they "
                "have diverged, run `quorate repair`"
            ) from None

    def _advance(self, what: str, written: int = 0) -> None:
        assert self._watch is not None
        self._watch.reschedule(asyncio.get_running_loop().time() + self._patience)
        self._tell(Progress(what, self._nodes, written))

    # ------------------------------------------------------------------------------------- what is held

    async def _survey(self, lowest: int) -> Offer:
        """Poll until a checkpoint at or above *lowest* is certified, and return the most widely held one."""
        while True:
            offers = await self._ask_all(lowest)
            vouched = {replica: offer for replica, offer in offers.items() if self._is_vouched(offer, lowest)}
            if vouched:
                holders = Counter(offer.target for replica, offer in vouched.items() if replica not in self._slow)
                best = max(vouched.values(), key=lambda offer: (holders[offer.target], offer.target.sequence_number))
                self._advance(f"fetching checkpoint {best.target.sequence_number:,}")
                return best
            if len(self._refusing) >= self._quorums.weak:
                raise PermissionDenied(
                    "this client is no administrator: only one may make a backup, which has all data"
                )
            if len(self._unreadable) >= self._quorums.weak:
                raise RequestFailed(
                    f"replicas {', '.join(map(str, sorted(self._unreadable)))} hold checkpoints that this version of "
                    "Quorate cannot check: make the backup with the replicas' version"
                )
            await asyncio.sleep(PAUSE_SECONDS)

    async def _ask_all(self, lowest: int) -> dict[int, Offer]:
        """Ask each replica for its stable checkpoint. Once one is certified, wait only `GRACE_SECONDS` for the other
        replicas."""
        offers: dict[int, Offer] = {}
        asked = {asyncio.create_task(self._ask_for_root(replica)): replica for replica in self._believable()}
        waiting = set(asked)
        while waiting:
            found = any(self._is_vouched(offer, lowest) for offer in offers.values())
            done, waiting = await asyncio.wait(
                waiting,
                timeout=GRACE_SECONDS if found else None,
                return_when=asyncio.ALL_COMPLETED if found else asyncio.FIRST_COMPLETED,
            )
            for task in done:
                offer = task.result()
                if offer is not None:
                    offers[asked[task]] = offer
            if found:
                break
        await _cancel(waiting)
        return offers

    def _believable(self) -> list[int]:
        return [replica for replica in range(self._configuration.replica_count) if replica not in self._liars]

    def _is_vouched(self, offer: Offer, lowest: int) -> bool:
        known = self._frames.get(offer.target, {})
        return offer.target.sequence_number >= lowest and len(known) >= self._quorums.quorum

    async def _ask_for_root(self, replica: int) -> Offer | None:
        try:
            pieces = await self._fetch_pieces(replica, 0, ())
        except RequestFailed:
            return None
        if pieces.answer == BackupAnswer.NO_ADMINISTRATOR:
            self._refusing.add(replica)
        if pieces.answer != BackupAnswer.GIVEN:
            return None
        offer = _offer_of(pieces)
        if offer is None or offer.tables.state_format > STATE_FORMAT:
            self._unreadable.add(replica)
            self._liars.add(replica)
            return None
        frames = self._frames.setdefault(offer.target, {})
        for frame in pieces.data[2 : 2 + 2 * self._configuration.replica_count]:
            signer = self._voucher.signer(offer.target, offer.epochs, frame)
            if signer is not None:
                frames.setdefault(signer, frame)
        return offer

    # ------------------------------------------------------------------------------------- fetching it

    async def _fetch(self, offer: Offer, file: BinaryIO) -> int:
        """Download a checkpoint to *file*. Returns the bytes written, or 0 if no replica serves it any more."""
        file.seek(0)
        file.truncate()
        writer = BackupWriter(file, self._describe(offer), offer.tables, *self._signed_supplement(offer.tables))
        if not await self._gather(offer, Gathering(offer.service_digest), lambda one: writer.add(one.kind, one.data)):
            return 0
        writer.end()
        return writer.written

    async def _gather(self, offer: Offer, gathering: Gathering, write: _Write) -> bool:
        """Pass a checkpoint's nodes to *write* in path order. Returns whether all came."""
        self._nodes = self._bytes = 0
        number = offer.target.sequence_number
        tasks = [asyncio.create_task(self._ask_on(replica, number, gathering, write)) for replica in self._believable()]
        waiting = set(tasks)
        try:
            while waiting and not gathering.is_complete:
                done, waiting = await asyncio.wait(waiting, return_when=asyncio.FIRST_COMPLETED)
                for task in done:
                    task.result()
        finally:
            await _cancel(waiting)
        return gathering.is_complete

    def _describe(self, offer: Offer) -> Description:
        certificate = tuple(frame for _, frame in sorted(self._frames[offer.target].items()))
        return describe(public_part(self._configuration), offer.target, offer.service_digest, certificate)

    def _signed_supplement(self, tables: TablesSnapshot) -> tuple[Supplement | None, list[KeyPair]]:
        """As much of the supplement as this client may sign by the checkpoint's *tables*, and its key."""
        if self._beside is not None:
            whole, key_pair = self._beside
            for supplement in (whole, without_trust(whole)):
                if supplement != Supplement() and may_sign(key_pair.public_key, supplement, tables):
                    return supplement, [key_pair]
        return None, []

    async def _ask_on(self, replica: int, number: int, gathering: Gathering, write: _Write) -> None:
        """Fetch nodes from one replica until the tree is complete or the replica stops serving them."""
        strikes = busy = 0
        while not gathering.is_complete and strikes < STRIKES_MAX and busy < BUSY_MAX:
            paths = gathering.take(BACKUP_PATHS_MAX)
            if not paths:
                self._changed.clear()
                await self._changed.wait()
                continue
            pieces = await self._ask_for_nodes(replica, number, paths)
            came = self._take_in(replica, pieces, gathering, write) if pieces is not None else 0
            gathering.give_back(paths)
            self._changed.set()
            if replica in self._liars or (pieces is not None and pieces.answer == BackupAnswer.NOT_HELD):
                return
            if came:
                strikes = busy = 0
            elif pieces is not None and pieces.answer == BackupAnswer.BUSY:
                busy += 1
                await asyncio.sleep(PAUSE_SECONDS)
            else:
                strikes += 1
                await asyncio.sleep(PAUSE_SECONDS * 2**strikes)
        if strikes == STRIKES_MAX:
            self._slow.add(replica)

    async def _ask_for_nodes(self, replica: int, number: int, paths: tuple[Path, ...]) -> Pieces | None:
        try:
            return await self._fetch_pieces(replica, number, paths)
        except RequestFailed:
            return None

    async def _fetch_pieces(self, replica: int, number: int, paths: tuple[Path, ...]) -> Pieces:
        """The answer of one replica; a node that is too large for one answer is fetched in parts."""
        pieces = await self._client.fetch_backup(replica, self._nonce, number, paths, ANSWER_SECONDS)
        held = pieces.sequence_number

        def ask(parts: tuple[Path, ...]) -> Awaitable[Pieces]:
            if self._watch is not None:
                self._advance("fetching a large value")
            return self._client.fetch_backup(replica, self._nonce, held, parts, ANSWER_SECONDS)

        return await complete(pieces, ask)

    def _take_in(self, replica: int, pieces: Pieces, gathering: Gathering, write: _Write) -> int:
        """Verify received nodes and write those that are next. Returns the number received, or 0 if any is invalid."""
        if len(pieces.paths) != len(pieces.data):
            if pieces.answer == BackupAnswer.GIVEN:
                self._liars.add(replica)
            return 0
        for path, data in zip(pieces.paths, pieces.data, strict=True):
            if not gathering.put(path, data):
                self._liars.add(replica)
                return 0
        for node in gathering.come_out():
            write(node)
            self._bytes += len(node.data)
        if pieces.paths:
            self._nodes += len(pieces.paths)
            self._advance("fetching", self._bytes)
        return len(pieces.paths)


def _offer_of(pieces: Pieces) -> Offer | None:
    """Parse a root entry. Returns None if it is malformed."""
    if len(pieces.data) < 2 or len(pieces.data[1]) != 32:
        return None
    try:
        tables = decode_snapshot(pieces.data[0])
        epochs = Epochs(tables)
    except MalformedMessage:
        return None
    digest = checkpoint_digest(pieces.data[1], tables.digest())
    return Offer(Target(pieces.sequence_number, digest), tables, epochs, pieces.data[1])


async def _cancel(tasks: set[asyncio.Task[Offer | None]] | set[asyncio.Task[None]]) -> None:
    for task in tasks:
        task.cancel()
    if tasks:
        await asyncio.wait(tasks)
