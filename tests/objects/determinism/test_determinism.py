"""`quorate check` finds what differs between replicas, in the source and by running it."""

from __future__ import annotations

from pathlib import Path

import pytest
from click.testing import CliRunner

from quorate.cli.check import _describe
from quorate.cli.main import cli
from quorate.objects.determinism.static_analysis import examine
from quorate.services.conformance.kit import _compare
from quorate.services.conformance.plan import Transcript

HEAD = """
from __future__ import annotations
import asyncio, datetime, json, math, os, pathlib, platform, random, secrets, socket, sys, threading, time, uuid
import datetime as dt
from datetime import datetime as moment
from time import monotonic; import decimal; from decimal import getcontext
import quorate
from quorate import replicated

CALLS = [0]
SEEN: dict[str, int] = {}

def helper():
    return second_helper()

def second_helper():
    return time.time()

import enum; from dataclasses import dataclass
@dataclass(frozen=True)
class User: name: str
@dataclass(eq=False)
class Role: name: str
class Colour(enum.Enum): RED = 1
class Missing: ...
NOBODY = User("")
ADMIN: Role = Role("admin")
RED = Colour(1)
MISSING = Missing()

@replicated
class Bad:
    x: float = 0.0; best: User | None = None; users: list[User] = []; role: Role | None = None
    tags: set[str] = set()
    names: list[str] = []

"""
AGREED = {
    "return time.time()": "reads the clock",
    "return str(datetime.datetime.now())": "reads the clock",
    "return dt.date.today()": "reads the clock",
    "return moment.utcnow()": "reads the clock",
    "return monotonic()": "reads the clock",
    "return time.time() if len(self.names) == 12345 else 0.0": "reads the clock",
    "return helper()": "by second_helper, reads the clock",
    "return random.random()": "draws random numbers",
}
WRONG = {
    "return secrets.token_hex()": "draws random numbers",
    "return uuid.uuid4()": "draws random numbers",
    "return os.urandom(4)": "draws random numbers",
    "return os.environ.get('HOME')": "looks outside",
    "return os.getpid()": "looks outside",
    "return socket.gethostname()": "looks outside",
    "return platform.node()": "looks outside",
    "return sys.argv": "looks outside",
    "return threading.get_ident()": "looks outside",
    "return open('/proc/self/stat').read()": "looks outside",
    "return pathlib.Path('x').read_text()": "looks outside",
    "time.sleep(1)": "waits, and all replicas with it",
    "return list({'a', 'b'})": "order of a set",
    "seen = set(self.names); return seen.pop()": "order of a set",
    "seen = frozenset(self.names); return [tag for tag in seen]": "order of a set",
    "return [tag for tag in self.tags]": "order of a set",
    "return ' '.join(self.tags | {'x'})": "order of a set",
    "return f'{self.tags}'": "order of a set",
    "return next(iter(self.tags))": "order of a set",
    "return [*self.tags.union('ab')]": "order of a set",
    "return hash('abc')": "differs from process to process",
    "return self.x is NOBODY": "compares with NOBODY by `is`",
    "return NOBODY is not self.x": "compares with NOBODY by `is`",
    "return [one for one in self.users if one is not self.best]": "compares with self.best by `is`",
    "first = self.best; return self.users[0] is first": "compares with self.users[0] by `is`",
    "return ADMIN in self.names": "uses ADMIN, which equals only itself",
    "return id(self)": "differs from process to process",
    "return repr(object())": "differs from process to process",
    "CALLS[0] += 1": "changes CALLS",
    "SEEN['x'] = 1": "changes SEEN",
    "CALLS.append(1)": "changes CALLS",
    "global SEEN; SEEN = {}": "changes SEEN",
    "Bad.counter = 1": "changes Bad",
    "getcontext().prec = 6": "changes the context of decimal",
    "decimal.getcontext().traps[decimal.Inexact] = True": "changes the context of decimal",
    "context = getcontext(); context.prec += 2": "changes the context of decimal",
    "decimal.setcontext(decimal.ExtendedContext)": "changes the context of decimal",
    "self.y = 1": "sets self.y, which is no field",
    "return math.sin(self.x)": "last digit differs",
}
RIGHT = (
    "self.x += 1; self.names.append('x'); self.tags.add('y')",
    "return sorted(self.tags)",
    "return sorted(tag.upper() for tag in self.tags)",
    "return {tag for tag in self.tags}, len(self.tags), 'x' in self.tags",
    "return math.sqrt(self.x), math.floor(self.x)",
    "return quorate.now(), quorate.random().random()",
    "return self.x == NOBODY, self.x is None, self.x is RED, self.x is Colour.RED, self.x is MISSING",
    "role = self.role; return self.role is role, self.best is None, self.best is MISSING, self.best.name is role",
    "return getcontext().prec",
    "print(self.x, file=sys.stderr)",
    "with decimal.localcontext(): getcontext().prec = 6",
    "time = 5; id = time; return id",
    "return datetime.datetime(2030, 1, 1), json.dumps(self.names)",
)


