"""`@quorate.replicated`: what Quorate learns of a class from its annotations.

    @quorate.replicated
    class Account:
        balance: int = 0

        def deposit(self, amount: int) -> int:
            self.balance += amount
            return self.balance

The annotated fields are the state of an object. The methods whose names do not begin with `_` can be called from
elsewhere. The class stays an ordinary one: `Account().deposit(5)` works without any cluster.
"""

from __future__ import annotations

import inspect
import sys
from collections.abc import Callable, Iterable
from copy import copy, deepcopy
from functools import cached_property
from hashlib import sha256
from typing import (
    Any,
    ClassVar,
    Final,
    NamedTuple,
    NoReturn,
    TypedDict,
    TypeVar,
    cast,
    dataclass_transform,
    get_args,
    get_origin,
    get_type_hints,
)

import msgspec
from msgspec.structs import astuple

from quorate.objects.calls import PLAIN, encode, encode_all, encode_plain
from quorate.objects.containers import Container, Log, Map, MemoryRows, Rows

_Class = TypeVar("_Class")
_Function = TypeVar("_Function", bound=Callable[..., Any])

_READS: Final = "__quorate_reads__"
_KIND: Final = "__quorate_kind__"
_SIMPLE: Final = (int, str, bytes)
"""Compiled code reads and writes values of these types by itself."""
_SHAPE: Final = ""
"""The name under which an object's row says which version of the class wrote it. No field has it."""


@dataclass_transform(kw_only_default=True)
def replicated(cls: type[_Class]) -> type[_Class]:
    """Let objects of this class live in a cluster.

    Every field needs an annotation and a default: `balance: int = 0`. Arguments, results and fields are plain data:
    numbers, text, bytes, dates, lists, tuples, dictionaries, sets, dataclasses, and msgspec structs. A method must not
    use the clock, random numbers, files or the network: `quorate.now()` and `quorate.random()` are there for that."""
    kind = Kind(cls)
    if "__init__" in vars(cls):
        raise TypeError(
            f"{cls.__name__} has an __init__; declare its fields in the class instead, for example `balance: int = 0`"
        )
    setattr(cls, _KIND, kind)
    cls.__init__ = _initialise  # type: ignore[method-assign]
    cls.__setattr__ = _setter_of(kind)  # type: ignore[method-assign]
    return cls


def reads(method: _Function) -> _Function:
    """Mark a method that changes nothing. Replicas answer it without ordering it, which is quicker.

    Example: `@quorate.reads` above `def total(self) -> int: return self.balance`"""
    setattr(method, _READS, True)
    return method


def kind_of(cls: type) -> Kind:
    """What is known of a replicated class. Raises TypeError for any other."""
    kind = getattr(cls, _KIND, None)
    if not isinstance(kind, Kind) or kind.cls is not cls:
        raise TypeError(f"{cls.__name__} is no replicated class: write `@quorate.replicated` above it")
    return kind


def kinds_in(names: dict[str, Any]) -> dict[str, Kind]:
    """The replicated classes among the names of a module."""
    found = [value for value in names.values() if isinstance(value, type) and _KIND in vars(value)]
    return {kind.name: kind for kind in map(kind_of, found)}


class Method:
    """A method that can be called from elsewhere."""

    def __init__(self, owner: type, name: str, function: Callable[..., Any]) -> None:
        self.title: Final = f"{owner.__name__}.{name}"
        self.function: Final = function
        self.only_reads: Final = getattr(function, _READS, False)
        self.is_async: Final = inspect.iscoroutinefunction(function)
        parameters = list(inspect.signature(function).parameters.values())[1:]
        for parameter in parameters:
            if parameter.kind in (parameter.VAR_POSITIONAL, parameter.VAR_KEYWORD):
                raise TypeError(f"{self.title} takes any number of arguments; give it one list or dict instead")
        self._names: Final = tuple(parameter.name for parameter in parameters)
        self._keywords: Final = tuple(one.name for one in parameters if one.kind is one.KEYWORD_ONLY)
        hints = get_type_hints(function, include_extras=True)
        self._returns: Final = hints.get("return", Any)
        self.hints: Final = tuple(hints.get(parameter.name, Any) for parameter in parameters)
        """The types of the arguments."""
        fields = [_field(parameter, hint) for parameter, hint in zip(parameters, self.hints, strict=True)]
        try:
            self._arguments = msgspec.defstruct("Arguments", fields, array_like=True, forbid_unknown_fields=True)
            self._decode = msgspec.msgpack.Decoder(self._arguments).decode
            self._decode_result = msgspec.msgpack.Decoder(self._returns).decode
        except TypeError as error:
            raise TypeError(f"{self.title}: {error}; use plain data, or a dataclass of it") from None

    def of(self, owner: Any, types: tuple[Any, ...]) -> Method:
        """The same method of a class that was given *types*, as `str` in `quorate.Queue[str]`."""
        given = dict(zip(getattr(owner, "__parameters__", ()), types, strict=False))
        used = getattr(self._returns, "__parameters__", ())
        if not types or not (used or self._returns in given):
            return self
        method = copy(self)
        result = given.get(self._returns) or self._returns[tuple(given.get(one, Any) for one in used)]
        method._decode_result = msgspec.msgpack.Decoder(result).decode
        return method

    def reading(self, read: Callable[[Any], Any]) -> Method:
        """The same method, whose written result is read in another way."""
        method = copy(self)
        method._decode_result = read
        return method

    def write_arguments(self, arguments: tuple[Any, ...], named: dict[str, Any]) -> bytes:
        """The arguments as they travel. Raises TypeError if the method does not take them."""
        try:
            struct = self._arguments(*arguments, **named)
            written = encode_all(struct, astuple(struct))
            self._decode(written)
        except msgspec.ValidationError as error:
            raise TypeError(f"{self.title}: {self._with_name(str(error))}") from None
        except (TypeError, OverflowError) as error:
            raise TypeError(f"{self.title}: {_plainly(error)}") from None
        return written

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

    def read_result(self, written: msgspec.Raw) -> Any:
        """The result that travelled."""
        return self._decode_result(written)

    def plan(self) -> tuple[Any, ...] | None:
        """The last fields of its `Plan`. None: it has none."""
        if self.is_async or self._keywords:
            return None
        refuse_change = self.refuse_change if self.only_reads else None
        return self.function, self._decode, _simple(self.hints), self.write_result, refuse_change

    def _with_name(self, text: str) -> str:
        """msgspec's words, with the name of the argument instead of its number."""
        for number, name in enumerate(self._names):
            text = text.replace(f"`$[{number}]", f"`{name}")
        return text


