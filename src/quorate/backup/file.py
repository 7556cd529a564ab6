"""The backup file format. Files are streamed node by node, and never held in memory.

    magic, checksum, version, length     20 bytes; the checksum (CRC-32) covers them and what follows
    description                          msgpack: the cluster's public part, the checkpoint, its certificate
    length, tables                       the core's replicated tables
    length, supplement                   format 2 only: what no quorum certifies, signed by who made the backup
    kind, length, node                   each node of the service's tree that is not empty, parents before children
    SHA-256                              of all of it

Each node is verified against the digest in its parent, and the root and tables against the certificate. So paths need
not be stored, and no byte is used unverified. The checksums protect the unsigned parts, and distinguish corruption from
forgery.
"""

from __future__ import annotations

import os
from collections.abc import Iterator, Sequence
from hashlib import sha256
from pathlib import Path as FilePath
from struct import Struct
from typing import BinaryIO, Final
from zlib import crc32

import msgspec

from quorate import features
from quorate.auth.keys import KeyPair
from quorate.backup.supplement import Signed, Supplement, sign, statement
from quorate.config import ClusterConfiguration
from quorate.core.tables import TablesSnapshot, decode_snapshot, encode_snapshot
from quorate.core.vouchers import Target
from quorate.errors import BackupRefused, ConfigurationError, MalformedMessage
from quorate.host.system import drop_cache
from quorate.messages.digests import checkpoint_digest
from quorate.messages.protocol import REPLICAS_MAX, Digest, Natural
from quorate.messages.tree import DIGEST_SIZE, EMPTY, NodeKind, Path, child_digests, kind_of_node

FORMAT: Final = 2
"""The version of the file. A newer one is refused; magic, checksum, version and length stay where they are. A backup
without a supplement is written in format 1."""
MAGIC: Final = b"\x89QRT-BAK"
INCREMENT_MAGIC: Final = b"\x89QRT-INC"
HEADER: Final = Struct(">8sIII")
_CHECKSUM: Final = slice(8, 12)
LENGTH: Final = Struct(">Q")
_NODE: Final = Struct(">cI")
_CHILD: Final = Struct(f">I{DIGEST_SIZE}s")
_COUNT: Final = Struct(">I")
TRAILER_BYTES: Final = 32
CHILDREN_MAX: Final = 1 << 16
WRONG_CHECKSUM: Final = "its last checksum is not that of its contents"
_DEPTH_MAX: Final = 16
_CHECKSUM_CHUNK_BYTES: Final = 1 << 20
_INNER: Final[bytes] = NodeKind.INNER.value
_LEAF: Final[bytes] = NodeKind.LEAF.value


