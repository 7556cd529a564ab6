"""Remembers which records the running call has seen accepted, so that only what it changes in them is checked.

Records are known by their contents, since the codecs and `copy` make instances without telling anyone.
"""

from __future__ import annotations

import sys
from collections import Counter, defaultdict, deque
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from functools import cache, partial, wraps
from importlib import _bootstrap, import_module
from itertools import islice
from threading import local
from typing import Any, Final, NamedTuple

from quorate.legacy.format_6.validators import Schema, fields_in, own_nodes, replace_validator, with_agreed_time
from quorate.objects.validation import repetition
from quorate.objects.values import codec
from quorate.objects.values.annotations import is_pydantic_class
from quorate.objects.values.instances import EXTRA, layout_of
from quorate.objects.values.records import as_declared, is_model, originals

State = dict[str, bytes]
"""The encoding of each field of a record."""
CONTENTS: Final = "[...]"
"""The name under which the items of a subclass of `list` and its like count as a field."""
_CANDIDATES_MAX: Final = 8
"""How many earlier states are compared to find the one from which a record was changed."""


def values_of(record: Any) -> dict[str, Any]:
    """The fields of a record that are set, and its extras or items."""
    layout = layout_of(type(record))
    assert layout is not None
    if is_model(layout.cls):
        return _with_extras(layout.cls, vars(record), getattr(record, EXTRA, None))
    if layout.base in (list, set, frozenset, dict, tuple) and not layout.fields:
        return {CONTENTS: layout.take_apart(record).base[0]}
    return {name: getattr(record, name) for name in layout.fields if hasattr(record, name)}


def _with_extras(cls: Any, values: Mapping[str, Any], extras: Any) -> dict[str, Any]:
    fields = {name: values[name] for name in cls.__pydantic_fields__ if name in values}
    return fields | {EXTRA: extras} if isinstance(extras, dict) else fields


def state_of(values: Mapping[str, Any]) -> State:
    """Encode each field. One that cannot be stored is left out, as a constructor may still replace it."""
    state = {}
    for name, value in values.items():
        with suppress(TypeError):
            state[name] = codec.write(value)
    return state


def key_of(cls: type, state: State) -> object:
    """Identify a whole record."""
    return cls, frozenset(state.items())


class Known:
    """Counts records, and the values of their fields."""

    def __init__(self, records: Iterable[tuple[type, State]] = ()) -> None:
        self.counts: Final[Counter[object]] = Counter()
        for cls, state in records:
            self.add(cls, state)

    def add(self, cls: type, state: State) -> None:
        """Count a record and its fields."""
        self.add_fields(cls, state)
        self.add_whole(cls, state)

    def add_fields(self, cls: type, state: State) -> None:
        """Count values of fields."""
        self.counts.update((cls, *field) for field in state.items())

    def add_whole(self, cls: type, state: State) -> None:
        """Count a combination of values."""
        self.counts[key_of(cls, state)] += 1

    def remove_whole(self, cls: type, state: State) -> bool:
        """Undo `add_whole`, and return whether the combination was counted."""
        if not self.counts[key := key_of(cls, state)]:
            return False
        self.counts[key] -= 1
        return True


class Judged:
    """What one call has made, received and loaded."""

    def __init__(self) -> None:
        self.accepted: Final = Known()
        """What constructors and the checks of arguments have accepted."""
        self.loaded: Final = Known()
        self.unread_arguments: Final[list[bytes]] = []
        self.unread_values: Final[list[Callable[[], Any]]] = []
        """Functions that load a stored value again. They are only called when a check fails."""


class _Running(local):
    judged: Judged | None = None


running: Final = _Running()
"""The `Judged` of the running call."""


@contextmanager
def repeating() -> Iterator[None]:
    """Repeat checks on a copy. What they make is discarded, so an id from `uuid4` need not be unpredictable."""
    before, running.judged = running.judged, None
    try:
        with repetition.repeating():
            yield
    finally:
        running.judged = before


