"""A record with a field that has no value would not be read back as it is. So it is refused, wherever it would go."""

from dataclasses import dataclass, field
from typing import Any

import attrs
import msgspec
import pydantic
import pytest

import quorate
from support.objects.replica import Replica


@dataclass
class Plain:
    tracking: str | None = field(init=False)


@dataclass(slots=True)
class Slotted:
    tracking: str = field(init=False)


@dataclass(frozen=True)
class Frozen:
    tracking: str = field(init=False)


@dataclass
class Inherited(Plain):
    tracking = "of the class, but no default"


@attrs.define
class Defined:
    tracking: str = attrs.field(init=False)


class Model(pydantic.BaseModel):
    tracking: str


class Struct(msgspec.Struct):
    tracking: str = "a"


@dataclass
class Listed:
    tracking: list[str] = field(default_factory=list)


@dataclass
class Defaulted:
    tracking: str = field(init=False, default="none")


def deleted(record):
    del record.tracking
    return record


UNSET = {
    **{cls.__name__: cls for cls in (Plain, Slotted, Frozen, Inherited, Defined)},
    "Model": Model.model_construct,
    "Struct": lambda: deleted(Struct()),
    "Listed": lambda: deleted(Listed()),
}
PLACES = [
    "self.value = [record]",
    "self.typed = record",
    "self.entries[1] = record",
    "self.items.append(record)",
    "quorate.call_later(1, self.take, record)",
]


@quorate.replicated
class Shop:
    value: Any = None
    typed: Plain | Slotted | Frozen | Defined | Model | Struct | Listed | None = None
    entries: quorate.Map[int, Any] = quorate.Map()
    items: quorate.Log[Any] = quorate.Log()

    def put(self, name: str, place: str) -> None:
        exec(place, globals(), {"self": self, "record": UNSET[name]()})  # noqa: S102

    def make(self, name: str) -> Any:
        return UNSET[name]()

    def take(self, record: Any) -> Any:
        self.value = record
        return self.value


@pytest.mark.parametrize("name", UNSET)
def test_a_record_with_an_unset_field_goes_nowhere(name):
    shop = Replica(Shop).open(Shop, "a")
    ways = [lambda place=place: shop.put(name, place) for place in PLACES]
    for way in [*ways, lambda: shop.make(name), lambda: shop.take(UNSET[name]())]:
        with pytest.raises(TypeError, match=rf"`{name}\.tracking` is not set"):
            way()
    assert shop.take(1) == 1


def test_a_default_that_only_the_class_holds_is_a_value():
    assert Replica(Shop).open(Shop, "a").take(Defaulted()).tracking == "none"