class Description(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """The backup's header: its cluster, checkpoint and certificate."""

    cluster: bytes
    """The public part of the cluster's configuration, as JSON."""
    sequence_number: Natural
    digest: Digest
    service_digest: Digest
    certificate: tuple[bytes, ...]
    """The frames of CHECKPOINTs."""

    @property
    def target(self) -> Target:
        """The sequence number and digest of the backup's checkpoint."""
        return Target(self.sequence_number, self.digest)


_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(Description).decode


def canonical_tables(tables: TablesSnapshot) -> bytes:
    """Encode the tables with sorted rows, so that equal tables give equal bytes."""
    return encode_snapshot(msgspec.structs.replace(tables, rows=dict(sorted(tables.rows.items()))))


class BackupWriter:
    """Writes a backup file. The caller must verify the nodes and add them in order."""

    magic, format = MAGIC, FORMAT

    def __init__(
        self,
        file: BinaryIO,
        description: Description,
        tables: TablesSnapshot,
        supplement: Supplement | None = None,
        makers: Sequence[KeyPair] = (),
    ) -> None:
        self._file = file
        self._hash = sha256()
        self.written = 0
        encoded = _encode(description)
        if supplement is not None and self.format == FORMAT and tables.state_format < features.LIBRARIES_IN_BACKUPS:
            supplement = msgspec.structs.replace(supplement, libraries={})
        version = 1 if supplement is None and self.format == FORMAT else self.format
        header = HEADER.pack(self.magic, 0, version, len(encoded))
        checksum = crc32(header + encoded).to_bytes(4, "big")
        self._write(header[: _CHECKSUM.start] + checksum + header[_CHECKSUM.stop :] + encoded)
        self._write_block(canonical_tables(tables))
        if version > 1:
            self._write_block(b"" if supplement is None else _encode(sign(encoded, supplement, makers)))

    def add(self, kind: NodeKind, data: bytes) -> None:
        """Append a node. Nodes must come in path order, parents before children."""
        body = _pack_children(data) if kind is NodeKind.INNER else data
        self._write(_NODE.pack(kind.value, len(body)) + body)

    def end(self) -> None:
        """Write the final checksum and flush the file."""
        self._file.write(self._hash.digest())
        self.written += TRAILER_BYTES
        self._file.flush()

    def _write_block(self, data: bytes) -> None:
        self._write(LENGTH.pack(len(data)))
        self._write(data)

    def _write(self, data: bytes) -> None:
        self._hash.update(data)
        self._file.write(data)
        self.written += len(data)


class BackupReader:
    """Reads a backup file, and verifies its contents against the checkpoint digest.

    Raises BackupRefused if the file is corrupt, and ConfigurationError if it is not a backup or has a newer format. The
    signatures of the digest and the supplement are checked by `verification.verify`.
    """

    magic, format = MAGIC, FORMAT

    def __init__(self, file: BinaryIO, name: str) -> None:
        self._file = file
        self.name: Final = name
        self._hash = sha256()
        self.size: Final = os.fstat(file.fileno()).st_size
        self.position = 0
        self.version, encoded = self._read_header()
        self.description: Final = self._decode_description(encoded)
        self.configuration: Final = self._read_configuration()
        self.tables: Final = self._read_tables()
        block = b"" if self.version == 1 else self._read_block()
        has_supplement = bool(block) or self.version == FORMAT
        signed = self._decode_signed(block) if has_supplement else Signed(_encode(Supplement()), ())
        self.supplement: Final = self._decode_supplement(signed.supplement)
        self.signatures: Final = signed.signatures
        self.statement: Final = statement(encoded, signed.supplement) if has_supplement else None
        """The bytes that `signatures` sign, or None if the file has no supplement."""
        self._unsought: list[Path] = [] if self.description.service_digest == EMPTY else [()]

    def leaves(self) -> Iterator[tuple[Path, bytes]]:
        """Yield the leaves in path order. The file is fully verified only once the iterator is exhausted."""
        root = self.description.service_digest
        unread: list[tuple[Path, bytes]] = [] if root == EMPTY else [((), root)]
        while unread:
            path, digest = unread.pop()
            at = self.position
            kind, data = self._read_node(path)
            if len(path) > _DEPTH_MAX or kind_of_node(path, data, digest) is not kind:
                raise self.refused(f"the node {list(path)} at byte {at} is not the one that is vouched for")
            if kind is NodeKind.LEAF:
                yield path, data
                continue
            children = [((*path, child), part) for child, part in enumerate(child_digests(data)) if part != EMPTY]
            unread += reversed(children)
        self._end()

    def seek_node(self, path: Path, with_leaves: bool) -> tuple[NodeKind, bytes]:
        """Return one node unverified, in place of `leaves`; an empty leaf if there is none. Paths must ascend. Leaves
        on the way are not read, nor is this one unless *with_leaves*."""
        while self._unsought and self._unsought[-1] <= path:
            at, header = self._unsought.pop(), self._file.read(_NODE.size)
            if header[:1] == _LEAF and (at != path or not with_leaves):
                self._file.seek(int.from_bytes(header[1:]), os.SEEK_CUR)
                continue
            self.position = self._file.seek(-len(header), os.SEEK_CUR)
            kind, data = self._read_node(at)
            if kind is NodeKind.INNER:
                self._unsought += reversed([(*at, n) for n, one in enumerate(child_digests(data)) if one != EMPTY])
            if at == path:
                return kind, data
        return NodeKind.LEAF, b""

    def _read_header(self) -> tuple[int, bytes]:
        header = self._read(HEADER.size) if self.size >= HEADER.size else b""
        if header[:8] == INCREMENT_MAGIC != self.magic:
            raise ConfigurationError(f"{self.name} is an increment, which needs the files before it: name its folder")
        if header[:8] != self.magic:
            raise ConfigurationError(f"{self.name} is no backup of Quorate's, or its first bytes are rotten")
        _, checksum, version, length = HEADER.unpack(header)
        encoded = self._read(length)
        blank = header[: _CHECKSUM.start] + bytes(4) + header[_CHECKSUM.stop :]
        if crc32(blank + encoded) != checksum:
            raise self.refused("its header is rotten")
        if not 1 <= version <= self.format:
            raise ConfigurationError(
                f"{self.name} has format {version}; this version of Quorate reads formats 1 to {self.format}: "
                "use a newer version"
            )
        return version, encoded

    def _decode_description(self, encoded: bytes) -> Description:
        try:
            return _decode(encoded)
        except msgspec.DecodeError as error:
            raise self.refused(f"its description is none: {error}") from None

    def _read_configuration(self) -> ClusterConfiguration:
        try:
            return msgspec.json.decode(self.description.cluster, type=ClusterConfiguration)
        except (msgspec.DecodeError, ConfigurationError, UnicodeDecodeError, RecursionError) as error:
            raise self.refused(f"its description of the cluster is none: {error}") from None

    def _read_tables(self) -> TablesSnapshot:
        encoded = self._read_block()
        try:
            tables = decode_snapshot(encoded)
        except MalformedMessage as error:
            raise self.refused(str(error)) from None
        description = self.description
        if checkpoint_digest(description.service_digest, tables.digest()) != description.digest:
            raise self.refused("its client and access tables are not those that are vouched for")
        return tables

    def _decode_signed(self, encoded: bytes) -> Signed:
        try:
            return msgspec.msgpack.decode(encoded, type=Signed)
        except (msgspec.DecodeError, RecursionError) as error:
            raise self.refused(f"its supplement is none: {error}") from None

    def _decode_supplement(self, encoded: bytes) -> Supplement:
        try:
            return msgspec.msgpack.decode(encoded, type=Supplement)
        except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
            raise self.refused(f"its supplement is none: {str(error)[:200]}") from None

    def _read_node(self, path: Path) -> tuple[NodeKind, bytes]:
        at = self.position
        tag, length = _NODE.unpack(self._read(_NODE.size))
        body = self._read(length)
        if tag == _LEAF:
            return NodeKind.LEAF, body
        data = _unpack_children(body) if tag == _INNER else None
        if data is None:
            raise self.refused(f"the node {list(path)} at byte {at} is none")
        return NodeKind.INNER, data

    def _end(self) -> None:
        digest = self._hash.digest()
        if self.size - self.position != TRAILER_BYTES:
            raise self.refused("something stands behind its end")
        if self._file.read(TRAILER_BYTES) != digest:
            raise self.refused(WRONG_CHECKSUM)
        self.position = self.size

    def _read_block(self) -> bytes:
        return self._read(LENGTH.unpack(self._read(LENGTH.size))[0])

    def _read(self, length: int) -> bytes:
        if length > self.size - TRAILER_BYTES - self.position:
            raise self.refused("its end was cut off, or a length in it is rotten")
        data = self._file.read(length)
        if len(data) != length:
            raise self.refused("it became shorter while it was read")
        self.position += length
        self._hash.update(data)
        return data

    def refused(self, what: str) -> BackupRefused:
        """Build a BackupRefused error prefixed with the file's name."""
        return BackupRefused(f"{self.name}: {what}")


def matches_checksum(path: FilePath) -> bool:
    """Whether a backup or an increment can be read from the disk, and ends with the checksum of its contents."""
    try:
        with path.open("rb") as file:
            drop_cache(file.fileno())  # a restore after a loss will not have the cached copy
            checksum, size = sha256(), os.fstat(file.fileno()).st_size - TRAILER_BYTES
            for start in range(0, size, _CHECKSUM_CHUNK_BYTES):
                checksum.update(file.read(min(_CHECKSUM_CHUNK_BYTES, size - start)))
            return file.read() == checksum.digest()
    except OSError:
        return False


def describe(
    configuration: ClusterConfiguration, target: Target, service_digest: bytes, certificate: tuple[bytes, ...]
) -> Description:
    """Build a backup's header. *configuration* must be the public part of the cluster's configuration."""
    assert len(certificate) <= REPLICAS_MAX
    return Description(configuration.as_json(), target.sequence_number, target.digest, service_digest, certificate)


def _pack_children(data: bytes) -> bytes:
    """Encode an inner node without its empty children, which are the majority in a small state."""
    children = child_digests(data)
    packed = [_CHILD.pack(child, digest) for child, digest in enumerate(children) if digest != EMPTY]
    return _COUNT.pack(len(children)) + b"".join(packed)


def _unpack_children(body: bytes) -> bytes | None:
    """Decode the output of `_pack_children`. Returns None if it is malformed or not canonical."""
    count = int.from_bytes(body[: _COUNT.size], "big")
    entries = body[_COUNT.size :]
    if len(body) < _COUNT.size or len(entries) % _CHILD.size or count > CHILDREN_MAX:
        return None
    node = bytearray(count * DIGEST_SIZE)
    last = -1
    for child, digest in _CHILD.iter_unpack(entries):
        if not last < child < count or digest == EMPTY:
            return None
        node[child * DIGEST_SIZE : (child + 1) * DIGEST_SIZE] = digest
        last = child
    return bytes(node)