class Plan(NamedTuple):
    """How to call a method of an object in the shortest way: what the compiled part has to know."""

    cls: type
    read: Callable[[bytes], dict[str, Any]]
    """Reads the fields of an object."""
    size: int
    """How many there are."""
    is_plain: bool
    """Whether none may hold a set, so that msgspec can write them."""
    simple_fields: list[tuple[str, type]] | None
    """Their names and types, if these are all simple."""
    write: Callable[[dict[str, Any]], bytes]
    """Writes them in any case. Raises TypeError if they are not what the class declares."""
    function: Callable[..., Any]
    read_arguments: Callable[[bytes], msgspec.Struct]
    simple_arguments: list[type] | None
    """The types of the arguments, if these are all simple."""
    write_result: Callable[[Any], bytes]
    refuse_change: Callable[[], NoReturn] | None
    """Called if the method has changed the object, though it is marked with `@quorate.reads`."""


class Kind:
    """What is known of a replicated class. It is found out when it is used first: annotations may name classes that
    are declared below this one."""

    def __init__(self, cls: type) -> None:
        self.cls: Final = cls
        self.fields: Final = _fields_of(cls)
        for name in self.fields:
            if not hasattr(cls, name):
                raise TypeError(
                    f"{cls.__name__}.{name} needs a default, with which every new object begins: `{name}: int = 0`"
                )
        self.defaults: Final = {name: getattr(cls, name) for name in self.fields}
        self.name: Final = f"quorate.{cls.__name__}" if cls.__module__ == "quorate.batteries" else cls.__name__
        """How calls name the class. Those that come with Quorate do not clash with the user's."""
        self._upgrade: Final = _upgrade_of(cls)

    @cached_property
    def _hints(self) -> dict[str, Any]:
        hints = get_type_hints(self.cls, include_extras=True)
        return {name: hints[name] for name in self.fields}

    @cached_property
    def containers(self) -> dict[str, tuple[type[Container], tuple[Any, ...]]]:
        """By name the fields that store each entry by itself, with the types of their entries."""
        found = {name: (get_origin(hint) or hint, get_args(hint)) for name, hint in self._hints.items()}
        return {name: field for name, field in found.items() if field[0] in (Map, Log)}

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
        """Tells objects that were written by an older version of the class, if that has a method `upgrade`."""
        described = "\n".join(f"{name}: {hint!r}" for name, hint in self._hints.items())
        return sha256(described.encode()).hexdigest()[:8]

    @cached_property
    def _decode(self) -> Callable[[bytes], dict[str, Any]]:
        fields = {name: hint for name, hint in self._hints.items() if name not in self.containers}
        if self._upgrade is not None:
            fields[_SHAPE] = str
        try:
            state = TypedDict("State", fields, total=False)  # type: ignore[misc]
            return cast(Callable[[bytes], dict[str, Any]], msgspec.msgpack.Decoder(state).decode)
        except TypeError as error:
            raise TypeError(f"{self.cls.__name__}: {error}; a field holds plain data, or a dataclass of it") from None

    @cached_property
    def new(self) -> bytes:
        """The written fields of a new object."""
        return self.write(self.defaults)

    @cached_property
    def fields_of_object(self) -> Method:
        """The call FIELDS, whose result is read as an object of this class that lives outside of any cluster."""
        decode = msgspec.msgpack.Decoder(bytes).decode
        return EVERY[FIELDS].reading(lambda written: self.make(self.read(decode(written)), MemoryRows(), b""))

    @cached_property
    def plans(self) -> dict[str, Plan]:
        """By name the methods that can be called in the shortest way."""
        if self.containers or self._upgrade is not None:
            return {}
        types = _simple(self._hints.values())
        simple = None if types is None else list(zip(self._hints, types, strict=True))
        fields = (self.cls, self._decode, len(self.fields), self._is_plain, simple, self.write)
        methods = {name: method.plan() for name, method in self.methods.items()}
        return {name: Plan(*fields, *plan) for name, plan in methods.items() if plan is not None}

    def check(self) -> None:
        """Raise TypeError or NameError for what is wrong with the class, although nobody has used it yet."""
        _ = self.methods, self.new

    def write(self, fields: dict[str, Any]) -> bytes:
        """The bytes of an object's fields. Raises TypeError if they are not what the class declares."""
        if self.containers:
            fields = {name: value for name, value in fields.items() if name not in self.containers}
        if self._upgrade is not None:
            fields = fields | {_SHAPE: self._shape}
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
        if old.pop(_SHAPE, None) == self._shape:
            fields = self._decode(written)
        else:
            made: Any = object.__new__(self.cls)
            made.__dict__.update(self._decode(self.new))
            self._upgrade(made, old)
            fields = made.__dict__
        fields.pop(_SHAPE, None)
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


