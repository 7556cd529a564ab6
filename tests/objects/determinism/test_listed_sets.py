"""A pydantic model may have a set only if processes with one hash seed give it one order."""

import subprocess
import sys

import msgspec
import pydantic
import pytest

import quorate
from quorate.objects.declaration.classes import class_info
from quorate.objects.engine.plan import unsorted_sets
from quorate.services.loading import try_version

SOURCE = """
import dataclasses, datetime, decimal, enum, fractions, typing, uuid, msgspec, pydantic
class Colour(enum.Enum): RED = None
class Model(pydantic.BaseModel, frozen=True): note: str = "a"
class Label(pydantic.BaseModel, frozen=True): note: str | None = None
class Tree(pydantic.BaseModel, frozen=True): below: "frozenset[Tree]" = frozenset()
class Own(Label):
    def __hash__(self): return hash(self.note or "")
class Pair(typing.NamedTuple): note: str | None = None
class Struct(msgspec.Struct, frozen=True): note: str = "a"
@dataclasses.dataclass(frozen=True)
class Data: label: Label = Label()
@dataclasses.dataclass(frozen=True)
class Remarked: remark: str | None = dataclasses.field(default=None, compare=False)
@dataclasses.dataclass(eq=False)
class Unique: note: str = "a"
class Tag(pydantic.BaseModel, frozen=True): note: str = "a"
class Link(Tag): url: str | None = None
class Open(pydantic.BaseModel, frozen=True): value: typing.Any = None
"""
SAFE = {
    "str": "'a'",
    "Colour": "Colour.RED",
    "datetime.date": "datetime.date(2030, 1, 1)",
    "decimal.Decimal": "decimal.Decimal('1.5')",
    "uuid.UUID": "uuid.UUID(int=5)",
    "pydantic.AwareDatetime": "datetime.datetime(2030, 1, 1, tzinfo=datetime.UTC)",
    "Model": "Model()",
    "Tree": "Tree()",
    "Own": "Own()",
    "Remarked": "Remarked()",
}
WITH_NONE = {
    "typing.Any": "None",
    "typing.Hashable": "None",
    "tuple": "(None,)",
    "Open": "Open()",
    "Tag": "Link()",
    "str | None": "None",
    "typing.Literal['a', None]": "None",
    "tuple[str, int | None]": "('a', None)",
    "frozenset[int | None]": "frozenset([None])",
    "Label": "Label()",
    "Pair": "Pair()",
    "Data": "Data()",
}
WITH_ADDRESS = {"Struct": "Struct()", "Unique": "Unique()"}
ELEMENTS = SAFE | WITH_NONE | WITH_ADDRESS
PLACES = ["set[{}]", "frozenset[{}] | None", "dict[str, list[set[{}]]]"]


@pytest.fixture(scope="module")
def differing():
    code = f"{SOURCE}\nprint(*map(hash, [{', '.join(ELEMENTS.values())}]))"
    runs = [subprocess.check_output([sys.executable, "-c", code], env={"PYTHONHASHSEED": "0"}) for _ in range(2)]
    return {hint for hint, one, other in zip(ELEMENTS, *map(bytes.split, runs), strict=True) if one != other}


@pytest.mark.parametrize("element", ELEMENTS)
def test_a_set_whose_order_differs_between_processes_is_refused(element, differing):
    names = {"__name__": __name__}
    exec(compile(SOURCE, "elements.py", "exec"), names)  # noqa: S102 - the source that the other processes run
    may_have_address = element in WITH_ADDRESS or (element in WITH_NONE and sys.version_info < (3, 12))
    assert may_have_address or element not in differing
    for place in PLACES:
        hint = eval(place.format(element), names)  # noqa: S307 - a constant of this file
        ticket = pydantic.create_model("Ticket", labels=(hint, ...), __config__={"arbitrary_types_allowed": True})

        @quorate.replicated
        class Desk:
            tickets: quorate.Log[ticket] = quorate.Log()
            own: set[int | None] = set()  # noqa: RUF012 - the default of a field

        if may_have_address:
            with pytest.raises(TypeError, match=r"the set in Ticket\.labels in another order.*make it a list"):
                class_info(Desk).check()
        else:
            class_info(Desk).check()


def test_a_computed_field_counts_like_any_other():
    class Label(msgspec.Struct, frozen=True):
        note: str

    class Ticket(pydantic.BaseModel, arbitrary_types_allowed=True):
        @pydantic.computed_field
        def labels(self) -> set[Label]:
            return set()

    @quorate.replicated
    class Desk:
        tickets: quorate.Log[Ticket] = quorate.Log()

    with pytest.raises(TypeError, match=r"the set in Ticket\.labels"):
        class_info(Desk).check()


MADE_IN_A_METHOD = """
import json, msgspec, pydantic, quorate
class Tag(msgspec.Struct, frozen=True): note: str
class Post(pydantic.BaseModel, arbitrary_types_allowed=True): tags: set[Tag] = set()
@quorate.replicated
class Blog:
    def post(self) -> object: return json.dumps(Post().{})
"""


def test_a_model_that_no_annotation_names_gets_a_warning_if_the_service_dumps_a_model(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    (tmp_path / "counting_blog.py").write_text(MADE_IN_A_METHOD.format("tags == set()"))
    (tmp_path / "listing_blog.py").write_text(MADE_IN_A_METHOD.format("model_dump_json()"))
    assert unsorted_sets(try_version("counting_blog", tmp_path / "counting_blog.py")) == []
    assert "the set in Post.tags" in unsorted_sets(try_version("listing_blog", tmp_path / "listing_blog.py"))[0]
