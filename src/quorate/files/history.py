"""Describes replayed calls by their paths, for `quorate history`.

Calls name inodes, and the state does not lead from a file to its names. So a temporary database holds all names. It is
filled from the state at which the replay begins, and follows each call. SQLite keeps only a few megabytes in memory.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Iterator, Sequence
from functools import cache, partial
from stat import S_IFDIR, S_ISDIR
from typing import Final, NamedTuple

from msgspec.structs import asdict, fields

from quorate.core.ports import Context
from quorate.files.engine import directories, volumes
from quorate.files.engine.execution import VOLUME_NAMES
from quorate.files.engine.inodes import INODES
from quorate.files.engine.service import FileService
from quorate.files.engine.transaction import Transaction
from quorate.files.journals import ROLLBACK_SUFFIX
from quorate.files.protocol import operations as op
from quorate.files.protocol.calls import AnyOperation, decode_call, is_refusal
from quorate.files.protocol.effects import CREATIONS, changed_names
from quorate.files.protocol.errors import Errno
from quorate.files.protocol.limits import DEPTH_MAX
from quorate.files.protocol.results import Attributes, Change, Entry, Named, Renamed, Result, Written
from quorate.files.timeline import Event, Timeline
from quorate.store import Store
from quorate.text.wording import printable

_VOLUMES: Final = 0
"""The directory in which the index has the root of each volume."""
_LINKS_SHOWN_MAX: Final = 16
_PATH_FIELDS: Final = {"inode": "", "directory": "name", "new_directory": "new_name"}
"""The fields of operations that hold an inode, each with the field that may hold a name in it."""
_CONTENTS: Final = ("data", "value")
_UNSHOWN: Final = ("opened", "verifier", "time")
_FINDING: Final = (op.GetRoot, op.SetVolume, op.Lookup, *CREATIONS)
"""The operations whose last path is what `FOUND` then stands for."""


class _Done(NamedTuple):
    """What a step has returned, and when."""

    result: Result
    found: int
    context: Context


class _Names:
    """All directory entries, on disk."""

    def __init__(self) -> None:
        self.database: Final = sqlite3.connect("")  # a temporary file, which needs no commit
        self.database.executescript(
            "CREATE TABLE names (directory, name, inode, PRIMARY KEY (directory, name)) WITHOUT ROWID;"
            "CREATE INDEX by_inode ON names (inode)"
        )

    def set(self, directory: int, name: bytes, inode: int | None) -> None:
        if inode is None:
            self.database.execute("DELETE FROM names WHERE directory = ? AND name = ?", (directory, name))
        else:
            self.database.execute("REPLACE INTO names VALUES (?, ?, ?)", (directory, name, inode))

    def has(self, directory: int, name: bytes) -> bool:
        query = "SELECT 1 FROM names WHERE directory = ? AND name = ?"
        return self.database.execute(query, (directory, name)).fetchone() is not None

    def directories_of(self, inode: int) -> list[tuple[int, bytes]]:
        """One name of an inode for each directory that has any."""
        query = "SELECT directory, min(name) FROM names WHERE inode = ? GROUP BY directory"
        return self.database.execute(query, (inode,)).fetchall()

    def paths_of(self, inode: int) -> str:
        """The path of an inode, or those of its hard links. One without a name is shown by its number."""
        return " = ".join(self._path(*link) for link in self._links(inode)) or f"inode {inode}"

    def _links(self, inode: int) -> list[tuple[int, bytes]]:
        query = "SELECT directory, name FROM names WHERE inode = ? LIMIT ?"
        return self.database.execute(query, (inode, _LINKS_SHOWN_MAX)).fetchall()

    def _path(self, directory: int, name: bytes) -> str:
        names = [name]
        while directory != _VOLUMES and len(names) < DEPTH_MAX and (links := self._links(directory)):
            [(directory, name)] = links
            names.append(name)
        top = f"{_shown(names.pop())}:" if directory == _VOLUMES else f"inode {directory}"
        return f"{top}/{_shown(b'/'.join(reversed(names)))}"


class PathNarrator:
    """A `Narrator` (`backup.history.entries`) for a replay that begins with the state of *service*."""

    def __init__(self, service: FileService) -> None:
        self._names = _Names()
        self._timeline = Timeline(self._names.database)
        for entry in _all_names(service.store):
            self._names.set(*entry)
        self._executed: list[tuple[bytes, list[_Done]]] = []
        """The calls of this batch, with the outcome of each step."""

    def execute(self, service: FileService, operation: bytes, context: Context) -> bytes:
        """Execute a call, and note how it changes names."""
        steps: list[_Done] = []
        service.on_step = lambda result, found: steps.append(_Done(result, found, context))
        answer = service.execute(operation, context)
        self._executed.append((operation, [] if is_refusal(answer) else steps))
        return answer

    def end_batch(self) -> dict[int, str]:
        """Describe the calls that were executed since the last time, by the `id` of their bytes."""
        executed, self._executed = self._executed, []
        return {id(operation): self.describe(operation, steps) for operation, steps in executed}

    def describe(self, operation: bytes, outcomes: Sequence[_Done] = ()) -> str:
        """Describe a call. Each step has the paths that the *outcomes* of the earlier ones have left."""
        if (call := decode_call(operation)) is None:
            return f"a malformed call of {len(operation)} bytes"
        texts, found, outcomes_left = [], "inode 0", iter(outcomes)
        for step in (*call.after, call.operation):
            paths, details = self._arguments(step, found)
            if (done := next(outcomes_left, None)) is not None:
                details += self._follow(step, done)
            texts.append(" ".join([type(step).__name__, *paths, *details]))
            found = paths[-1] if isinstance(step, _FINDING) else found
        return f"uid {call.caller.uid}: {'; '.join(texts)}"

    def outcome(self, answer: bytes) -> tuple[str, bool]:
        """Say whether a call has failed, and why. A result would show contents, and the names of other files."""
        return (Errno(answer[0]).name, True) if is_refusal(answer) else ("OK", False)

    def close(self) -> None:
        """Remove the temporary database."""
        self._names.database.close()

    def _follow(self, step: AnyOperation, done: _Done) -> list[str]:
        """Apply a successful step to the index, and return what there is to remark on it."""
        if isinstance(step, op.SetVolume):
            self._names.set(_VOLUMES, step.volume, done.found)
        for change in changed_names(step, done.result):
            self._names.set(*change)
        match step, done.result:
            case op.RemoveDirectory(), Named(file, directory):
                remark = self._timeline.describe(file.inode, done.context.sequence_number)
                self._timeline.hand_up(file.inode, directory.after.inode)
                self._note(step, done)
                return [f"({remark})"]
            case op.Unlink(name=name), Named(file, directory) if self._is_transient(directory.after.inode, name, file):
                self._timeline.forget(file.inode)
            case op.Rename(), Renamed(_, target, _, Attributes(inode=replaced, links=0)):
                self._timeline.hand_up(replaced, target.after.inode)
                self._note(step, done)
            case _:
                self._note(step, done)
        return []

    def _is_transient(self, directory: int, name: bytes, file: Attributes) -> bool:
        """Whether a removal ends a transaction. Just before it, a database would roll back, or git would be locked."""
        if (database := name.removesuffix(ROLLBACK_SUFFIX)) != name:
            return self._names.has(directory, database) or self._timeline.has_seen(directory, database)
        return name.endswith(b".lock") and not file.size

    def _note(self, step: AnyOperation, done: _Done) -> None:
        note = partial(self._timeline.note, context=done.context)
        match done.result:
            case Change(before, file) | Written(Change(before, file)) if before != file:
                places = [(file.inode, b".")] if S_ISDIR(file.mode) else self._names.directories_of(file.inode)
                for place in places:
                    note(*place, file.inode, Event.CHANGED)
            case Renamed(source, target, file) if isinstance(step, op.Rename) and source.after == target.after:
                note(target.after.inode, step.new_name, file.inode, Event.ADDED)
            case Named(file, change) | Renamed(file=file, target=change) if change.before != change.after:
                for directory, name, inode in changed_names(step, done.result):
                    note(directory, name, inode or file.inode, Event.ADDED if inode else Event.REMOVED)

    def _arguments(self, step: AnyOperation, found: str) -> tuple[list[str], list[str]]:
        """Return the paths that a step names, and its other arguments that differ from their defaults."""
        left = asdict(step)
        paths = [f"{_shown(left.pop('volume'))}:/"] if "volume" in left else []
        for inode_field, name_field in _PATH_FIELDS.items():
            if (inode := left.pop(inode_field, None)) is not None:
                path = found if inode == op.FOUND else self._names.paths_of(inode)
                paths.append(f"{path.removesuffix('/')}/{_shown(left.pop(name_field))}" if name_field in left else path)
        defaults = _defaults_of(type(step))
        return paths, [
            _detail(name, one) for name, one in left.items() if name not in _UNSHOWN and one != defaults[name]
        ]


def _all_names(store: Store) -> Iterator[tuple[int, bytes, int]]:
    """Yield the roots, and every entry below them. Memory grows only with the depth."""

    def entries_of(directory: int) -> Iterator[tuple[int, Entry]]:
        tx = Transaction(store)  # one for all would cache every inode
        for entry in directories.entries_after(tx, INODES.get(tx, directory), len(directories.DOTS)):
            yield directory, entry

    for root in volumes.all_roots(Transaction(store)):
        yield _VOLUMES, VOLUME_NAMES.get(Transaction(store), root), root
        stack = [entries_of(root)]
        while stack:
            for directory, entry in stack[-1]:
                yield directory, entry.name, entry.inode
                if entry.kind == S_IFDIR:
                    stack.append(entries_of(entry.inode))
                    break
            else:
                stack.pop()


@cache
def _defaults_of(operation: type[AnyOperation]) -> dict[str, object]:
    return {field.name: field.default for field in fields(operation)}


def _detail(name: str, value: object) -> str:
    if (name, value) == ("offset", None):
        return "appending"
    if isinstance(value, bytes):
        return f"{len(value)} bytes" if name in _CONTENTS else f"{name}={_shown(value)}"
    return f"{name}={value:o}" if name == "mode" else f"{name}={getattr(value, 'name', value)}"


def _shown(name: bytes) -> str:
    """Escape a name, so that it cannot pass for a further step."""
    return printable(name.replace(b"\\", b"\\\\").replace(b";", b"\\;").decode(errors="backslashreplace"))
