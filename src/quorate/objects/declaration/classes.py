"""`@quorate.replicated`, and the class metadata that it derives from annotations.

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

import dataclasses
import inspect
import re
import sys
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from datetime import UTC, datetime
from functools import cached_property
from reprlib import recursive_repr
from types import ModuleType
from typing import (
    Annotated,
    Any,
    Final,
    TypeGuard,
    TypeVar,
    dataclass_transform,
    get_args,
    get_origin,
    get_type_hints,
)

from quorate import features
from quorate.objects.call_context import has_feature, hash_of, needs_call_context, pretend
from quorate.objects.containers import Log, Map, SortedMap
from quorate.objects.containers.base import IndexDefinition
from quorate.objects.declaration.fingerprints import (
    LABEL,
    computation_of,
    digest_without_names,
    digests_with_helpers,
    fingerprint,
    has_no_result,
    name_of_migration,
    names_of_quorate,
)
from quorate.objects.declaration.indexes import indexes_of
from quorate.objects.declaration.inherited_migrations import Link, chains_of
from quorate.objects.declaration.methods import READS, Method
from quorate.objects.determinism.listed_sets import unsorted_dump, unsorted_loop
from quorate.objects.determinism.module_values import ModuleValues
from quorate.objects.determinism.outline import module_in
from quorate.objects.values import codec
from quorate.objects.values.descriptors import shows
from quorate.objects.values.hints import Given, Type, TypeMismatch, are_simple, classes_of, record_of, type_of
from quorate.objects.values.instances import is_written_out, layout_of, module_of
from quorate.objects.values.order import SORTABLE, SORTABLE_TEXT
from quorate.objects.values.records import annotations_of, class_variables_of, maker_of, namespace_of
from quorate.objects.values.scopes import OpenScope, classes_in

_Class = TypeVar("_Class")
_Function = TypeVar("_Function", bound=Callable[..., Any])

_CLASS_INFO: Final = "__quorate_kind__"
_OWN_SETTER: Final = "__quorate_setattr__"
_OUTLASTS: Final = "outlasts its object"
Token = Annotated[int, _OUTLASTS]
"""A monotonic `int` field: a new object starts with the highest value that a deleted one had."""

CLASSES_KEPT: Final = 512
"""The size of caches that analyse a class. Each test with the fixture serves all classes of a module anew."""
SPECIAL_METHODS: Final = frozenset(
    f"__{name}__" for name in ("bool", "call", "contains", "delitem", "getitem", "iter", "len", "setitem")
)
"""The special methods that clients may call despite the leading underscore."""
unassigned: Final[set[int]] = set()
"""The `id()` of each new object that has had no field assigned yet. This is tracked because comparing values would miss
an assignment of the default.
"""


@dataclass_transform(eq_default=False, kw_only_default=True, field_specifiers=(dataclasses.field,))
def replicated(cls: type[_Class]) -> type[_Class]:
    """Class decorator that lets a cluster store instances and execute their methods. Raises TypeError if the class
    defines `__init__`, or a field has no default.

    Give every field an annotation and a default: `balance: int = 0`. Arguments, results and fields are plain data:
    numbers, text, bytes, dates, enums, lists, tuples, dictionaries, sets, dataclasses and pydantic models. In a method,
    clocks and `random` give the values that the replicas have agreed on. It must not use files or the network.
    """
    info = ClassInfo(cls)
    if "__init__" in vars(cls) and not info.is_dataclass:
        raise TypeError(
            f"{cls.__name__} has an __init__; declare its fields in the class instead, for example `balance: int = 0`"
        )
    setattr(cls, _CLASS_INFO, info)
    if not info.is_dataclass:
        cls.__init__ = _initialise  # type: ignore[method-assign]
    cls.__setattr__ = _setter_of(info)  # type: ignore[method-assign]
    if cls.__repr__ is object.__repr__:
        cls.__repr__ = _describe  # type: ignore[method-assign]
    if cls.__hash__ is object.__hash__:
        cls.__hash__ = hash_of  # type: ignore[method-assign,assignment]
    return cls


def _adopt_dataclass(cls: type[Any]) -> bool:
    """Return whether `@dataclass` generated the class's constructor. If so, put back the `default_factory` fields that
    `@dataclass` removed from the class attributes.
    """
    own = vars(cls)
    if "__dataclass_params__" not in own or "__init__" not in own or is_written_out(own["__init__"]):
        return False
    if cls.__dataclass_params__.frozen or "__slots__" in own:
        raise TypeError(f"{cls.__name__} is replicated: remove `frozen=True` and `slots=True` from its `@dataclass`")
    for field in dataclasses.fields(cls):
        if field.default_factory is not dataclasses.MISSING:
            setattr(cls, field.name, field)
    return True


def _constructor_of(cls: type) -> str | None:
    """Return the name of a user-written constructor that would never run, or None."""
    function = getattr(cls, "__post_init__", None) or inspect.getattr_static(cls, "__init__")
    is_users = is_written_out(function) and function.__module__ not in (__name__, "typing")
    return function.__qualname__ if is_users else None


def reads(method: _Function) -> _Function:
    """Mark a method that changes nothing. Replicas answer it without ordering it, which is quicker.

    Example: `@quorate.reads` above `def total(self) -> int: return self.balance`"""
    setattr(method, READS, True)
    return method


def migration(name: str) -> Callable[[_Function], _Function]:
    """Give a migration a name. It runs once for each object under this name, however its code is edited. Without a
    name, changed code is a new migration.

    Example: `@quorate.migration("to cents")` above `def upgrade(self, old: dict) -> None:`"""
    if not isinstance(name, str):
        raise TypeError('a migration needs a name: `@quorate.migration("to cents")`')

    def label(function: _Function) -> _Function:
        setattr(getattr(function, "__func__", function), LABEL, name)
        return function

    return label


def is_replicated(value: object) -> TypeGuard[type]:
    """Whether this is a replicated class."""
    return isinstance(value, type) and _CLASS_INFO in vars(value)


def class_info(cls: type) -> ClassInfo:
    """Return a replicated class's metadata. Raises TypeError for any other class."""
    info = getattr(cls, _CLASS_INFO, None)
    if not isinstance(info, ClassInfo) or info.cls is not cls:
        raise TypeError(f"{cls.__name__} is no replicated class: write `@quorate.replicated` above it")
    return info


