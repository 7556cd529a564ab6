"""A method that asks for more memory than there is."""

from __future__ import annotations

import msgspec
import pytest

import quorate
from quorate.core.ports import Context
from quorate.objects.declaration.classes import class_info
from quorate.objects.engine.service import ObjectsService
from quorate.objects.wire.calls import Call, Raised, decode_answer, encode

CONTEXT = Context(b"c" * 32, 1, bytes(32), 1)


@quorate.replicated
class Book:
    pages: int = 0

    def grow(self, pages: int) -> None:
        self.pages += pages

    @quorate.reads
    def blank(self, size: int) -> int:
        return len([0] * size)


def operation(method, argument):
    return encode([Call("Book", "a", method, msgspec.Raw(encode([argument])))])


@pytest.mark.parametrize("exists", [False, True])
def test_a_query_says_so_and_an_ordered_call_has_no_result(exists) -> None:
    """The extension calls the methods of an object that exists."""
    service = ObjectsService({"Book": class_info(Book)})
    if exists:
        service.execute(operation("grow", 1), CONTEXT)

    assert decode_answer(service.query(operation("blank", 2**60), CONTEXT)) == Raised(0, "MemoryError", [])
    with pytest.raises(MemoryError):
        service.execute(operation("blank", 2**60), CONTEXT)