@pytest.mark.parametrize("body", AGREED | WRONG)
def test_what_differs_between_replicas_is_found(body: str) -> None:
    source = f"{HEAD}    def method(self):\n        {body}\n"
    found = examine(source.replace("\n@replicated", "@quorate.local_values\n@replicated") if body in AGREED else source)
    assert found, body
    assert any((AGREED | WRONG)[body] in str(finding) for finding in found), found
    last = len(source.splitlines())
    assert {finding.line for finding in found} <= ({last} if "helper" not in body else {17})


@pytest.mark.parametrize("body", [*RIGHT, *AGREED])
def test_what_is_the_same_everywhere_is_not(body: str) -> None:
    assert examine(f"{HEAD}    def method(self):\n        {body}\n") == []


def test_only_replicated_classes_are_read() -> None:
    assert examine("import time\nclass Plain:\n    def now(self): return time.time()\nprint(time.time())\n") == []


def test_the_command(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    names = ("clean_of_check", "bad_of_check")
    for name, body in zip(names, ("self.x += 1", "return threading.get_native_id()"), strict=True):
        (tmp_path / f"{name}.py").write_text(
            f"{HEAD}    def method(self) -> float:\n        {body}\n        return 0.0\n"
        )
    runner = CliRunner()
    clean = runner.invoke(cli, ["check", names[0]])
    assert (clean.exit_code, clean.output) == (
        0,
        "clean_of_check.py: nothing was found that replicas could disagree about\n",
    )
    bad = runner.invoke(cli, ["check", names[1]])
    assert bad.exit_code == 1
    assert (
        "bad_of_check.py:38: Bad.method looks outside of the cluster (threading.get_native_id): find it out"
        in bad.output
    )
    assert "Bad.method answers differently in two processes" in bad.output
    missing = runner.invoke(cli, ["check", "nosuch_of_check"])
    assert (missing.exit_code, "there is no module nosuch_of_check" in missing.output) == (2, True)


@pytest.mark.parametrize("options", [[], ["--quick"]])
def test_a_module_without_a_replicated_class_is_refused(
    options: list[str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    (tmp_path / "plain_of_check.py").write_text("class Account:\n    balance = 0\n")
    result = CliRunner().invoke(cli, ["check", "plain_of_check", *options])
    assert result.exit_code == 2
    assert "has no replicated class: write `@quorate.replicated` above one" in result.output


GOOD = "import quorate\n\n@quorate.replicated\nclass Account:\n    balance: int = 0\n"


@pytest.mark.parametrize(
    ("name", "source"),
    [
        ("with_mark_of_check", b"\xef\xbb\xbf" + GOOD.encode()),
        ("in_latin_of_check", "# coding: latin-1\n# größer\n".encode("latin-1") + GOOD.encode()),
    ],
)
def test_files_are_read_as_python_reads_them(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, name: str, source: bytes
) -> None:
    (tmp_path / f"{name}.py").write_bytes(source)
    monkeypatch.chdir(tmp_path)
    result = CliRunner().invoke(cli, ["check", "--quick", name])
    assert (result.exit_code, result.output) == (
        0,
        f"{name}.py: nothing was found that replicas could disagree about\n",
    )


@pytest.mark.parametrize(
    ("name", "source", "hint"),
    [
        ("in_utf_16_of_check", GOOD.encode("utf-16"), "in_utf_16_of_check.py is not Python source"),
        ("zeros_of_check", GOOD.encode("utf-16-le"), "zeros_of_check.py is not Python source"),
        ("lacks_one_of_check", b"import nosuch_of_check\n" + GOOD.encode(), "No module named 'nosuch_of_check'"),
        ("raises_of_check", GOOD.encode() + b"1 / 0\n", "ZeroDivisionError: division by zero"),
        ("stars_of_check", GOOD.encode() + b"    def ask(self, *names): ...\n", "give it one list or dict instead"),
    ],
)
def test_a_module_that_cannot_be_used_is_refused_with_the_reason(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, name: str, source: bytes, hint: str
) -> None:
    (tmp_path / f"{name}.py").write_bytes(source)
    monkeypatch.chdir(tmp_path)
    result = CliRunner().invoke(cli, ["check", name])
    assert result.exit_code == 2, result.output
    assert hint in result.output


@pytest.mark.parametrize(
    ("helper", "count"),
    [
        ("def walk(item, seen=[]): seen.append(item)", 1),
        ("def walk(item, *, seen=dict()): seen[item] = 1", 1),
        ("def walk(item, seen=[]): return [*seen, item]", 0),
        ("def walk(item, seen=[]): seen = list(seen); seen.append(item)", 0),
    ],
)
def test_a_helper_that_changes_its_default_argument_is_found(helper, count):
    source = f"import quorate\n{helper}\n@quorate.replicated\nclass A:\n    def go(self, own=[]): walk(own.pop())"
    assert ["the default of seen" in one.reason for one in examine(source)] == [True] * count


@pytest.mark.parametrize(
    ("member", "given"),
    [
        ("id: str = field(default_factory=uuid.uuid4)", "id='a'"),
        ("id: str = field(default_factory=lambda: uuid.uuid4().hex)", "'a'"),
        ("at: float = Field(default_factory=helper)", "at=1"),
        ("at: float = attrs.field(factory=moment.now)", "1"),
        ("id: str = attrs.Factory(uuid.uuid4)", "'a'"),
        ("at: moment = moment.now()", "1"),
        ("at: Annotated[float, Field(default_factory=time.time)]", "1"),
        ("@model_validator(mode='after')\n    def stamp(self): self.at = time.time()", None),
        ("@at.default\n    def stamp(self): return time.time()", None),
        ("def __post_init__(self): self.at = time.time()", None),
    ],
)
def test_what_a_constructor_draws_or_reads_is_found(member, given):
    classes = f"@dataclass\nclass Order:\n    n: int\n    {member}\n"
    classes += "@quorate.local_values\n@replicated\nclass A:\n    def go(self): "
    assert len(examine(f"{HEAD}\n{classes}Order(1)")) == 1
    assert given is None or not examine(f"{HEAD}\n{classes}Order(1, {given})")


RECORD = """import time
class Order(BaseModel):
    at: float = Field(default_factory=time.time)
    def touch(self): self.at = time.time()
    def tally(self): self.n = 1
    def get(self): return time.time()
    @property
    def age(self): return time.time() - self.at
    @classmethod
    def new(cls): return cls()
"""


@pytest.mark.parametrize(
    ("top", "member", "count"),
    [
        ("import time", "at: float = time.time()", 1),
        ("import time\nBEGAN = time.time()", "def go(self): return BEGAN", 1),
        ("import time\nBEGAN = time.time()", "def go(self): return 1", 0),
        ("import os\nFEE: int = int(os.environ['FEE'])\nALL = [FEE]", "fees: list = ALL", 1),
        ("from datetime import *", "def go(self): return datetime.now()", 1),
        ("from datetime import *", "def go(self): return datetime(2030, 1, 1, tzinfo=UTC) + timedelta(1)", 0),
        ("from datetime import *", "def go(self): return time(12)", 0),
        ("import time", "def go(self, at=time.time()): return at", 1),
        ("import random\nDICE = random.Random()", "def go(self): return DICE.random()", 1),
        (RECORD, "def go(self, order): order.touch()", 1),
        (RECORD, "def go(self, order): order.tally()", 0),
        (RECORD, "def go(self, orders): return orders.get(1)", 0),
        (RECORD, "def go(self, order): return order.age.real", 1),
        (RECORD, "def go(self): return Order.new()", 1),
        (RECORD, "def go(self): return Order.model_validate({})", 1),
        ("from uuid import *", "def go(self): return uuid4()", 1),
        ("from random import *", "def go(self): return choice([1, 2])", 1),
    ],
)
def test_what_is_computed_or_imported_at_the_top_is_followed(top, member, count):
    source = f"import quorate\n{top}\n@quorate.local_values\n@quorate.replicated\nclass A:\n    {member}"
    assert len(examine(source)) == count


@pytest.mark.parametrize(
    "member",
    [
        "at: float = time.time()",
        "def go(self, at=time.time()): return at",
        "def go(self): return helper() - BEGAN",
        "log: Log = Log()\n    @staticmethod\n    def upgrade_log(old): return helper()",
    ],
)
def test_a_clock_outside_a_call_is_found(member):
    assert len(examine(f"{HEAD}BEGAN = helper()\n@replicated\nclass A:\n    {member}")) == 1


@pytest.mark.parametrize("answer", [b"a", b"'", b"'\""])
def test_a_difference_is_described_without_its_bytes(answer):
    [difference] = _compare(Transcript([answer], {}, [], []), Transcript([b""], {}, [], []))
    assert _describe("A.go", difference) == "A.go answers differently in two processes"