def class_infos_in(names: dict[str, Any]) -> dict[str, ClassInfo]:
    """Return the replicated classes in a module's namespace, by name. If names clash, the last class gets the short
    name and the others their full names."""
    found = [class_info(value) for value in names.values() if is_replicated(value)]
    infos = {info.name: info for info in found}
    return infos | {info.full_name: info for info in found if infos[info.name].full_name != info.full_name}


def namesakes_in(modules: Iterable[ModuleType], infos: Mapping[str, ClassInfo]) -> dict[str, ClassInfo]:
    """Return, by full name, the other replicated classes in *modules* that share a name with one of *infos*. They have
    to be served too, as their calls would otherwise run the wrong class."""
    taken = {f"{module_of(base)}:{base.__name__}" for info in infos.values() for base in info.cls.__mro__}
    namesakes = {}
    for info in (info for module in modules for info in class_infos_in(vars(module)).values()):
        if info.name in infos and not info.is_battery and info.full_name not in taken:
            with suppress(TypeError, NameError):  # no client can open such a class, and kept versions have to load
                info.check()
                namesakes[info.full_name] = info
    return namesakes


class ClassInfo:
    """Metadata of a replicated class. It is computed lazily, because annotations may contain forward references."""

    def __init__(self, cls: type) -> None:
        self.cls: Final = cls
        self.is_dataclass: Final = _adopt_dataclass(cls)
        self.skipped_constructor: Final = _constructor_of(cls)
        self.fields: Final = _fields_of(cls)
        for name in self.fields:
            _default_of(cls, name)  # a missing default fails at the class statement
        self.is_battery: Final = cls.__module__ == "quorate.batteries"
        self.name: Final = f"quorate.{cls.__name__}" if self.is_battery else cls.__name__
        """The class name used in calls. Batteries have a prefix, so they cannot clash with the user's."""
        self.module: Final = "" if self.is_battery else module_of(cls)
        self.full_name: Final = f"{self.module}:{self.name}"
        self.sources: dict[str, bytes] = {}
        """The source files of the class's version, by path. Empty if it is not versioned."""
        self.upgrades: Final = _upgrades_of(cls, self.fields)
        """The migration functions by target: "" for the object, or a field name for its entries."""
        self.names: Final[dict[str, Any]] = getattr(sys.modules.get(cls.__module__), "__dict__", {})
        """The namespace of the class's module."""

    @cached_property
    def defaults(self) -> dict[str, Callable[[], Any]]:
        """A default factory for each field. Computed lazily, as the module may set a default after the class
        statement."""
        return {name: _default_of(self.cls, name) for name in self.fields}

    @cached_property
    def unannotated(self) -> frozenset[str]:
        """Names of the class's unannotated data attributes, such as `n = 0`. They may be constants that a later version
        changes, so an object stores its own value only once it is assigned, as in Python.
        """
        annotated = {name for base in self.cls.__mro__ for name in annotations_of(base)}
        names = (name for name in dir(self.cls) if name not in annotated and not name.startswith("__"))
        members = {name: inspect.getattr_static(self.cls, name, None) for name in names}
        return frozenset(name for name, one in members.items() if not (callable(one) or hasattr(type(one), "__get__")))

    @cached_property
    def varying(self) -> list[str]:
        """Names of the fields whose default factory depends on the call, such as `quorate.now`. Their values must stay
        hidden until the object is stored, as each read would compute a different one.
        """
        return [name for name, make in self.defaults.items() if needs_call_context(make)]

    @cached_property
    def hints(self) -> dict[str, Any]:
        """The raw annotation of each field."""
        hints = get_type_hints(self.cls, include_extras=True)
        return {name: hints[name] for name in self.fields}

    @cached_property
    def types(self) -> dict[str, Type]:
        """The parsed type of each field."""
        return {name: type_of(hint) for name, hint in self.hints.items()}

    @cached_property
    def has_simple_fields(self) -> bool:
        """Whether all fields are `int`, `str` or `bytes` (`objects.engine.direct`)."""
        return are_simple(self.types.values())

    @cached_property
    def containers(self) -> dict[str, type[Map[Any, Any] | Log[Any]]]:
        """The `Map` and `Log` fields, by name."""
        found = {name: get_origin(hint) or hint for name, hint in self.hints.items()}
        return {name: cls for name, cls in found.items() if cls in (Map, SortedMap, Log)}

    @cached_property
    def sorted_maps(self) -> list[str]:
        """The names of the `SortedMap` fields."""
        return [name for name, cls in self.containers.items() if cls is SortedMap]

    @cached_property
    def indexes(self) -> dict[str, list[IndexDefinition]]:
        """The `Index` declarations, by the name of their map."""
        return indexes_of(self.cls, self.types, self.containers, self.classes)

    @cached_property
    def indexed_maps(self) -> list[str]:
        """The names of the `SortedMap` fields, and of the maps with an `Index`."""
        return list(dict.fromkeys((*self.sorted_maps, *self.indexes)))

    @cached_property
    def tokens(self) -> tuple[str, ...]:
        """Names of the `Token` fields."""
        return tuple(name for name, hint in self.hints.items() if _OUTLASTS in get_args(hint))

    @cached_property
    def methods(self) -> dict[str, Method]:
        """The methods that clients can call, by name."""
        return self.methods_with({})

    def methods_with(self, given: Given) -> dict[str, Method]:
        """Return the callable methods, with *given* substituted for the class's type variables. The setter of a
        property `x` has the name `x=`."""
        methods, others = {}, {}
        for name in dir(self.cls):
            member = inspect.getattr_static(self.cls, name, None)
            if name in SPECIAL_METHODS:
                others[name] = member
            elif name[0] != "_" and type(member) is property:
                others |= {name: member.fget, f"{name}=": member.fset}
            elif name[0] != "_" and inspect.isfunction(member) and member not in self.upgrades.values():
                methods[name] = Method(self.cls, name, member, given)
        for name, function in others.items():
            if inspect.isfunction(function):
                with suppress(TypeError, NameError):  # then the method is internal
                    methods[name] = Method(self.cls, name, function, given)
        return methods

    @cached_property
    def migrations(self) -> dict[str, str]:
        """The explicit name or code digest of each migration, keyed like `upgrades`."""
        return {target: fingerprint(function) for target, function in self.upgrades.items()}

    @cached_property
    def migrations_without_names(self) -> dict[str, str]:
        """A code digest of each migration that ignores renamed identifiers, keyed like `upgrades`."""
        return {target: digest_without_names(function) for target, function in self.upgrades.items()}

    @cached_property
    def computations(self) -> dict[str, list[str]]:
        """Digests of each migration's operators, constants and assigned fields, keyed like `upgrades`."""
        return {target: computation_of(function) for target, function in self.upgrades.items()}

    @cached_property
    def chains(self) -> dict[str, list[Link]]:
        """The migrations of the class and its bases in method resolution order, keyed like `upgrades`."""
        return chains_of(self.cls, self.upgrades)

    @cached_property
    def code_of_migrations(self) -> dict[str, str]:
        """A digest of each migration and the helpers that it uses, keyed like `upgrades`."""
        return digests_with_helpers(self.cls, self.upgrades, self.sources)

    @cached_property
    def used_by_migrations(self) -> dict[str, set[str]]:
        """The `quorate` functions that each migration refers to, keyed like `upgrades`."""
        return {target: names_of_quorate(function) for target, function in self.upgrades.items()}

    @cached_property
    def upgrades_without_result(self) -> set[str]:
        """The keys of `upgrades` whose migration function never returns a value."""
        return {target for target, function in self.upgrades.items() if has_no_result(function)}

    @cached_property
    def classes(self) -> list[type]:
        """The classes that stored values may have: those in the annotations, and those in the module."""
        return with_their_fields([*classes_of(self.declared_types()), *classes_in(self.names)])

    def declared_types(self) -> list[Type]:
        """The types of all fields, parameters and results."""
        methods = self.methods.values()
        return [*self.types.values(), *(one for each in methods for one in (*each.types.values(), each.returns))]

    @cached_property
    def scope(self) -> OpenScope:
        """The classes available to a client for decoding."""
        return OpenScope(self.classes)

    @cached_property
    def unimported(self) -> list[str]:
        """Names of this code version's modules that are not imported yet, because only a method imports them. Used by
        `objects.engine.class_values`.
        """
        return sorted(self.modules - sys.modules.keys())

    @cached_property
    def imported(self) -> dict[str, ModuleType]:
        """The modules that this version imports at its start. Which others a replica has depends on its past."""
        return {name: sys.modules[name] for name in self.modules if name in sys.modules}

    @cached_property
    def unsorted_loop(self) -> str:
        """A warning if a method seems to iterate over a set whose order differs between replicas; else empty."""
        return unsorted_loop(self.cls.__name__, self.types, self.sources)

    def unsorted_dump(self) -> str:
        """Return a warning if a method may dump a pydantic model with a set whose order differs between replicas. This
        covers models that no annotation names."""
        dumps = any(re.search(rb"model_dump|dump_json|dump_python", source) for source in self.sources.values())
        return unsorted_dump(cls for cls in classes_in(self.names) if dumps and cls.__module__ in self.modules)

    @cached_property
    def problem(self) -> str:
        """An error message if a field's descriptor would not return the stored value, or else "". Such a class is
        unusable but must still load, as it may have been in use under state format 2.
        """
        for name in self.fields:
            is_managed = inspect.isdatadescriptor(inspect.getattr_static(self.cls, name))
            probes = {one: object() for one in self.fields}
            own = probes.pop(name)
            if is_managed and (not shows(self.make({name: own}), name, own) or _falls_back(self.make(probes), name)):
                remedy = f"let it keep the value unchanged in `__dict__[{name!r}]`, and show only that"
                return f"the descriptor {self.cls.__name__}.{name} would not show what is stored: {remedy}"
        return ""

    @property
    def modules(self) -> set[str]:
        """Names of all modules in the class's version."""
        return {self.cls.__module__, *map(module_in, self.sources)}

    @cached_property
    def module_values(self) -> ModuleValues:
        """Snapshots of the mutable globals of the class's module, and of the user modules that it refers to."""
        own = set(map(module_in, self.sources))
        others = [vars(one) for one in self.names.values() if isinstance(one, ModuleType) and one.__name__ in own]
        return ModuleValues([] if self.is_battery else [self.names, *others])

    def new_fields(self, names: Iterable[str] | None = None) -> dict[str, Any]:
        """Return fresh default values for the fields in *names*, or for all fields."""
        return {name: self.defaults[name]() for name in (self.fields if names is None else names)}

    @cached_property
    def cached_methods(self) -> list[Any]:
        """The methods and property getters that use `functools.cache` or `lru_cache`."""
        members = (member for base in self.cls.__mro__ for member in namespace_of(base).values())
        functions = (member.fget if isinstance(member, property) else member for member in members)
        return [one for one in functions if hasattr(type(one), "cache_clear")]

    def make(self, fields: dict[str, Any]) -> Any:
        """Create an instance with these field values, without calling its constructor."""
        made: Any = object.__new__(self.cls)
        made.__dict__.update(fields)
        return made

    def check(self) -> None:
        """Validate the class, raising TypeError or NameError. This also computes all lazy metadata, while the right
        version of its module is in `sys.modules`."""
        _ = (
            self.defaults,
            self.classes,
            self.migrations,
            self.migrations_without_names,
            self.computations,
            self.chains,
            self.code_of_migrations,
            self.used_by_migrations,
            self.upgrades_without_result,
            self.indexed_maps,
            self.unimported,
            self.imported,
            self.unannotated,
            self.unsorted_loop,
            self.problem,
            [one.shape for one in self.types.values()],
        )
        if problem := unsorted_dump(classes_of(self.declared_types())):
            raise TypeError(problem)
        for name in self.sorted_maps:
            if not all(issubclass(cls, SORTABLE) for cls in classes_of(self.types[name].parts[:1])):
                raise TypeError(f"the keys of {self.cls.__name__}.{name} have no order: {SORTABLE_TEXT}")
        for target in self.upgrades.keys() - {"", *self.containers}:
            raise TypeError(f"{self.cls.__name__}.{target} is no Map or Log: migrate it in `upgrade(self, old)`")
        for name in self.fields:
            value, again = self._pretended_default(name), self._pretended_default(name)
            try:
                if codec.write(value) != codec.write(again):
                    raise TypeError("it differs each time; use `quorate.now()` or `quorate.random()` in its factory")
                self.types[name].check(self.types[name].adapt(value))
            except TypeError as error:
                text = error.at(f"{self.cls.__name__}.{name}") if isinstance(error, TypeMismatch) else error
                raise TypeError(f"the default of {self.cls.__name__}.{name} cannot be stored: {text}") from None
        _ = self.varying

    def _pretended_default(self, name: str) -> Any:
        with pretend(datetime(2030, 1, 1, tzinfo=UTC)):
            return self.defaults[name]()


