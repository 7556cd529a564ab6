"""Structure-aware message mutation, driven by the definitions in `quorate.messages`, so new fields are covered.

A message is treated as a tree of fields, elements, attachments, and the batches and frames nested in them. A
`MutationSite` is a node of that tree. A mutation replaces its value, and reseals everything above it.
"""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Callable, Iterator
from functools import cache, partial
from typing import Any, Final, NamedTuple

from msgspec import Struct, inspect
from msgspec.structs import asdict, replace

from quorate.core.new_view import Choice, compute_new_view
from quorate.errors import MalformedMessage
from quorate.lab.adversary.proposals import digest_of
from quorate.lab.adversary.traitor import Tools
from quorate.messages.codec import decode, decode_batch, decode_envelope, encode_batch, encode_envelope
from quorate.messages.digests import NULL_BATCH, NULL_DIGEST
from quorate.messages.protocol import NewView, PrePrepare, ViewChange

NAMES_OF_MEMBERS: Final = ("replica", "client")
"""Sender fields. They are never mutated, because the message would fail authentication."""
SUBJECT: Final = ("view", "sequence_number", "epoch")
"""Fields that say which protocol step a message belongs to. A valid variant must keep them unchanged."""
OF_THE_NULL_REQUEST: Final = {**asdict(NULL_BATCH), "digest": NULL_DIGEST}
ELEMENTS_MAX: Final = 4
"""Maximum number of a list's elements considered for mutation."""
LENGTH_MAX: Final = 300
"""Maximum length of generated lists and byte strings, whatever their definition allows."""
SEEN_MAX: Final = 24
"""Number of earlier values remembered per field."""


class Said(Struct, frozen=True):
    """An unsealed message with its attachments."""

    message: Any
    attachments: tuple[bytes, ...]


class MutationSite(NamedTuple):
    """A field or element within a message."""

    name: str
    """The field's qualified name, such as `Batch.time`."""
    kind: inspect.Type
    value: Any
    put: Callable[[Any], Any]
    """A function that returns the whole message with this value replaced."""


