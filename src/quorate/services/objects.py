"""The service that runs the methods of replicated objects (`quorate.replicated`).

Each object is one row of the table: its class and name are the key, and its fields the value. A method runs on an
object that is made from the row, and the row is written when the method has returned. So a method that raises changes
nothing, and what a method keeps elsewhere is no part of the state.
"""

from __future__ import annotations

from array import array
from collections.abc import Callable, Coroutine, Mapping
from random import Random
from typing import Any, Final
from zlib import crc32

import msgspec

from quorate import native
from quorate.core.ports import Context
from quorate.errors import ConfigurationError, NotReady
from quorate.messages.tree import Path
from quorate.objects.calls import Call, Raised, Returned, decode_calls, encode, encode_plain
from quorate.objects.classes import DELETE, EVERY, FIELDS, NAMES, OF_SERVICE, VERSION, Kind, Method
from quorate.objects.containers import Map
from quorate.objects.samples import sample_call
from quorate.objects.surroundings import Surroundings, surround
from quorate.services.registry import Description
from quorate.services.table import TableService
from quorate.services.versions import Versions
from quorate.state import Table

DESCRIPTION: Final = Description(service="quorate.batteries")
"""The built-in service `objects`: the classes that come with Quorate, and no others."""
_TRAVELS: Final = (str, bytes, int, float, bool, type(None))
"""Arguments of exceptions that the caller gets as they are."""
_NAMES_MAX: Final = 10_000
_DRAWS: Final = b"\0random"
"""The key under which the draws are counted. No object has it."""
VERSION_KEY: Final = b"\0version"
"""The key of the version that is in force."""
_TOKENS: Final = b"\0tokens"
"""The key of the number that all new fencing tokens lie above. Only a restore writes it."""


class _Rows:
    """The rows of the table as an operation sees them: with its own changes, which are not written yet."""

    __slots__ = ("_changed", "_table", "changes")

    def __init__(self, table: Table[Any]) -> None:
        self._table = table
        self._changed: dict[bytes, Any] = {}
        self.changes = 0
        """How many there were."""

    def get(self, key: bytes) -> bytes | None:
        """The row with this key."""
        return self._changed[key] if key in self._changed else self._table.get(key)

    def put(self, key: bytes, row: bytes | None) -> None:
        """Set a row; None removes it."""
        self._changed[key] = row
        self.changes += 1

    def write(self) -> int:
        """Write the changes into the table. Returns the sum of their checksums, in which order does not count."""
        checksums = 0
        for key, row in self._changed.items():
            if row != self._table.get(key):
                checksums += crc32(row.encode() if isinstance(row, str) else row or b"", crc32(key))
            if row is None:
                self._table.delete(key)
            else:
                self._table.put(key, row)
        return checksums