def with_their_fields(classes: Iterable[type]) -> list[type]:
    """Return *classes*, and the classes that their field annotations refer to."""
    classes = list(classes)
    records = (record_of(cls) for cls in classes if (layout := layout_of(cls)) is not None and layout.fields)
    return [*classes, *classes_of(records)]


def _falls_back(instance: Any, name: str) -> bool:
    """Whether reading the unset field *name* returns another field's value, through its descriptor. Such a fallback
    would not work in a new object, where every field starts with its default.
    """
    return any(shows(instance, name, other) for other in list(vars(instance).values()))


def _default_of(cls: type, name: str) -> Callable[[], Any]:
    if not hasattr(cls, name) and (field := getattr(cls, "__dataclass_fields__", {}).get(name)):
        setattr(cls, name, field)  # removed by `@dataclass` on a base, or above `@replicated`
    if inspect.isdatadescriptor(getattr(cls, name, None)) and not isinstance(getattr(cls, name), property):
        raise TypeError(f"{cls.__name__}.{name} needs a default: let `__get__` return it when there is no instance")
    maker = maker_of(getattr(cls, name)) if hasattr(cls, name) else None
    if maker is None:
        raise TypeError(f"{cls.__name__}.{name} needs a default, with which every new object begins: `{name}: int = 0`")
    return maker


