"""The first `open` of a class inspects the records of its module, which other threads may be copying."""

import sys
from dataclasses import dataclass
from random import Random

import quorate
from quorate.objects.declaration.classes import class_info
from quorate.objects.proxy.opened import open_object


@dataclass
class Seat:
    number: int = 0


@quorate.replicated
class Hall:
    def book(self, seat: Seat) -> None:
        pass


def test_a_record_class_may_change_at_any_line():
    random = Random(0)

    def change_class(*_):
        Seat.__slotnames__ = []  # as its first `copy` does
        if random.random() < 0.5:
            del Seat.__slotnames__
        return change_class

    before = sys.gettrace()
    sys.settrace(change_class)
    try:
        open_object(Hall, "a", None)
    finally:
        sys.settrace(before)
    assert class_info(Hall).scope.find("Seat", __name__).cls is Seat