@cache
def watch_constructor(cls: Any, is_own: bool) -> None:
    """Let a class note the instances that it accepts during a call, and compare with the agreed time.

    A library's class outlives a version. If its validator took notes, a later version would capture that at import in
    one process and not in another. So only a class that *is_own* gets such a validator.
    """
    if (layout := layout_of(cls)) is None or not layout.fields:
        return
    nodes = own_nodes(cls) if is_pydantic_class(cls) else []
    if is_own and any(map(_runs_code, nodes)):
        replace_validator(cls, _watched)
    elif any("now_op" in node for node in nodes):
        replace_validator(cls, with_agreed_time)
    names = ["model_post_init"] if getattr(cls, "__pydantic_post_init__", None) else []
    for name in (name for name in (*names, "__post_init__", "__attrs_post_init__") if hasattr(cls, name)):
        owner = next(base for base in cls.__mro__ if name in vars(base))  # in a subclass it would hide an override
        if (hook := getattr(owner, name)) is as_declared(hook):
            setattr(owner, name, _watched_hook(hook, name))


def _runs_code(node: Schema) -> bool:
    keys = ("function", "now_op", "custom_init", "post_init", "default_factory")
    return any(node.get(key) for key in keys)


def _watched(node: Schema) -> Schema:
    if node["type"] in ("function-after", "function-wrap") and _wraps_own_class(node):
        watch = _watched_hook if node["type"] == "function-after" else _watched_wrapper
        return node | {"function": node["function"] | {"function": watch(node["function"]["function"])}}
    if node["type"] not in ("model", "dataclass"):
        return with_agreed_time(node)
    cls = node["cls"]
    for name, field in fields_in(node).items():  # the node is a copy
        note = partial(_note_field, cls, name)
        holder = field["schema"] if field["schema"]["type"] == "default" else field
        holder["schema"] = _followed_by(note, holder["schema"])
        if "default_factory" in holder:
            holder["default_factory"] = partial(_note_default, note, holder["default_factory"])
    if not is_pydantic_class(cls):
        return node
    return node | {"schema": _followed_by(partial(_note_input, cls), node["schema"])}


def _wraps_own_class(node: Schema) -> bool:
    """Whether this is a model validator. Pydantic moves the reference of a class to the outermost one."""
    inner = node["schema"]
    while inner["type"] in ("function-after", "function-wrap") and "ref" not in inner:
        inner = inner["schema"]
    return inner["type"] in ("model", "dataclass") and "ref" not in inner


def _followed_by(function: Callable[[Any], Any], schema: Schema) -> Any:
    return import_module("pydantic_core").core_schema.no_info_after_validator_function(function, schema)


def _noting() -> Judged | None:
    """Who notes what a constructor accepts. Nobody does inside a cached function or an import, which a process that has
    been running for longer would skip."""
    frame = None if running.judged is None else sys._getframe().f_back
    while frame is not None and frame.f_globals.get("__name__") != "quorate.objects.engine.execution":
        first, *others = frame.f_code.co_qualname.split(".")
        function = frame.f_globals.get(first)
        for name in others:
            function = getattr(function, name, None)
        if frame.f_globals is vars(_bootstrap) or hasattr(function, "cache_clear"):
            return None
        frame = frame.f_back
    return running.judged


def _note_field(cls: type, name: str, value: Any) -> Any:
    if (judged := _noting()) is not None:
        judged.accepted.add_fields(cls, state_of({name: value}))
    return value


def _note_default(note: Callable[[Any], Any], make: Callable[..., Any], *data: Any) -> Any:
    return note(make(*data))


def _note_input(cls: Any, made: Any) -> Any:
    if (judged := _noting()) is not None:
        is_root = getattr(cls, "__pydantic_root_model__", False)
        values = {"root": made} if is_root else _with_extras(cls, made[0], is_model(cls) and made[1])
        judged.accepted.add_whole(cls, state_of(values))
    return made