def _fields_of(cls: type) -> tuple[str, ...]:
    """The annotated names of a class and of its bases, without class variables."""
    names: dict[str, None] = {}
    for base in reversed(cls.__mro__):
        variables = class_variables_of(base)
        names |= {name: None for name in annotations_of(base) if name not in variables}
    return tuple(names)


def _upgrades_of(cls: type, fields: Iterable[str]) -> dict[str, Callable[..., Any]]:
    """Return a class's migration methods in running order: each `upgrade_FIELD(old)` under its field's name, then
    `upgrade(self, old)` under the key "".
    """
    found = {}
    for target in (*fields, ""):
        function: Any = getattr(cls, name := name_of_migration(target), None)
        is_function = inspect.isroutine(function) and hasattr(inspect.unwrap(function), "__code__")
        parameters = list(inspect.signature(function).parameters) if is_function else []
        if target and parameters == ["self", "old"]:
            raise TypeError(f"{cls.__name__}.{name} migrates one entry: make it a `@staticmethod` that takes `old`")
        if parameters == (["old"] if target else ["self", "old"]):
            found[target] = function
        elif hasattr(function, LABEL):
            raise TypeError(f"{cls.__name__}.{name} is a migration: it takes `{'old' if target else 'self, old'}`")
    return found


def _initialise(self: Any, **fields: Any) -> None:
    """Make an object without a cluster: `Account(balance=3)`."""
    info = class_info(type(self))
    for name in fields:
        if name not in info.defaults:
            raise TypeError(f"{info.cls.__name__} has no field {name!r}")
    self.__dict__.update(info.new_fields(name for name in info.fields if name not in fields))
    for name, value in fields.items():
        setattr(self, name, value)


