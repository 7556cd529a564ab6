"""Length-prefixed framing, and upper bounds on frame sizes. Pure.

Before each frame stands its length in four big-endian bytes. No memory is allocated because of an announced length.
A buffer holds at most what has come of one frame, and never more than the limit.
"""

from __future__ import annotations

from struct import Struct
from typing import Final

from quorate import native
from quorate.auth.authenticator import authentication_bytes
from quorate.config import ClusterConfiguration
from quorate.core.quorum import quorums_of
from quorate.errors import ConfigurationError, QuorateError
from quorate.messages.protocol import BACKUP_PATHS_MAX, OPERATIONS_MAX
from quorate.messages.reads import READ_BYTES_MAX, READ_OPERATIONS_MAX

_PREFIX: Final = Struct(">I")
PREFIX_BYTES: Final = _PREFIX.size
FRAME_BYTES_LIMIT: Final = 1 << 30
"""Hard limit on any cluster's frame size. It bounds what a peer can make a replica buffer."""


class FrameTooLarge(QuorateError):
    """A peer announced a frame above the limit. What follows on the stream cannot be read."""

    def __init__(self, size: int, limit: int) -> None:
        super().__init__(f"a frame of {size} bytes is above the limit of {limit}")
        self.size = size
        self.limit = limit


def frame(payload: bytes) -> bytes:
    """Prefix *payload* with its length."""
    return _PREFIX.pack(len(payload)) + payload


class FrameBuffer:
    """Turns received bytes into frames. The time is linear in the bytes, however they arrive.

    A frame inside one chunk is copied once. A frame that spans chunks is gathered first."""

    def __init__(self, frame_bytes_max: int) -> None:
        self.frame_bytes_max: Final = frame_bytes_max
        self._partial = bytearray()
        """The buffered start of an incomplete frame, with its length prefix."""

    @property
    def pending_bytes(self) -> int:
        """Buffered bytes of an incomplete frame."""
        return len(self._partial)

    def feed(self, data: bytes) -> list[bytes]:
        """Consume *data*, and return the frames that it completes.

        Raises FrameTooLarge, also on every later call. Earlier frames in the same *data* are then lost.
        """
        frames: list[bytes] = []
        end = len(data)
        position = self._complete_partial(data, frames) if self._partial else 0
        while end - position >= PREFIX_BYTES:
            start = position + PREFIX_BYTES
            (size,) = _PREFIX.unpack_from(data, position)
            if size > self.frame_bytes_max:
                self._partial = bytearray(data[position:start])
                raise FrameTooLarge(size, self.frame_bytes_max)
            if end - start < size:
                break
            position = start + size
            frames.append(data[start:position])
        if position < end:
            self._partial += data[position:]
        return frames

    def _complete_partial(self, data: bytes, frames: list[bytes]) -> int:
        """Complete the partial frame from *data*. Returns where the rest of *data* begins."""
        partial = self._partial
        position = 0
        if len(partial) < PREFIX_BYTES:
            position = PREFIX_BYTES - len(partial)
            partial += data[:position]
            if len(partial) < PREFIX_BYTES:
                return len(data)
        (size,) = _PREFIX.unpack_from(partial)
        if size > self.frame_bytes_max:
            raise FrameTooLarge(size, self.frame_bytes_max)
        lacking: int = PREFIX_BYTES + size - len(partial)
        partial += data[position : position + lacking]
        if len(partial) < PREFIX_BYTES + size:
            return len(data)
        frames.append(bytes(memoryview(partial)[PREFIX_BYTES:]))
        self._partial = bytearray()
        return position + lacking


if native.is_used:
    from quorate_native import FrameBuffer as FrameBuffer  # type: ignore[assignment]

# ----------------------------------------------------------------------------- the largest legal frames

_INTEGER: Final = 9
"""The longest encoding of a Natural."""
_DIGEST: Final = 2 + 32
_HEADER: Final = 5
"""The longest header of bytes or of an array."""
_CHECKPOINTS_MAX: Final = 64
"""Maximum size of the set C in a VIEW-CHANGE (`messages.protocol.ViewChange`)."""
_CLAIM: Final = _HEADER + _INTEGER + _DIGEST + _INTEGER
"""Size bound for an element of C, P (without its certificate), Q or X."""
_FIXED: Final = 128
"""Size bound for a message's header, tag and fixed fields: eight integers, and a digest or client key."""


def _envelope_bytes(configuration: ClusterConfiguration, payload: int) -> int:
    """The size of a frame with a payload of this size."""
    return 4 * _HEADER + payload + authentication_bytes(configuration)


