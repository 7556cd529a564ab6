"""The stored outcomes of operations with an idempotency key. An account's that expire together are a linked list.

    _OUTCOME + id           the fingerprint of the call's bytes, the next id in the list, and the answer
    _USAGE + account        the bytes charged to an account
    _LIST + time + account  the first id of a list
    _LISTS                  the earliest list, and the allocated nodes of a `BTree` of all of them
    _EXTENDED + account     the same for an account's extended lists

An id is a hash of the key and its scope. Times include `timers.time_offset`, so a clock reset changes no retention.

From state format 6 on, the answer follows the call's canonical form (`equal_calls`): `_CANONICAL`, its fingerprint, and
its members after their length. The first fingerprint still counts, as a new version may have other defaults.

From state format 7 on, outcomes with the default retention have lists of their own, whose names end in `_DEFAULT`.
Such a list is extended when its day is over. If its account has more than `SPARE_BYTES`, the oldest ones give way.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from hashlib import sha256
from typing import Final, NamedTuple

from quorate import features
from quorate.contract.authority import Authority
from quorate.core.ports import Context
from quorate.errors import KeyReused, TooManyKeys
from quorate.objects.containers.btree import END, BTree
from quorate.objects.proxy.idempotency import KEEP_SECONDS, KEEP_SECONDS_MAX, Keyed
from quorate.objects.rows import Rows, encode
from quorate.objects.storage.timers import time_offset
from quorate.objects.wire.calls import Returned, decode_answer

OVERHEAD_BYTES: Final = 100
"""The charge for an outcome, in addition to its answer."""
SPARE_BYTES: Final = 64 << 20
"""The charges of an account up to which its outcomes with the default retention outlast their day."""
_OUTCOME: Final = b"\0once\0"
_USAGE: Final = b"\0once-usage\0"
_LIST: Final = b"\0once-list\0"
_LISTS: Final = b"\0once-lists\0"
_EXTENDED: Final = b"\0once-extended\0"
_DEFAULT: Final = b"d"
_AFTER_A_DAY: Final = b"e"
"""Replaces `_DEFAULT` in the name of a list that is extended."""
_EXTENSION: Final = (KEEP_SECONDS_MAX - KEEP_SECONDS) * 1_000_000
_REMOVED_FOR_A_KEY_MAX: Final = 10_000
_LISTS_PER_RETENTION: Final = 1000
_HASH_BYTES: Final = 16
_HEADER_BYTES: Final = 2 * _HASH_BYTES
_NUMBER_BYTES: Final = 8
_NO_ID: Final = bytes(_HASH_BYTES)
_CANONICAL: Final = b"\xc1"
"""No answer begins with this byte, which msgpack never uses."""
_LENGTH_BYTES: Final = 3
_MEMBERS_AT: Final = len(_CANONICAL) + _HASH_BYTES + _LENGTH_BYTES


class Caller(NamedTuple):
    """What the keyed operations of one request share."""

    client: bytes
    owner: bytes | None
    """The scope of the client's organisation, if it has one."""
    rights: bytes
    """Part of each fingerprint, so that a restricted client cannot read other outcomes of its organisation."""
    now: int
    bytes_max: int
    account: bytes
    """Who is charged: the client, or with `multi_party` its organisation, which can add clients at will."""
    default_suffix: bytes
    """The end of the name of a list with the default retention."""

    @classmethod
    def of(cls, rows: Rows, context: Context, authority: Authority, bytes_max: int) -> Caller:
        """Describe the sender of an ordered request."""
        client, name = _hash(encode(context.client)), authority.owner_of(context.client)
        owner = _hash(encode(name)) if name else None
        is_shared = authority.is_multi_party and context.state_format >= features.ONCE_LIMIT_BY_OWNER
        account = owner if owner and is_shared else client
        suffix = _DEFAULT if context.state_format >= features.EXTENDED_OUTCOMES else b""
        now = context.time + time_offset(rows)
        return cls(client, owner, encode(context.prefixes), now, bytes_max, account, suffix)

    def fingerprint_of(self, members: bytes, calls: bytes) -> bytes:
        """Return what precedes the answer in the outcome of a call with this canonical form."""
        return _CANONICAL + _hash(self.rights + calls) + len(members).to_bytes(_LENGTH_BYTES) + members


