"""What state format 2 made of a class's annotations: msgspec reads and writes its fields, arguments and results."""

from __future__ import annotations

import inspect
from collections.abc import Callable
from copy import deepcopy
from functools import cache, cached_property
from hashlib import sha256
from typing import (
    Any,
    Final,
    NoReturn,
    TypedDict,
    cast,
    get_args,
    get_origin,
    get_type_hints,
)

import msgspec
from msgspec.structs import astuple

from quorate.legacy.format_2 import batteries, containers
from quorate.legacy.format_2.containers import Container
from quorate.objects.containers import Log, Map
from quorate.objects.declaration import builtin_methods, classes
from quorate.objects.declaration.methods import READS, served_parameters
from quorate.objects.rows import SHAPE, Rows
from quorate.objects.wire.calls import PLAIN, encode, encode_all, encode_plain

_CONTAINERS: Final[dict[type, type[Container]]] = {Map: containers.Map, Log: containers.Log}


class Method:
    """A method that can be called from elsewhere."""

    def __init__(self, owner: type, name: str, function: Callable[..., Any]) -> None:
        self.title: Final = f"{owner.__name__}.{name}"
        self.function: Final = function
        self.only_reads: Final = getattr(function, READS, False)
        self.is_async: Final = inspect.iscoroutinefunction(function)
        parameters = served_parameters(function)
        for parameter in parameters:
            if parameter.kind in (parameter.VAR_POSITIONAL, parameter.VAR_KEYWORD):
                raise TypeError(f"{self.title} takes any number of arguments; give it one list or dict instead")
        self._names: Final = tuple(parameter.name for parameter in parameters)
        self._keywords: Final = tuple(one.name for one in parameters if one.kind is one.KEYWORD_ONLY)
        hints = get_type_hints(function, include_extras=True)
        fields = [_field(parameter, hints.get(parameter.name, Any)) for parameter in parameters]
        try:
            self._arguments = msgspec.defstruct("Arguments", fields, array_like=True, forbid_unknown_fields=True)
            self._decode = msgspec.msgpack.Decoder(self._arguments).decode
        except TypeError as error:
            raise TypeError(f"{self.title}: {error}; use plain data, or a dataclass of it") from None

    def read_arguments(self, written: msgspec.Raw | bytes) -> tuple[Any, ...]:
        """The arguments that travelled, in order. Raises TypeError if the method does not take them."""
        try:
            return astuple(self._decode(written))
        except msgspec.ValidationError as error:
            raise TypeError(f"{self.title}: {self._with_name(str(error))}") from None

    def run(self, target: Any, written: msgspec.Raw) -> Any:
        """Call the method of *target* with the arguments that travelled."""
        arguments, keywords = self.read_arguments(written), self._keywords
        if not keywords:
            return self.function(target, *arguments)
        count = len(arguments) - len(keywords)
        return self.function(target, *arguments[:count], **dict(zip(keywords, arguments[count:], strict=True)))

    def write_result(self, result: Any) -> bytes:
        """A result as it travels. Raises TypeError if it cannot."""
        try:
            return encode(result)
        except TypeError as error:
            name = type(result).__name__
            raise TypeError(f"{self.title} returned a {name}, which cannot travel: return plain data") from error

    def refuse_change(self) -> NoReturn:
        """A method that only reads has changed something."""
        raise TypeError(f"{self.title} changes the object: take `@quorate.reads` away from it")

    def _with_name(self, text: str) -> str:
        """msgspec's words, with the name of the argument instead of its number."""
        for number, name in enumerate(self._names):
            text = text.replace(f"`$[{number}]", f"`{name}")
        return text


