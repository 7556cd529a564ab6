"""An object that is loaded for a call, and the row that stores it again."""

from __future__ import annotations

from collections.abc import MappingView
from collections.abc import Set as AbstractSet
from typing import TYPE_CHECKING, Any

import msgspec

from quorate import features
from quorate.objects.call_context import has_feature
from quorate.objects.containers import Map
from quorate.objects.containers.base import Container
from quorate.objects.declaration.classes import no_field
from quorate.objects.storage.row_format import (
    UNANNOTATED,
)
from quorate.objects.values import codec

if TYPE_CHECKING:
    from quorate.objects.storage.stored import StoredClass


class Loaded(msgspec.Struct, eq=False):
    """A replicated object loaded for a call: its instance, row key and containers."""

    stored: StoredClass
    key: bytes
    instance: Any
    attached: dict[str, Container]
    lost: dict[str, tuple[int, Any]] = {}
    source: bytes | None = None
    """The object's source row, if read by the typed codec."""

    def row(self, owners: codec.Owners | None = None, *, is_stored: bool = True) -> bytes:
        """Encode the object. If *is_stored* is false, a value that has replaced a container is encoded inline."""
        stored, own = self.stored, self.instance.__dict__
        if not self.lost:
            values = own | self._placeholders(is_stored) if self.attached else own
            if written := stored.typed_fields.write(values, owners, stored.title_of_fields):
                return stored.header + written
        values = {name: own[name] for name in stored.info.fields if name in own}
        others = self._other_attributes(is_checked=owners is not None) if len(own) > len(values) else self.lost
        return stored.write(values | self._placeholders(is_stored), others, owners)

    def _placeholders(self, is_stored: bool) -> dict[str, None]:
        own = self.instance.__dict__
        return {name: None for name, one in self.attached.items() if is_stored or own.get(name) is one}

    def _other_attributes(self, *, is_checked: bool) -> dict[str, tuple[int, Any]]:
        info, own = self.stored.info, self.instance.__dict__
        for name in own if is_checked else ():
            if not hasattr(info.cls, name):  # a `cached_property` has its name in the class
                raise no_field(info.cls, name)
        assigned = sorted(info.unannotated.intersection(own)) if has_feature(features.UNANNOTATED_FIELDS) else []
        return self.lost | {name: (UNANNOTATED, own[name]) for name in assigned}

    def take_replacements(self) -> dict[str, list[Any]]:
        """Return the entries assigned over container fields, as by `self.prices = {}`. They are collected from all
        objects before any is refilled, as two may have been swapped."""
        own, taken = self.instance.__dict__, {}
        for name, container in self.attached.items():
            if (value := own.get(name, ())) is not container:
                self.stored.refuse_other_behaviour(name, value)
                taken[name] = list(dict(value).items()) if isinstance(container, Map) else self._items(name, value)
        return taken

    def _items(self, name: str, value: Any) -> list[Any]:
        stored = self.stored
        if isinstance(value, str | bytes) and not stored.is_lenient:
            raise TypeError(f"{stored.info.cls.__name__}.{name} is a Log: assign a list, not text")
        if isinstance(value, AbstractSet) and not isinstance(value, MappingView):
            if not stored.is_migrating:
                raise TypeError(f"{stored.info.cls.__name__}.{name} is a Log, and a set has no order: use `sorted`")
            value = stored.info.types[name].adapt(set(value))
        return list(value)

    def claim_containers(self, owners: codec.Owners) -> None:
        """Register the container fields' values in *owners*, so that storing them in another row too is an error."""
        for name in self.attached:
            if isinstance(value := self.instance.__dict__.get(name), Container | dict | list):
                owners.claim([value], f"{self.stored.info.cls.__name__}.{name}")

    def fill(self, replacements: dict[str, list[Any]]) -> None:
        """Replace the contents of the named containers."""
        for name, entries in replacements.items():
            container: Any = self.attached[name]._successor()
            container.update(entries) if isinstance(container, Map) else container.extend(entries)
            self.instance.__dict__[name] = self.attached[name] = container

    def stored_alone(self) -> bytes:
        """Flush the containers and return the object's row. No other object may be in use."""
        self.fill(self.take_replacements())
        for container in self.attached.values():
            container.flush()
        return self.row()