class ObjectsService(TableService):
    """Replicated objects of the given classes."""

    def __init__(self, kinds: dict[str, Kind], versions: Versions | None = None) -> None:
        self._kinds = kinds
        self._versions = versions
        self._version = None if versions is None else versions.present
        """That of the present classes."""
        self.first_version = self._version
        """The version that is in force while the state names none. A replica sets the one that it began with, so that
        its log is executed again by the code that answered it."""
        self._is_in_force = False
        """Whether the state is known to say that they are in force."""
        self.stored_checksums: Final = array("I", [0])
        """The sum of the checksums of what operations have written. A replay has to come to the same (DISK-7)."""
        self._direct = None
        """Calls most methods without this module's help."""
        if native.is_used:
            from quorate_native import DirectCalls

            self._direct = DirectCalls(self.table, self, self.go_on, self._raised)
            self.execute = self._direct.execute  # type: ignore[method-assign]

    def execute(self, operation: bytes, context: Context) -> bytes:
        """Run the calls of an operation in their order. If one raises, none of them has changed anything."""
        return self.go_on(operation, context)

    def go_on(self, operation: bytes, context: Context) -> bytes:
        """Execute an operation that has not been executed directly."""
        if not self._is_in_force:
            self._follow()
            self._note_force(self._put_into_force())
        try:
            calls = decode_calls(operation)
        except msgspec.ValidationError as error:
            return encode(Raised(0, "ValueError", [f"the operation is no list of calls: {error}"]))
        except msgspec.DecodeError as error:
            return encode(Raised(0, "ValueError", [f"the operation is damaged: {error}"]))
        rows = _Rows(self.table)
        values: list[msgspec.Raw] = []
        before = surround(Surroundings(context, self))
        try:
            for call in calls:
                values.append(msgspec.Raw(self._run(call, context, rows)))
        except Exception as error:  # noqa: BLE001 - it goes on to the caller
            return self._raised(error, len(values))
        finally:
            surround(before)
        self.stored_checksums[0] = (self.stored_checksums[0] + rows.write()) & 0xFFFF_FFFF
        return encode_plain(Returned(values))

    def _raised(self, error: Exception, index: int) -> bytes:
        """The result of an operation whose call with this number raised. This replica's own trouble is no result: it is
        raised again. But a query that lacks memory says so. No table keeps that answer, a client believes it only from
        a quorum, and the operation would stop all those replicas if it were ordered (GUARD-2)."""
        if isinstance(error, NotReady) or (isinstance(error, MemoryError) and not self.table.is_asked):
            raise error
        arguments = [part if type(part) in _TRAVELS else f"<{type(part).__name__}>" for part in error.args]
        return encode(Raised(index, type(error).__name__, arguments))

    def revert(self) -> None:
        """Go back to the newest checkpoint, and to the classes that were in force there."""
        self._note_force(False)
        super().revert()

    def install(self, sequence_number: int, leaves: Mapping[Path, bytes]) -> None:
        """Replace the contents with those of another replica's checkpoint, whose classes are in force from now on."""
        self._note_force(False)
        super().install(sequence_number, leaves)

    def _follow(self) -> None:
        """Use the classes of the version that is in force."""
        if self._versions is None:
            return
        version = self.table.get(VERSION_KEY) or self.first_version or self._versions.present
        self._kinds, self._version = self._versions.kinds(version), version

    def _put_into_force(self) -> bool:
        """Let the state say which version is in force, if it does not yet. False: a query is asked, which cannot."""
        if self._version is None or VERSION_KEY in self.table:
            return True
        if self.table.is_asked:
            return False
        self.table.put(VERSION_KEY, self._version)
        return True

    def _note_force(self, is_in_force: bool) -> None:
        """Only the classes that are in force may be called directly."""
        self._is_in_force = is_in_force
        if self._direct is not None:
            self._direct.learn({name: kind.plans for name, kind in self._kinds.items()} if is_in_force else {})

    def only_reads(self, operation: bytes) -> bool:
        """Whether all methods that are called are marked with `@quorate.reads`."""
        if not self._is_in_force:
            self._follow()
        try:
            calls = decode_calls(operation)
            return all((OF_SERVICE.get(call.method) or self._method(call)[1]).only_reads for call in calls)
        except (msgspec.DecodeError, LookupError, TypeError):
            return True  # the answer is an error, whatever the state is

    def sample_operation(self, random: Random) -> bytes:
        """One call that is made up from the types of the methods. The simulator needs it."""
        return sample_call({name: self._kinds[name] for name in self.sampled_kinds}, random)[0]

    @property
    def sampled_kinds(self) -> list[str]:
        """The user's classes; those that come with Quorate where there are none."""
        return [name for name in self._kinds if "." not in name] or list(self._kinds)

    def _run(self, call: Call, context: Context, rows: _Rows) -> bytes:
        """The written result of one call. What it changes goes into *rows*."""
        if call.method in OF_SERVICE:
            return encode(self._of_service(call, context, rows))
        kind, method = self._method(call)
        key = _key_of(kind, call.name)
        if context.prefixes and not key.startswith(context.prefixes):
            raise PermissionError(f"this client may not use {call.kind} {call.name!r}")
        if call.method == NAMES:
            after, count = method.read_arguments(call.arguments)
            return encode(_names_of(kind, rows).after(after, min(count, _NAMES_MAX)))
        if call.method == DELETE:
            return encode(_names_of(kind, rows).pop(call.name, False) and _delete(kind, call.name, rows))
        if call.method == FIELDS:
            return encode(rows.get(key) or kind.new)
        before, changes = rows.get(key), rows.changes
        fields = kind.read(before)
        as_it_was = kind.as_written(before, fields)
        target = kind.make(fields, rows, key)
        value = method.run(target, call.arguments)
        if method.is_async:
            value = _finish(value, method)
        if kind.containers:
            kind.flush(target)
        after = kind.write(target.__dict__)
        if after != as_it_was:
            rows.put(key, after)
        if rows.changes != changes:
            if method.only_reads:
                method.refuse_change()
            if before is None:
                _names_of(kind, rows)[call.name] = True
        return method.write_result(value)

    def _of_service(self, call: Call, context: Context, rows: _Rows) -> str | None:
        """Say which version of the module is in force, or put another one into force."""
        arguments = OF_SERVICE[call.method].read_arguments(call.arguments)
        if call.method == VERSION:
            return self._version
        if not context.is_administrator:
            raise PermissionError("only an administrator may put another version of the classes into force")
        if self._versions is None:
            raise LookupError("these classes come with Quorate, and have its version")
        self._versions.kinds(*arguments)  # a replica that lacks it stops here, and says so
        rows.put(VERSION_KEY, arguments[0])
        self._note_force(False)
        return None

    def _method(self, call: Call) -> tuple[Kind, Method]:
        kind = self._kinds.get(call.kind)
        if "\0" in call.name:
            raise LookupError("the name of an object has a zero byte in it")
        if kind is None:
            known = ", ".join(sorted(self._kinds)) or "none"
            raise LookupError(f"the replicas have no replicated class {call.kind}; they have {known}")
        method = kind.methods.get(call.method) or EVERY.get(call.method)
        if method is None:
            raise LookupError(f"{call.kind} has no method {call.method} at the replicas: is their file an older one?")
        return kind, method

    def next_seed(self, context: Context) -> bytes:
        """Another seed for each operation that draws: those of one batch have the same one in their context."""
        seed, draws = context.seed, self.table.get(_DRAWS) or 0
        self.table.put(_DRAWS, draws + 1)
        return seed + b"%d" % draws

    def token_floor(self) -> int:
        """The number that all new fencing tokens lie above."""
        return self.table.get(_TOKENS) or 0

    # What a restore looks at and changes, before any replica has the state

    def raise_token_floor(self, floor: int) -> None:
        """Let all fencing tokens from now on lie above *floor*."""
        self.table.put(_TOKENS, max(floor, self.token_floor()))

    @property
    def version_in_force(self) -> str | None:
        """The version that the state names."""
        version: str | None = self.table.get(VERSION_KEY)
        return version

    def adopt(self, version: str) -> None:
        """Let the state name this version."""
        self.table.put(VERSION_KEY, version)
        self._note_force(False)


