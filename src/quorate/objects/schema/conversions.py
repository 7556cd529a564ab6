"""The history of a class's annotations. A stored value is converted through each change in order, using the classes of
the version that made it. So an idle value ends up the same as one that was used in every version.

Each value is stored with its annotation's id, or stamp. That is its checksum, unless an earlier annotation of the place
had this stamp, as after a change from `list` to `set` and back. The places are:

    name                a field
    []name              the entries of a container
    method.parameter    an argument of timers
"""

from __future__ import annotations

import inspect
from collections.abc import Iterator, Mapping
from contextlib import suppress
from itertools import pairwise
from typing import Final, NamedTuple
from zlib import crc32

import msgspec

from quorate.objects.declaration.classes import ClassInfo
from quorate.objects.declaration.methods import Method
from quorate.objects.schema.type_schemas import TypeSchema, type_schema_of
from quorate.objects.values.hints import Type, classes_of
from quorate.objects.values.instances import layout_of

ENTRIES: Final = "[]"


class Stage(NamedTuple):
    """A point in a class's upgrade history: the code version that was activated, and its migration count (`level`)."""

    step: int
    """Number of annotation changes before this activation."""
    version: str
    level: int


class Annotation(msgspec.Struct, array_like=True):
    """The declared type of a field, container entry or timer argument, from one version on."""

    first: Stage
    shape: int
    stamp: int
    schema: TypeSchema
    converts_from: Stage | None = None
    """The code version that preceded this annotation, or None if older values need no conversion."""


Annotations = dict[str, list[Annotation]]
"""The annotation history of each field, container and method parameter, oldest first."""


def places_of(info: ClassInfo) -> dict[str, Type]:
    """Return a class's declared types, keyed by `field`, `[]field` for container entries, or `method.parameter`."""
    places = info.types | {ENTRIES + name: info.types[name].parts[-1] for name in info.containers}
    for name in dir(info.cls):
        function = inspect.getattr_static(info.cls, name, None)
        if inspect.isfunction(function) and not name.startswith("__"):
            with suppress(TypeError, NameError, AttributeError, SyntaxError, ValueError):  # then no timer calls it
                types = Method(info.cls, name, function).types
                _ = [one.shape for one in types.values()]  # this reads the annotations of its records
                places |= {f"{name}.{parameter}": one for parameter, one in types.items()}
    return places


def note_annotations(annotations: Annotations, info: ClassInfo, present: Stage, replaced: Stage | None) -> bool:
    """Record the annotations that changed in the *present* version. Return whether any did."""
    goes_back, has_changed = replaced is not None and present.level < replaced.level, False
    for one in (one for earlier in annotations.values() for one in earlier if one.first.level > present.level):
        one.converts_from = None  # values that missed a rolled-back migration stay unchanged
    for place, declared in places_of(info).items():
        earlier, schema = annotations.setdefault(place, []), type_schema_of(declared, info.classes)
        new = Annotation(present, declared.shape, declared.shape, schema)
        if earlier:
            new.schema = schema.with_lost_fields(earlier[-1].schema)
            if (new.shape, new.schema) == (earlier[-1].shape, earlier[-1].schema):
                continue
            new.converts_from = replaced if schema.converts(earlier[-1].schema) and not goes_back else None
        while any(one.stamp == new.stamp for one in earlier):
            new.stamp = crc32(b"%d" % present.step, new.stamp)
        earlier.append(new)
        has_changed = True
    return has_changed


class Conversions:
    """A class's annotation history up to one version, used to convert older values."""

    def __init__(self, annotations: Mapping[str, list[Annotation]], step: int, version: str) -> None:
        self._annotations: Final = annotations
        self._step: Final = step
        self._version: Final = version
        self._changes: Final[dict[tuple[str, int], Type]] = {}

    def stamp_of(self, place: str, declared: Type) -> int:
        """Return the stamp (annotation id) that this version stores with values at *place*."""
        own = self._so_far(place)
        return own[-1].stamp if own and own[-1].shape == declared.shape else declared.shape

    def changes_since(self, stamp: int, place: str, declared: Type) -> Type:
        """Return the `Type` whose `adapt` converts a value from annotation *stamp* to *declared*."""
        if (place, stamp) not in self._changes:
            was = next((one for one in self._annotations.get(place, ()) if one.stamp == stamp), None)
            self._changes[place, stamp] = declared if was is None else was.schema.changes_in(declared)
        return self._changes[place, stamp]

    def stages_since(self, stamp: int, place: str, declared: Type, *, has_names: bool) -> Iterator[Stage]:
        """Yield the earlier code versions through which a value stored under annotation id *stamp* must be converted.

        *has_names* means that the value may contain enum members or named tuples, whose definitions can change while
        the annotation stays the same.
        """
        own = self._so_far(place)
        own = own[next((number for number, one in enumerate(own) if one.stamp == stamp), len(own)) :]
        for before, after in pairwise(own):
            if after.converts_from is None or not after.first.version:
                continue
            if before is not own[0] or (has_names and after.converts_from.version != before.first.version):
                yield after.converts_from
            depends_on_version = after.first.version != self._version and any(map(layout_of, classes_of([declared])))
            if after is not own[-1] or depends_on_version:
                yield after.first

    def order_of(self, stage: Stage) -> tuple[int, bool]:
        """Return a chronological sort key. Of stages with the same annotations, the one that introduced them is
        first.
        """
        return stage.step, all(one.first != stage for each in self._annotations.values() for one in each)

    def _so_far(self, place: str) -> list[Annotation]:
        return [one for one in self._annotations.get(place, ()) if one.first.step <= self._step]
