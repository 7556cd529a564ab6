"""The membership table (MEMBER-1): the present configuration, and the change that leads to the next one. It is part of
the replicated tables.

Decisions use only replicated data. So addresses and settings that an operator has edited in one `cluster.toml` do not
count.
"""

from __future__ import annotations

from collections.abc import Callable
from math import lcm
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from quorate.config import ClusterConfiguration, settings_in
from quorate.core.quorum import leavers_max
from quorate.errors import ConfigurationError, MalformedMessage
from quorate.messages.access import Accepted, AccessResult, Refused
from quorate.messages.members import Membership, decode_members, encode_members, ready_in
from quorate.messages.protocol import Request

READY_LASTS: Final = 30_000_000
"""How long a joining replica's readiness report stays valid, in microseconds of agreed time."""
FORMER_MAX: Final = 1024
"""Maximum number of former replicas' keys to remember."""
INTERVALS_MAX: Final = 16
"""Limit on the least common multiple of the old and new checkpoint intervals, relative to the larger one. The old
configuration's final sequence number must be a multiple of both."""
SAID_BEFORE: Final = "of a newcomer, and not newer than what was executed"


class Readiness(Struct, frozen=True, array_like=True):
    """A joining replica's latest readiness report."""

    key: bytes
    timestamp: int = 0
    time: int = 0
    """Agreed time of the last readiness report, or 0."""


class Change(Struct, frozen=True, array_like=True):
    """An accepted membership change."""

    membership: bytes
    since: int
    """The sequence number at which the change was accepted."""
    newcomers: tuple[Readiness, ...]
    border: int = 0
    """The last sequence number of this configuration, or 0 until all joining replicas are ready."""


class _Rows(Struct, frozen=True, array_like=True):
    number: int = 0
    present: bytes = b""
    """The current `Membership`, encoded. Configuration 0 has none."""
    former: tuple[bytes, ...] = ()
    change: Change | None = None


def border_after(sequence_number: int, interval: int, next_interval: int) -> int:
    """MEMBER-4: return a configuration's final sequence number, if the request that ends it is executed at
    *sequence_number*.

    A replica that has not executed that number has no checkpoint at or above it. So its window ends at or below the
    result. Example: with K = 128, a change at 300 ends the configuration at 256 + 256."""
    window_end = (sequence_number - 1) // interval * interval + 2 * interval
    return window_end + -window_end % lcm(interval, next_interval)


