"""Classes as users write them: this file has no `from __future__ import annotations`, so each Python keeps the
annotations in its own way."""

# ruff: noqa: F821

import sys
from dataclasses import dataclass
from typing import ClassVar

import pytest

import quorate
from quorate.objects.declaration.classes import class_info
from quorate.objects.proxy.opened import open_object
from support.objects.replica import Replica


class Owned:
    owner: str = ""


@quorate.replicated
class Cart(Owned):
    LIMIT: ClassVar[int] = 3
    items: list[str] = []  # noqa: RUF012
    later: "Note | None" = None

    def add(self, item: str) -> list[str]:
        self.items.append(item)
        return self.items


@dataclass
class Note:
    text: str


def test_each_object_has_fields_of_its_own():
    """Python 3.14 stores annotations differently. If no fields are found, objects share the class's defaults."""
    assert class_info(Cart).fields == ("owner", "items", "later")
    replica = Replica(Cart)
    assert open_object(Cart, "alice", replica).add("gin") == ["gin"]
    assert open_object(Cart, "bob", replica).add("tea") == ["tea"]
    assert Cart.items == []


@pytest.mark.skipif(sys.version_info < (3, 14), reason="before Python 3.14 such names need quotes")
def test_annotations_may_name_a_class_that_is_declared_below():
    @quorate.replicated
    class Shelf:
        KINDS: ClassVar[list[Book]] = []
        books: list[Book] = []  # noqa: RUF012

        def add(self, book: Book) -> list[Book]:
            self.books.append(book)
            return self.books

    @dataclass
    class Book:
        title: str

    assert class_info(Shelf).fields == ("books",)
    assert open_object(Shelf, "one", Replica(Shelf)).add(Book("Emma")) == [Book("Emma")]