class Attempt:
    """One attempt to execute a keyed operation. *canonical* returns its `Caller.fingerprint_of`, given the members of
    an earlier attempt if there was one."""

    def __init__(self, keyed: Keyed, caller: Caller, canonical: Callable[[bytes | None], bytes]) -> None:
        self._retention, self._caller = keyed.seconds * 1_000_000, caller
        self._suffix = caller.default_suffix if keyed.seconds == KEEP_SECONDS else b""
        # The client may have joined its organisation since the first attempt.
        self._ids = [_hash(scope + keyed.key.encode()) for scope in (caller.owner, caller.client) if scope]
        self._fingerprint = _hash(caller.rights + keyed.operation)
        self._canonical = canonical

    def first_answer(self, rows: Rows, state_format: int) -> bytes | None:
        """Return the stored answer, or None if the operation is to be executed. Raises KeyReused."""
        for row in filter(None, [rows.get(_OUTCOME + one) for one in self._ids]):
            first = _canonical_in(row)
            if row.startswith(self._fingerprint) or (first and first == self._canonical(first[_MEMBERS_AT:])):
                return _answer_in(row)
            raise _reused(_answer_in(row), state_format)
        return None

    def make_room(self, rows: Rows) -> None:
        """Let extended outcomes give way while the account is at its limit."""
        account, room, most = self._caller.account, self._caller.bytes_max - 1, _REMOVED_FOR_A_KEY_MAX
        while most and _usage(rows, account) > room and (oldest := _earliest(rows, _EXTENDED + account)):
            most -= _remove(rows, oldest, most, room)

    def check_limit(self, rows: Rows) -> None:
        """Raise TooManyKeys if the account is at its limit."""
        if _usage(rows, self._caller.account) >= (limit := self._caller.bytes_max):
            raise TooManyKeys(
                f"this client's idempotency keys fill once_bytes_per_client_max = {limit}: raise it with "
                "`quorate settings`, or wait until some expire and keep new ones for a shorter time"
            )

    def record(self, rows: Rows, answer: bytes) -> None:
        """Store the answer. Its expiry is rounded up, so that many outcomes share one."""
        expiry = self._caller.now + self._retention
        expiry += -expiry % (self._retention // _LISTS_PER_RETENTION)
        name = expiry.to_bytes(_NUMBER_BYTES) + self._caller.account + self._suffix
        if (following := rows.get(_LIST + name)) is None:
            _enter(rows, name)
        rows.put(_LIST + name, self._ids[0])
        rows.put(_OUTCOME + self._ids[0], self._fingerprint + (following or _NO_ID) + self._canonical(None) + answer)
        _charge(rows, self._caller.account, OVERHEAD_BYTES + len(answer))


def _canonical_in(row: bytes) -> bytes:
    if not row.startswith(_CANONICAL, _HEADER_BYTES):
        return b""
    members_at = _HEADER_BYTES + _MEMBERS_AT
    return row[_HEADER_BYTES : members_at + int.from_bytes(row[members_at - _LENGTH_BYTES : members_at])]


def _answer_in(row: bytes) -> bytes:
    return row[_HEADER_BYTES + len(_canonical_in(row)) :]


def _reused(answer: bytes, state_format: int) -> KeyReused:
    if state_format < features.EQUAL_CALLS:
        return KeyReused("this idempotency key was used for another call: repeat that exactly, or use a new key")
    outcome = "has taken effect" if isinstance(decode_answer(answer), Returned) else "raised an exception"
    return KeyReused(
        f"an earlier call with this idempotency key was executed, and {outcome}. This call differs from it, and was "
        "not executed: repeat the earlier one to get its outcome"
    )


def next_expiry(rows: Rows) -> int | None:
    """The agreed time at which `expire` next has work."""
    name = _earliest(rows, _LISTS)
    return None if name is None else int.from_bytes(name[:_NUMBER_BYTES]) - time_offset(rows)


def expire(rows: Rows, now: int, most: int) -> None:
    """Remove expired outcomes, and extend lists whose day is over: up to *most* of both."""
    while most and (due := next_expiry(rows)) is not None and due <= now:
        name = rows.get(_LISTS)[0]
        _, account, suffix = _parts_of(name)
        if suffix != _DEFAULT:
            most -= _remove(rows, name, most)
        elif _usage(rows, account) > SPARE_BYTES:
            most -= _remove(rows, _earliest(rows, _EXTENDED + account) or name, most, SPARE_BYTES)
        else:
            _extend(rows, name)
            most -= 1


def _remove(rows: Rows, name: bytes, most: int, down_to: int = 0) -> int:
    """Remove up to *most* outcomes of a list, while its account has more than *down_to* bytes. Return how many."""
    _, account, _ = _parts_of(name)
    first, excess, freed, count = rows.get(_LIST + name), _usage(rows, account) - down_to, 0, 0
    while count < most and first != _NO_ID and freed < excess:
        row = rows.get(key := _OUTCOME + first)
        rows.put(key, None)
        first = row[_HASH_BYTES:_HEADER_BYTES]
        freed += OVERHEAD_BYTES + len(_answer_in(row))
        count += 1
    _charge(rows, account, -freed)
    if first == _NO_ID:
        _discard(rows, name)
    else:
        rows.put(_LIST + name, first)
    return count


def _extend(rows: Rows, name: bytes) -> None:
    expiry, account, _ = _parts_of(name)
    extended = (expiry + _EXTENSION).to_bytes(_NUMBER_BYTES) + account + _AFTER_A_DAY
    rows.put(_LIST + extended, rows.get(_LIST + name))
    _enter(rows, extended)
    _discard(rows, name)


def _parts_of(name: bytes) -> tuple[int, bytes, bytes]:
    """Return a list's expiry, account and suffix."""
    suffix_at = _NUMBER_BYTES + _HASH_BYTES
    return int.from_bytes(name[:_NUMBER_BYTES]), name[_NUMBER_BYTES:suffix_at], name[suffix_at:]


def _enter(rows: Rows, name: bytes) -> None:
    for index in _indexes_of(rows, name):
        index.insert(name, 0)
        _note_earliest(rows, index)


def _discard(rows: Rows, name: bytes) -> None:
    rows.put(_LIST + name, None)
    for index in _indexes_of(rows, name):
        index.discard(name)
        _note_earliest(rows, index)


def _indexes_of(rows: Rows, name: bytes) -> Iterator[BTree]:
    _, account, suffix = _parts_of(name)
    for prefix in (_LISTS, _EXTENDED + account) if suffix == _AFTER_A_DAY else (_LISTS,):
        head = rows.get(prefix)
        yield BTree(rows, prefix, 1 if head is None else head[1])


def _earliest(rows: Rows, prefix: bytes) -> bytes | None:
    head = rows.get(prefix)
    return None if head is None else bytes(head[0])


def _note_earliest(rows: Rows, index: BTree) -> None:
    earliest = next(index.scan(b"", END, False), None)
    rows.put(index.prefix, earliest and (earliest[0], index.allocated))


def _usage(rows: Rows, account: bytes) -> int:
    return int.from_bytes(rows.get(_USAGE + account) or b"")


def _charge(rows: Rows, account: bytes, size: int) -> None:
    used = _usage(rows, account) + size
    rows.put(_USAGE + account, used.to_bytes(_NUMBER_BYTES) if used else None)


def _hash(data: bytes) -> bytes:
    return sha256(data).digest()[:_HASH_BYTES]
