"""DISK-7: the sum of a service's writes depends on what is stored, and on nothing else."""

import msgspec
import pytest

import quorate
from quorate.core.ports import Context
from quorate.objects.declaration.classes import class_infos_in
from quorate.objects.engine.service import ObjectsService
from quorate.objects.wire.calls import Call, encode, encode_all


@quorate.replicated
class Plain:
    value: int = 0

    def set(self, value: int) -> None:
        self.value = value


@quorate.replicated
class Large:
    values: quorate.Map[str, int] = quorate.Map()

    def set(self, value: int) -> None:
        self.values["key"] = value


def sums(kind, values, method="execute"):
    service, found = ObjectsService(class_infos_in(globals())), []
    for value in values:
        service.stored_checksums[0] = 0
        operation = encode_all([Call(kind, "a", "set", msgspec.Raw(encode([value])))], ())
        getattr(service, method)(operation, Context(b"c" * 32, 1, b"s" * 32, 1))
        found.append(service.stored_checksums[0])
    return found


@pytest.mark.parametrize("kind", ["Plain", "Large"])
def test_another_value_gives_another_sum_and_the_same_value_none(kind):
    first, second, unchanged, third = sums(kind, [1, 2, 2, 3])
    assert len({0, first, second, third}) == 4
    assert unchanged == 0


@pytest.mark.parametrize("kind", ["Plain", "Large"])
def test_native_calls_give_the_sums_that_python_gives(kind):
    values = [1, 2, 2, -(2**40), 0]
    assert sums(kind, values) == sums(kind, values, "slow_path")