def _watched_hook(hook: Callable[..., Any], name: str = "") -> Callable[..., Any]:
    """Wrap a step that follows the setting of the fields. A record is accepted only when its last step has returned."""

    @wraps(hook)
    def run(record: Any, *arguments: Any, **named: Any) -> Any:
        judged, cls = _noting(), type(record)
        if judged is None or layout_of(cls) is None or (name and getattr(cls, name, None) is not run):  # by `super`
            return hook(record, *arguments, **named)
        finish = _begin_step(judged.accepted, record, is_first=bool(name) and not is_model(cls))
        result = hook(record, *arguments, **named)
        finish()
        return result

    originals[run] = hook
    return run


def _watched_wrapper(validator: Callable[..., Any]) -> Callable[..., Any]:
    """Wrap a model validator with `mode="wrap"`, whose step begins when its handler returns."""

    @wraps(validator)
    def run(given: Any, handler: Callable[..., Any], *info: Any) -> Any:
        steps = []

        def handle(*arguments: Any, **named: Any) -> Any:
            record = handler(*arguments, **named)
            if (judged := _noting()) is not None and layout_of(type(record)) is not None:
                steps.append(_begin_step(judged.accepted, record))
            return record

        result = validator(given, handle, *info)
        for finish in steps[-1:]:
            finish()
        return result

    return run


def _begin_step(known: Known, record: Any, *, is_first: bool = False) -> Callable[[], None]:
    """Withdraw a record, and return the function that accepts it as the step has left it."""
    cls, before = type(record), state_of(values_of(record))
    was_accepted = known.remove_whole(cls, before) or is_first

    def finish() -> None:
        after = state_of(values_of(record))
        if is_pydantic_class(cls):  # pydantic does not validate what a step assigns
            known.add_fields(cls, dict(after.items() - before.items()))
        if was_accepted:
            known.add_whole(cls, after)

    return finish


class Found(NamedTuple):
    """What is known of one record."""

    new_fields: frozenset[str]
    is_known_whole: bool


class Comparison:
    """Compares the records of a value with the *old* ones in its place. A stored record may be older than a
    constraint, so it vouches for only one record of the value."""

    def __init__(self, judged: Judged, new: list[tuple[type, State]], old: list[tuple[type, State]]) -> None:
        self._judged: Final = judged
        self._old: Final = Known(old)
        self._used: Final = Known()
        self.changed: Final[list[int]] = []
        """The indexes of the new records that have no equal among the old ones."""
        for index, (cls, state) in enumerate(new):
            if self._used.counts[key := key_of(cls, state)] < self._old.counts[key]:
                self.count(cls, state)
            else:
                self.changed.append(index)
        kept = self._used.counts.copy()
        self._gone: Final[dict[type, deque[State]]] = defaultdict(deque)
        for cls, state in old:
            kept[key := key_of(cls, state)] -= 1
            if kept[key] < 0:
                self._gone[cls].append(state)

    def count(self, cls: type, state: State) -> None:
        """Note that the value has this record."""
        self._used.add(cls, state)

    def take_replaced(self, cls: type, state: State) -> State | None:
        """Return the old record that has probably become this one. It is returned only once."""
        candidates = islice(self._gone[cls], _CANDIDATES_MAX)
        if (found := max(candidates, key=lambda old: len(old.items() & state.items()), default=None)) is not None:
            self._gone[cls].remove(found)
        return found

    def find(self, cls: type, state: State, *, with_loaded: bool) -> Found:
        """Look a record up among the accepted and the old ones, and perhaps among all that the call has loaded."""
        accepted, stored = self._judged.accepted, [self._old, *[self._judged.loaded] * with_loaded]

        def is_known(key: object) -> bool:
            return accepted.counts[key] > 0 or any(self._used.counts[key] < one.counts[key] for one in stored)

        new_fields = frozenset(name for name, one in state.items() if not is_known((cls, name, one)))
        return Found(new_fields, is_known(key_of(cls, state)))