def _simple(hints: Iterable[Any]) -> list[type] | None:
    """The types that are declared; None: not all of them are simple."""
    types = list(hints)
    return types if all(any(each is simple for simple in _SIMPLE) for each in types) else None


def _fields_of(cls: type) -> tuple[str, ...]:
    """The annotated names of a class and of its bases, without class variables."""
    names: dict[str, None] = {}
    for base in reversed(cls.__mro__):
        for name, annotation in _annotations_of(base).items():
            is_variable = annotation is ClassVar or get_origin(annotation) is ClassVar or "ClassVar" in str(annotation)
            if not is_variable:
                names[name] = None
    return tuple(names)


def _annotations_of(cls: type) -> dict[str, Any]:
    """The annotations in the body of a class. They may name classes that are declared below it."""
    if sys.version_info >= (3, 14):  # they are evaluated on demand, and are not among the class's `vars`
        import annotationlib

        return annotationlib.get_annotations(cls, format=annotationlib.Format.FORWARDREF)
    else:
        return inspect.get_annotations(cls)


def _upgrade_of(cls: type) -> Callable[[Any, dict[str, Any]], None] | None:
    """The method `upgrade(self, old)` of a class, which is no method for callers."""
    function = getattr(cls, "upgrade", None)
    is_meant = inspect.isfunction(function) and list(inspect.signature(function).parameters) == ["self", "old"]
    return function if is_meant else None


def _initialise(self: Any, **fields: Any) -> None:
    """Make an object without a cluster: `Account(balance=3)`."""
    kind = kind_of(type(self))
    for name in fields:
        if name not in kind.defaults:
            raise TypeError(f"{kind.cls.__name__} has no field {name!r}")
    self.__dict__.update(deepcopy(kind.defaults) | fields)


def _setter_of(kind: Kind) -> Callable[[Any, str, Any], None]:
    """What sets a field of an object. It runs whenever a method changes something, so it is short."""
    cls, fields = kind.cls, kind.defaults

    def set_field(self: Any, name: str, value: Any) -> None:
        if type(self) is not cls:
            kind_of(type(self))
        if name not in fields:
            raise AttributeError(f"{cls.__name__} has no field {name!r}: declare it in the class, `{name}: int = 0`")
        self.__dict__[name] = value

    return set_field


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


class _EveryObject:
    """What can be asked of every object. The names of these calls cannot be those of methods."""

    @reads
    def names(self, after: str | None, count: int) -> list[str]:
        """Names of objects of this class."""
        raise NotImplementedError

    def delete(self) -> bool:
        """Remove the object. Returns whether it was there."""
        raise NotImplementedError

    @reads
    def fields(self) -> bytes:
        """The written fields of the object."""
        raise NotImplementedError


NAMES: Final = "*names"
DELETE: Final = "*delete"
FIELDS: Final = "*fields"
VERSION: Final = "*version"
SWITCH: Final = "*switch"
EVERY: Final = {
    NAMES: Method(_EveryObject, "names", _EveryObject.names),
    DELETE: Method(_EveryObject, "delete", _EveryObject.delete),
    FIELDS: Method(_EveryObject, "fields", _EveryObject.fields),
}
"""By name the calls that every class has."""


class _Service:
    """What can be asked of the service itself. These calls name no class."""

    @reads
    def version(self) -> str:
        """The version of the module that is in force (`services.versions`)."""
        raise NotImplementedError

    def switch(self, version: str) -> None:
        """Put another version into force."""
        raise NotImplementedError


OF_SERVICE: Final = {
    VERSION: Method(_Service, "version", _Service.version),
    SWITCH: Method(_Service, "switch", _Service.switch),
}