def _view_change_bytes(configuration: ClusterConfiguration) -> int:
    """The size of a VIEW-CHANGE: C; P with at most one element for each number of the window; and Q with f + 3 for
    each.

    With everything signed, an element of P carries a certificate: a PRE-PREPARE and quorum - 1 PREPAREs."""
    quorums = quorums_of(configuration.replica_count)
    window = configuration.settings.window
    certificate = 0
    if configuration.settings.replica_authentication == "signature":
        certificate = _HEADER + quorums.quorum * (_HEADER + _envelope_bytes(configuration, _FIXED))
    prepared = window * (_CLAIM + certificate)
    pre_prepared = window * (quorums.faults + 3) * _CLAIM
    claims = _CHECKPOINTS_MAX * _CLAIM + prepared + pre_prepared
    return _envelope_bytes(configuration, _FIXED + 3 * _HEADER + claims)


def _new_view_bytes(configuration: ClusterConfiguration) -> int:
    """The size of a NEW-VIEW: whole VIEW-CHANGEs, and the choice X with one element for each number of the window.

    A quorum of VIEW-CHANGEs is enough, but if they do not determine a choice yet, the primary waits for more (facts
    2.4). So there may be one from each replica."""
    view_changes = configuration.replica_count * (_HEADER + _view_change_bytes(configuration))
    chosen = configuration.settings.window * _CLAIM
    return _envelope_bytes(configuration, _FIXED + 2 * _HEADER + view_changes + _CLAIM + chosen)


def _pre_prepare_bytes(configuration: ClusterConfiguration) -> int:
    """The size of a PRE-PREPARE with its batch. `batch_bytes_max` counts the requests. What the batch adds to each
    is at most 64 bytes, and 1024 for the whole."""
    settings = configuration.settings
    batch = settings.batch_bytes_max + 64 * settings.batch_requests_max + 1024
    return _envelope_bytes(configuration, _FIXED) + _HEADER + batch


def _reply_bytes(configuration: ClusterConfiguration) -> int:
    """Return the size bound of a REPLY with `reply_bytes_max` of results and a header for each. It excludes the last
    result, which may cross that limit (EXEC-3)."""
    results = configuration.settings.reply_bytes_max + OPERATIONS_MAX * _HEADER
    return _envelope_bytes(configuration, _FIXED + _HEADER + results)


def _read_reply_bytes(configuration: ClusterConfiguration) -> int:
    """The size of a READ-REPLY, in which each result has a sequence number."""
    answers = READ_BYTES_MAX + READ_OPERATIONS_MAX * (2 * _HEADER + _INTEGER)
    return _envelope_bytes(configuration, _FIXED + _HEADER + answers)


def _inspection_bytes(configuration: ClusterConfiguration) -> int:
    """The size of an INSPECTION, whose report has at most 1 MiB."""
    return _envelope_bytes(configuration, _FIXED + _HEADER + (1 << 20))


def _backup_pieces_bytes(configuration: ClusterConfiguration) -> int:
    """The size of BACKUP-PIECES: 1 MiB of nodes, unless a single one is larger, and their paths."""
    return _fetch_backup_bytes(configuration) + BACKUP_PATHS_MAX * _HEADER + (1 << 20)


def _fetch_backup_bytes(configuration: ClusterConfiguration) -> int:
    """The size of a FETCH-BACKUP, whose paths have up to 16 elements of five bytes each."""
    return _envelope_bytes(configuration, _FIXED + _HEADER + BACKUP_PATHS_MAX * (_HEADER + 16 * 5))


def frame_bytes_max_of(configuration: ClusterConfiguration) -> int:
    """The size of the largest frame that a correct replica of this cluster sends.

    Each part is an upper bound of a message's size, so the largest legal NEW-VIEW, batch, request and reply fit
    (decisions: limits). A sender of BATCHES, which may hold many batches, has to stay below it."""
    size = max(
        _new_view_bytes(configuration),
        _pre_prepare_bytes(configuration),
        _reply_bytes(configuration),
        _read_reply_bytes(configuration),
        _inspection_bytes(configuration),
        _backup_pieces_bytes(configuration),
        configuration.settings.request_bytes_max,
    )
    if size > FRAME_BYTES_LIMIT:
        raise ConfigurationError(
            f"a frame of this cluster may need {size} bytes, above the limit of {FRAME_BYTES_LIMIT}: "
            "lower checkpoint_interval, batch_bytes_max or reply_bytes_max, or use fewer replicas"
        )
    return max(size, _reply_bytes(configuration) - configuration.settings.reply_bytes_max + results_max(configuration))


def results_max(configuration: ClusterConfiguration) -> int:
    """Maximum total size of the results in one reply (EXEC-3). Earlier configurations count too: a client may still
    lack the reply to a request that was executed before `reply_bytes_max` was lowered."""
    earlier = (int(one.settings.get("reply_bytes_max", 0)) for one in configuration.memberships())
    first = configuration.first() or configuration
    return 2 * max(configuration.settings.reply_bytes_max, first.settings.reply_bytes_max, *earlier)


def client_frame_bytes_max_of(configuration: ClusterConfiguration) -> int:
    """The size of the largest frame that a client may send. `request_bytes_max` counts the whole frame of a request.
    The other messages of clients are small."""
    return max(configuration.settings.request_bytes_max, _fetch_backup_bytes(configuration))