class ClassInfo:
    """What is known of a replicated class."""

    def __init__(self, info: classes.ClassInfo) -> None:
        self.cls, self.fields = batteries.as_it_was(info)
        self.defaults: Final = {name: getattr(self.cls, name) for name in self.fields}
        self._upgrade: Final = info.upgrades.get("")

    @cached_property
    def _hints(self) -> dict[str, Any]:
        hints = get_type_hints(self.cls, include_extras=True)
        return {name: hints[name] for name in self.fields}

    @cached_property
    def containers(self) -> dict[str, tuple[type[Container], tuple[Any, ...]]]:
        """By name the fields that store each entry by itself, with the types of their entries."""
        found = {name: (get_origin(hint) or hint, get_args(hint)) for name, hint in self._hints.items()}
        return {name: (_CONTAINERS[cls], types) for name, (cls, types) in found.items() if cls in (Map, Log)}

    @cached_property
    def methods(self) -> dict[str, Method]:
        """By name the methods that can be called from elsewhere."""
        functions = inspect.getmembers(self.cls, inspect.isfunction)
        return {
            name: Method(self.cls, name, function)
            for name, function in functions
            if name[0] != "_" and function is not self._upgrade
        }

    @cached_property
    def _is_plain(self) -> bool:
        """Whether no field may hold a set."""
        return PLAIN.issuperset(self._hints.values())

    @cached_property
    def _shape(self) -> str:
        return shape_of(self._hints)

    @cached_property
    def _decode(self) -> Callable[[bytes], dict[str, Any]]:
        fields = {name: hint for name, hint in self._hints.items() if name not in self.containers}
        if self._upgrade is not None:
            fields[SHAPE] = str
        try:
            state = TypedDict("State", fields, total=False)  # type: ignore[misc]
            return cast(Callable[[bytes], dict[str, Any]], msgspec.msgpack.Decoder(state).decode)
        except TypeError as error:
            raise TypeError(f"{self.cls.__name__}: {error}; a field holds plain data, or a dataclass of it") from None

    @cached_property
    def new(self) -> bytes:
        """The written fields of a new object."""
        return self.write(self.defaults)

    def check(self) -> None:
        """Raise TypeError or NameError for what is wrong with the class, although nobody has used it yet."""
        _ = self.methods, self.new

    def write(self, fields: dict[str, Any]) -> bytes:
        """The bytes of an object's fields. Raises TypeError if they are not what the class declares."""
        if self.containers:
            fields = {name: value for name, value in fields.items() if name not in self.containers}
        if self._upgrade is not None:
            fields = fields | {SHAPE: self._shape}
        try:
            written = encode_plain(fields) if self._is_plain else encode_all(fields, fields.values())
            self._decode(written)
        except (TypeError, OverflowError, msgspec.ValidationError) as error:
            text = _plainly(error).replace("`$.", f"`{self.cls.__name__}.")
            raise TypeError(f"a field of {self.cls.__name__} cannot be stored: {text}") from None
        return written

    def read(self, written: bytes | None) -> dict[str, Any]:
        """The fields of an object; None: of a new one. Fields that were added to the class have their defaults."""
        if written is None:
            written = self.new
        if self._upgrade is not None:
            return self._read_upgraded(written)
        try:
            fields = self._decode(written)
        except msgspec.ValidationError as error:
            text = str(error).replace("`$.", f"`{self.cls.__name__}.")
            raise TypeError(
                f"an object was stored by an older version of {self.cls.__name__}: {text}; give the class a method "
                "`def upgrade(self, old: dict)` that sets the fields from the old ones"
            ) from None
        is_whole = len(fields) + len(self.containers) == len(self.fields)
        return fields if is_whole else self._decode(self.new) | fields

    def _read_upgraded(self, written: bytes) -> dict[str, Any]:
        """The fields of an object, by the class's own method `upgrade` if another version of the class wrote it."""
        assert self._upgrade is not None
        old = msgspec.msgpack.decode(written)
        if old.pop(SHAPE, None) == self._shape:
            fields = self._decode(written)
        else:
            made: Any = object.__new__(self.cls)
            made.__dict__.update(self._decode(self.new))
            self._upgrade(made, old)
            fields = made.__dict__
        fields.pop(SHAPE, None)
        return fields

    def as_written(self, written: bytes | None, fields: dict[str, Any]) -> bytes:
        """The bytes of an object before a call. If an older version of the class wrote it, these are the new ones, so
        that a call which only reads changes nothing."""
        return (written or self.new) if self._upgrade is None else self.write(fields)

    def make(self, fields: dict[str, Any], rows: Rows, place: bytes) -> Any:
        """An object with these fields. The entries of its containers are in *rows*. Their keys begin with *place*."""
        made: Any = object.__new__(self.cls)
        made.__dict__.update(fields)
        if not self.containers:
            return made
        for name, (container, types) in self.containers.items():
            attached = made.__dict__[name] = container()
            attached.attach(rows, b"%b\0%b\0" % (place, name.encode()), types)
        return made

    def flush(self, made: Any) -> None:
        """Write what has changed in the containers of an object."""
        for name, (container, _) in self.containers.items():
            field = made.__dict__[name]
            if type(field) is not container or not field.is_attached:
                title = f"{self.cls.__name__}.{name}"
                raise TypeError(f"{title} was replaced: change it with its own methods, as `clear` and `update`")
            field.flush()


def _field(parameter: inspect.Parameter, hint: Any) -> Any:
    if parameter.default is parameter.empty:
        return (parameter.name, hint)
    default = parameter.default
    return (parameter.name, hint, msgspec.field(default_factory=lambda: deepcopy(default)))


def _plainly(error: Exception) -> str:
    """msgspec's words, with the remedy."""
    text = str(error)
    if "function is unsupported" in text:
        return "a function cannot travel; pass plain data, and write the function as a method"
    if "can't serialize ints" in text:
        return "an integer has to fit into 64 bits"
    if text.startswith("Encoding objects of type"):
        return f"a {text.split()[4]} cannot travel; use plain data, or a dataclass of it"
    return text


def shape_of(hints: dict[str, Any]) -> str:
    """Tells objects that were written by an older version of the class, if that has a method `upgrade`."""
    described = "\n".join(f"{name}: {hint!r}" for name, hint in hints.items())
    for name in ("map.Map", "log.Log"):
        described = described.replace(f"quorate.objects.containers.{name}", f"quorate.objects.containers.{name[4:]}")
    return sha256(described.encode()).hexdigest()[:8]


@cache
def in_format_2(info: classes.ClassInfo) -> ClassInfo:
    """A class as that format has it. Raises TypeError if it uses what came later."""
    found = ClassInfo(info)
    try:
        found.check()
    except TypeError as error:
        raise TypeError(f"{info.cls.__name__} needs a newer state format ({error}): run `quorate upgrade`") from None
    return found


EVERY: Final = {name: Method(method.owner, name[1:], method.function) for name, method in builtin_methods.EVERY.items()}