def _key_of(kind: Kind, name: str) -> bytes:
    return f"{kind.name}/{name}".encode()


def _names_of(kind: Kind, rows: _Rows) -> Map[str, bool]:
    """The names of all objects of a class."""
    names: Map[str, bool] = Map()
    names.attach(rows, b"\0names\0%b\0" % kind.name.encode(), (str, bool))
    return names


def _delete(kind: Kind, name: str, rows: _Rows) -> bool:
    """Remove the rows of an object."""
    key = _key_of(kind, name)
    made = kind.make({}, rows, key)
    for field in kind.containers:
        made.__dict__[field].clear()
    rows.put(key, None)
    return True


def service_of(module: str, kinds: dict[str, Kind], versions: Versions | None = None) -> Callable[[], ObjectsService]:
    """Makes the service of a module's replicated classes. What is wrong with them shows here, and not at the first
    call."""
    if not kinds:
        raise ConfigurationError(f"{module} has no replicated class: write `@quorate.replicated` above one")
    for kind in kinds.values():
        try:
            kind.check()
        except (TypeError, NameError) as error:
            raise ConfigurationError(f"service {module!r}: {error}") from error
    return lambda: ObjectsService(kinds, versions)


def _finish(running: Coroutine[Any, Any, Any], method: Method) -> Any:
    """Run an `async def` method to its end. It may await other methods of its object, and nothing else."""
    try:
        running.send(None)
    except StopIteration as end:
        return end.value
    running.close()
    raise RuntimeError(f"{method.title} waits for something else than a method of its own object")