class Variants:
    """Mutates one traitor's messages. Each mutation method returns candidate values for a field, or none if it does not
    apply."""

    def __init__(self, tools: Tools) -> None:
        self._tools = tools
        self._seen: defaultdict[str, deque[Any]] = defaultdict(lambda: deque(maxlen=SEEN_MAX))

    def remember(self, said: Said) -> None:
        """Record a message's field values for reuse in mutations."""
        for site in self.sites(said):
            if site.value not in self._seen[site.name]:
                self._seen[site.name].append(site.value)

    # Kinds of change

    def boundaries(self, site: MutationSite) -> list[Any]:
        """Return a field's minimum and maximum, and the neighbours of its true value."""
        value = site.value
        match site.kind:
            case inspect.BoolType():
                return [not value]
            case inspect.EnumType(cls=members):
                return list(members)
            case inspect.IntType(ge=int(least), le=most, lt=above):
                most = most or (above or 1) - 1
                return [least, least + 1, most - 1, most, max(least, value - 1), min(most, value + 1)]
            case inspect.BytesType(min_length=shortest, max_length=longest):
                return [bytes(shortest or 0), b"\xff" * min(longest or LENGTH_MAX, LENGTH_MAX)]
            case inspect.VarTupleType(max_length=longest):
                return [(), value[1:], value[:-1], value[::-1], value[:1] * min(longest or LENGTH_MAX, LENGTH_MAX)]
        return []

    def borrowed(self, site: MutationSite) -> list[Any]:
        """Return values seen in this field of other messages. A list may also gain one of their elements."""
        seen = list(self._seen[site.name])
        if isinstance(site.kind, inspect.AnyType):
            return seen[-ELEMENTS_MAX:]
        if isinstance(site.value, tuple):
            elements = list(self._seen[f"{site.name}[]"])[-ELEMENTS_MAX:]
            return [*seen[-ELEMENTS_MAX:], *((*site.value, one) for one in elements if one not in site.value)]
        return seen

    def repeated(self, site: MutationSite) -> list[Any]:
        """Return the attachments of other messages, so that one digest is used twice."""
        return [one for one in self._seen[site.name] if one] if site.name == "Said.attachments" else []

    def nulls(self, site: MutationSite) -> list[Any]:
        """Return the null request's value for this field, which the protocol may special-case."""
        field = site.name.partition(".")[2]
        return [OF_THE_NULL_REQUEST[field]] if field in OF_THE_NULL_REQUEST else []

    def uncovered(self, site: MutationSite) -> list[Any]:
        """Return values for the parts of an envelope that digest and signature do not cover: all but the payload."""
        if site.name == "Envelope.attachments" or (site.name == "Said.attachments" and not site.value):
            return [(*site.value, bytes(size)) for size in (1, LENGTH_MAX, 20 * LENGTH_MAX)]
        return [bytes(len(site.value))] if site.name == "Envelope.authentication" else []

    # The tree

    def sites(self, said: Said) -> list[MutationSite]:
        """Return all mutable fields and elements of a message."""
        inside = self._own(said.message, lambda new: Said(new, said.attachments))
        beside = self._tree(_fields_of(Said)["attachments"], said.attachments, lambda new: Said(said.message, new))
        return [*inside, *beside]

    def _own(self, message: Any, put: Callable[[Any], Any]) -> Iterator[MutationSite]:
        """Yield the mutation sites of a message that this replica authenticates, including the message as a whole."""
        names = {name: getattr(message, name) for name in NAMES_OF_MEMBERS if hasattr(message, name)}
        yield MutationSite(type(message).__name__, inspect.AnyType(), message, lambda new: put(replace(new, **names)))
        yield from self._fields(message, put)

    def _fields(self, struct: Struct, put: Callable[[Any], Any]) -> Iterator[MutationSite]:
        for field, defined in _fields_of(type(struct)).items():
            if field not in NAMES_OF_MEMBERS:
                yield from self._tree(defined, getattr(struct, field), partial(_put_field, put, struct, field))

    def _tree(self, defined: tuple[str, inspect.Type], value: Any, put: Callable[[Any], Any]) -> Iterator[MutationSite]:
        name, kind = defined
        if isinstance(kind, inspect.UnionType):
            wanted = inspect.VarTupleType if isinstance(value, tuple) else inspect.BytesType
            kind = next((one for one in kind.types if isinstance(one, wanted)), kind)
        yield MutationSite(name, kind, value, put)
        if isinstance(value, Struct):
            yield from self._fields(value, put)
        elif isinstance(kind, inspect.VarTupleType):
            for at in self._tools.random.sample(range(len(value)), min(len(value), ELEMENTS_MAX)):
                yield from self._tree((f"{name}[]", kind.item_type), value[at], partial(_put_element, put, value, at))
        elif isinstance(value, bytes) and name.endswith("[]"):
            yield from self._inside(value, put)

    def _inside(self, data: bytes, put: Callable[[Any], Any]) -> Iterator[MutationSite]:
        """Yield the mutation sites in an encoded batch or frame. The traitor re-signs its own VIEW-CHANGE; in other
        frames only the envelope is mutated."""
        if (batch := _decoded(decode_batch, data)) is not None:
            yield from self._fields(batch, lambda new: put(encode_batch(new)))
        elif (envelope := _decoded(decode_envelope, data)) is not None:
            message, seal = _decoded(decode, envelope.payload), self._tools.authenticator.seal
            if isinstance(message, ViewChange) and self._tools.is_own(message):
                yield from self._own(message, lambda new: put(seal(new, envelope.attachments)))
            else:
                yield from self._fields(envelope, lambda new: put(encode_envelope(new)))

    # Validity

    def completed(self, said: Said, before: Said) -> Said:
        """Recompute a mutated message's derived fields: a PRE-PREPARE's digest from its batch, or a NEW-VIEW's choice
        from its VIEW-CHANGEs."""
        return (self._concluded(said) or said) if _parts_of(said) != _parts_of(before) else said

    def is_valid(self, said: Said, before: Said) -> bool:
        """Whether a mutated message keeps its view and sequence number, and its derived fields are consistent."""
        is_same = all(getattr(said.message, name, 0) == getattr(before.message, name, 0) for name in SUBJECT)
        return is_same and self._concluded(said) == said

    def _concluded(self, said: Said) -> Said | None:
        """Return the message with its derived fields recomputed, or None if they cannot be."""
        message = said.message
        try:
            if isinstance(message, PrePrepare) and said.attachments:
                return Said(replace(message, digest=digest_of(decode_batch(said.attachments[0]))), said.attachments)
            return self._chosen_again(message) if isinstance(message, NewView) else said
        except MalformedMessage:
            return None

    def _chosen_again(self, message: NewView) -> Said | None:
        tools = self._tools
        inner = [decode(decode_envelope(frame).payload) for frame in message.view_changes]
        view_changes = [one for one in inner if isinstance(one, ViewChange) and one.view == message.view]
        choice = compute_new_view(view_changes, tools.quorums, tools.settings.window)
        if len(view_changes) < max(len(inner), tools.quorums.quorum) or not isinstance(choice, Choice):
            return None
        proposed = choice.chosen if tools.settings.replica_authentication == "signature" else ()
        signed = tuple(
            tools.authenticator.seal(PrePrepare(message.view, one.sequence_number, one.digest, tools.replica_id))
            for one in proposed
        )
        return Said(replace(message, checkpoint=choice.checkpoint, chosen=choice.chosen), signed)


def statement_of(said: Said) -> object:
    """Return a message's content without its proofs."""
    return replace(said.message, view_changes=()) if isinstance(said.message, NewView) else said.message


def _parts_of(said: Said) -> tuple[bytes, ...]:
    return said.message.view_changes if isinstance(said.message, NewView) else said.attachments


@cache
def _fields_of(struct: type[Struct]) -> dict[str, tuple[str, inspect.Type]]:
    """Map each field to its qualified name and constrained type."""
    info = inspect.type_info(struct)
    assert isinstance(info, inspect.StructType)
    return {field.name: (f"{struct.__name__}.{field.name}", field.type) for field in info.fields}


def _put_field(put: Callable[[Any], Any], struct: Struct, field: str, new: Any) -> Any:
    return put(replace(struct, **{field: new}))


def _put_element(put: Callable[[Any], Any], elements: tuple[Any, ...], at: int, new: Any) -> Any:
    return put((*elements[:at], new, *elements[at + 1 :]))


def _decoded(read: Callable[[bytes], Any], data: bytes) -> Any:
    try:
        return read(data)
    except MalformedMessage:
        return None