def no_field(cls: type, name: str) -> AttributeError:
    """Return the error for assigning an undeclared attribute, which would not be stored."""
    return AttributeError(f"{cls.__name__} has no field {name!r}: declare it in the class, `{name}: int = 0`")


def _setter_of(info: ClassInfo) -> Callable[[Any, str, Any], None]:
    """Build the class's `__setattr__`. It runs on every assignment, so it is kept short."""
    cls, fields = info.cls, frozenset(info.fields)

    def set_field(self: Any, name: str, value: Any) -> None:
        if name in (fields if type(self) is cls else class_info(type(self)).defaults):
            self.__dict__[name] = value
            if unassigned:
                unassigned.discard(id(self))
        elif isinstance(getattr(cls, name, None), property):
            object.__setattr__(self, name, value)
        elif name in class_info(type(self)).unannotated and has_feature(features.UNANNOTATED_FIELDS):
            self.__dict__[name] = value
        else:
            raise no_field(cls, name)

    def set_by_its_own(self: Any, name: str, value: Any) -> None:
        if not has_feature(features.TYPED_CLASSES):  # older formats never called it
            set_field(self, name, value)
        else:
            own(self, name, value)
            unassigned.discard(id(self))
        for extra in sorted(self.__dict__.keys() - class_info(type(self)).defaults.keys()):
            set_field(self, extra, self.__dict__.pop(extra))

    found = (vars(base).get(_OWN_SETTER) or vars(base).get("__setattr__") for base in cls.__mro__[:-1])
    own: Any = next((one for one in found if one is not None and one.__module__ != __name__), None)
    setattr(cls, _OWN_SETTER, own)
    if own is None and any(inspect.isdatadescriptor(inspect.getattr_static(cls, name)) for name in fields):
        own = object.__setattr__  # honours descriptors
    return set_field if own is None else set_by_its_own


def _fields_in(instance: Any) -> Iterator[tuple[str, Any]]:
    return ((name, getattr(instance, name)) for name in class_info(type(instance)).fields)


@recursive_repr()
def _describe(self: Any) -> str:
    return f"{type(self).__name__}({', '.join(f'{name}={value!r}' for name, value in _fields_in(self))})"