class Members:
    """The membership table of one configuration."""

    def __init__(self, configuration: ClusterConfiguration) -> None:
        transition = configuration.transition
        self.keys: Final = tuple(bytes.fromhex(member.public_key) for member in configuration.replicas)
        """The public keys of the replicas, by their ids."""
        self._identity = configuration.identity()
        self._interval = configuration.settings.checkpoint_interval
        self._rows = _Rows(configuration.number, b"" if transition is None else transition.membership)

    @property
    def number(self) -> int:
        """The configuration number."""
        return self._rows.number

    @property
    def change(self) -> Change | None:
        """The reconfiguration in progress."""
        return self._rows.change

    def readiness(self, key: bytes) -> Readiness | None:
        """Return the readiness of the joining replica with this key, or None if there is none."""
        change = self._rows.change
        return None if change is None else next((row for row in change.newcomers if row.key == key), None)

    def is_taken(self, key: bytes) -> bool:
        """Whether a key is, was or will be a replica's."""
        return key in self.keys or key in self._rows.former or self.readiness(key) is not None

    def begin(
        self, encoded: bytes, sequence_number: int, is_client: Callable[[bytes], bool], state_format: int
    ) -> AccessResult:
        """MEMBER-3: validate and start a reconfiguration. The current configuration's final sequence number is fixed
        once all joining replicas are ready."""
        present = self._rows.change
        if present is not None:
            under_way = Refused("another change is under way: wait for it, or cancel it")
            return Accepted(present.since) if present.membership == encoded else under_way
        try:
            membership = decode_members(encoded, Membership)
            reason = self._doubt_members(membership, is_client) or self._doubt_settings(membership, state_format)
        except (MalformedMessage, ConfigurationError) as error:
            reason = str(error)
        if reason is not None:
            return Refused(reason)
        newcomers = tuple(Readiness(key) for key in membership.public_keys() if key not in self.keys)
        self._go_on(Change(encoded, sequence_number, newcomers), sequence_number, 0)
        return Accepted(sequence_number)

    def _doubt_members(self, membership: Membership, is_client: Callable[[bytes], bool]) -> str | None:
        keys, replicas = membership.public_keys(), membership.replicas
        if (membership.number, membership.previous) != (self.number + 1, self._identity):
            return f"it does not follow configuration {self.number}, which is the present one"
        for distinct in (keys, [(one.host, one.port) for one in replicas], [one.name for one in replicas]):
            if len(set(distinct)) < len(replicas):
                return "two replicas share a key, an address or a name"
        if any(key not in self.keys and (key in self._rows.former or is_client(key)) for key in keys):
            return "a new key was a replica's or a client's before: make another"
        if len(set(self.keys) - set(keys)) > leavers_max(len(self.keys)):
            return f"of {len(self.keys)} replicas at most {leavers_max(len(self.keys))} can leave at once"
        if membership.view >= len(keys) or keys[membership.view] not in self.keys:
            return "its first primary has to be a replica that stays"
        return None

    def _doubt_settings(self, membership: Membership, state_format: int) -> str | None:
        intervals = self._interval, settings_in(membership, state_format).checkpoint_interval
        if lcm(*intervals) > INTERVALS_MAX * max(intervals):
            return "checkpoint_interval has too few factors in common with the present one: double or halve it"
        return None

    def cancel(self, since: int, sequence_number: int) -> AccessResult:
        """Cancel the change accepted at sequence number *since*. This is refused once the configuration's final
        sequence number is fixed, as replicas rely on it."""
        change = self._rows.change
        if change is None or change.since != since:
            return Refused("this change is not under way")
        if change.border:
            return Refused("it is too late: the change ends by itself")
        self._rows = replace(self._rows, change=None)
        return Accepted(sequence_number)

    def doubt_request(self, request: Request) -> str | None:
        """Return the reason to refuse a joining replica's readiness report, or None if it may be executed."""
        row = self.readiness(request.client)
        if row is None or ready_in(request) is None:
            return "of a newcomer, and does not say that it is ready"
        return None if request.timestamp > row.timestamp else SAID_BEFORE

    def note_ready(self, request: Request, sequence_number: int, time: int) -> bool:
        """MEMBER-2: record a joining replica's readiness report. Returns whether it was a new one."""
        change, ready = self._rows.change, ready_in(request)
        if change is None or ready is None or self.doubt_request(request) is not None:
            return False
        said = Readiness(request.client, request.timestamp, time if ready.since == change.since else 0)
        rows = tuple(said if row.key == said.key else row for row in change.newcomers)
        self._go_on(replace(change, newcomers=rows), sequence_number, time)
        return True

    def _go_on(self, change: Change, sequence_number: int, time: int) -> None:
        former = self._rows.former
        if not change.border and all(row.time and 0 <= time - row.time <= READY_LASTS for row in change.newcomers):
            membership = decode_members(change.membership, Membership)
            border = border_after(sequence_number, self._interval, settings_in(membership).checkpoint_interval)
            change = replace(change, border=border)
            former = (*former, *(key for key in self.keys if key not in membership.public_keys()))[-FORMER_MAX:]
        self._rows = replace(self._rows, former=former, change=change)

    def encode(self) -> bytes:
        """Encode the table for a checkpoint. It is empty until the first change, to preserve older versions'
        digests."""
        return b"" if self._rows == _Rows() else encode_members(self._rows)

    def restore(self, encoded: bytes) -> bool:
        """Load the output of `encode`, and return whether it belongs to this configuration. From an earlier one, only
        the former keys are kept. Raises MalformedMessage, or ConfigurationError for a later configuration."""
        rows = _decode(encoded)
        if rows.number > self.number:
            raise ConfigurationError(
                f"the stored state is of configuration {rows.number}, and cluster.toml of {self.number}: "
                "copy that file from another replica"
            )
        self._rows = rows if rows.number == self.number else replace(self._rows, former=rows.former, change=None)
        return rows.number == self.number


def _decode(encoded: bytes) -> _Rows:
    return decode_members(encoded, _Rows) if encoded else _Rows()


def for_new_incarnation(encoded: bytes) -> bytes:
    """Return the encoded membership table for a restored cluster. It restarts at configuration 0, and keeps only the
    keys of former replicas, which stay banned."""
    rows = _decode(encoded)
    has_not_left = rows.change is not None and rows.change.border
    former = () if has_not_left else rows.former
    return encode_members(_Rows(former=former)) if former else b""
