"""Inside a method, clocks and `random` give the agreed values, and entropy is refused. Nothing changes elsewhere."""

# ruff: noqa: S307, RUF012

import gc
import gzip
import logging
import os
import queue
import random
import secrets
import subprocess
import sys
import time
import uuid
import weakref
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from datetime import UTC, date, datetime
from pathlib import Path
from random import gauss, seed
from time import time as seconds

import freezegun
import pytest
import time_machine

import quorate
from quorate.contract.service import digest_of
from quorate.core.ports import Context
from quorate.errors import NotReady
from quorate.messages.access import STATE_FORMAT
from quorate.objects.declaration.classes import class_info
from quorate.objects.determinism import interception
from quorate.objects.determinism.agreed_values import PATCHES
from quorate.objects.engine.json_calls import encode_call
from quorate.objects.engine.service import ObjectsService
from quorate.objects.wire.calls import Returned, decode_answer
from quorate.testing import LocalCluster
from support.clusters import create_for_up

NOW = datetime(2001, 2, 3, 4, 5, 6, 789, tzinfo=UTC)
NAIVE = NOW.replace(tzinfo=None)


@pytest.fixture(scope="module")
def short_searches_of_the_heap():
    """These tests are about the real search."""


@dataclass
class Stamp:
    at: datetime = field(default_factory=datetime.now)


@quorate.replicated
class Probe:
    seen: list[str] = []

    def show(self, expression: str) -> str:
        self.seen.append(repr(eval(expression)))
        return self.seen[-1]

    @quorate.reads
    def read(self, expression: str) -> str:
        return repr(eval(expression))


@quorate.replicated
@quorate.local_values
class LocalProbe(Probe):
    pass


def probe(cls=Probe, seed=0):
    return LocalCluster(now=NOW, seed=seed).open(cls, "a")


def year_in_another_thread():
    with ThreadPoolExecutor() as pool:
        return pool.submit(lambda: uuid.uuid4() and datetime.now().year).result()


def wait_in_vain():
    with suppress(queue.Empty):
        queue.Queue().get(timeout=0.001)
    return True


CLOCKS = {
    "datetime.now()": NAIVE,
    "datetime.now(tz=UTC)": NOW,
    "datetime.utcnow()": NAIVE,
    "datetime.today()": NAIVE,
    "date.today()": date(2001, 2, 3),
    "Stamp().at": NAIVE,
    "seconds()": NOW.timestamp(),
    "time.time_ns() % 10**9": 789_000,
    "time.monotonic() - time.perf_counter()": 0.0,
    "time.strftime('%H'), time.gmtime()[0], time.gmtime(0)[0]": ("04", 2001, 1970),
    "time.ctime(), time.asctime()": (NOW.ctime(), NOW.ctime()),
    "gzip.compress(b'', mtime=None)[4:8]": gzip.compress(b"", mtime=int(NOW.timestamp()))[4:8],
}


@pytest.mark.parametrize("expression", CLOCKS)
def test_clocks_give_the_agreed_time(expression):
    assert probe().show(expression) == probe().read(expression) == repr(CLOCKS[expression])


@pytest.mark.parametrize(
    "draw", ["random.random()", "random.sample(range(999), 5)", "gauss()", "random.Random().random()", "quorate.uuid()"]
)
def test_random_numbers_depend_on_the_agreed_seed_alone(draw):
    state, first, second = random.getstate(), probe(), probe()
    drawn = [first.show(draw), first.show(draw)]
    assert drawn == [second.show(draw), second.show(draw)]
    assert len({*drawn, probe(seed=1).show(draw)}) == 3
    assert random.getstate() == state


def in_library(expression):
    return eval(expression, {"__name__": "tracer.ids", "random": random, "uuid": uuid, "os": os})


@pytest.mark.parametrize(
    "draw", ["random.getrandbits(64)", "random.Random().random()", "random.seed(1)", "uuid.uuid4()"]
)
def test_the_draws_of_a_library_change_no_other_number_and_no_state(draw):
    quiet, traced = LocalCluster(now=NOW), LocalCluster(now=NOW)
    for own in ("0", "random.random(), quorate.uuid()"):
        expected = quiet.open(Probe, "a").show(f"(0, {own})[1:]")
        assert traced.open(Probe, "a").show(f"(in_library({draw!r}), {own})[1:]") == expected
    assert digest_of(traced.clock.service, 1) == digest_of(quiet.clock.service, 1)
    assert probe().show(f"in_library({draw!r})") == probe().show(f"in_library({draw!r})")


def test_a_library_gets_no_predictable_key():
    with pytest.raises(RuntimeError, match="entropy"):
        probe().show("in_library('os.urandom(16)')")


def test_seeding_random_does_not_repeat_ids():
    one = probe()
    assert one.show("seed(7) or quorate.uuid()") != one.show("seed(7) or quorate.uuid()")


def test_a_version_of_format_5_keeps_its_numbers(bank_of):
    bank = bank_of("n: int = 0")
    bank.state_format, repeats = 5, "len({__import__('random').seed(7) or quorate.uuid() for _ in 'ab'})"
    bank["a"].do("self.n = 1")
    bank.state_format = 6
    bank.restart()
    assert bank["a"].show(repeats) == "1"
    assert "no longer shares" in bank.plan("x: int = 0").changes[-1]
    bank.switch("x: int = 0")
    assert bank["a"].show(repeats) == "2"


@pytest.mark.parametrize(
    ("target", "value", "problem"),
    [("sysconfig.get_config_var", lambda _: 1, "no GIL"), (f"{interception.__name__}._HEADER_BYTES", 8, "layout")],
)
def test_an_unknown_interpreter_is_not_patched(monkeypatch, target, value, problem):
    PATCHES.remove()
    monkeypatch.setattr(interception, "_why_unsafe", interception._why_unsafe.__wrapped__)
    monkeypatch.setattr(target, value)
    with pytest.raises(NotReady, match=f"{problem}.*local_values"):
        PATCHES.apply()
    service = ObjectsService({"LocalProbe": class_info(LocalProbe)})
    operation = encode_call("LocalProbe", "a", "show", {"expression": "1"})
    answer = service.execute(operation, Context(b"", 0, b"", 1, state_format=STATE_FORMAT))
    assert isinstance(decode_answer(answer), Returned)


def test_a_seed_gives_the_numbers_of_plain_python():
    assert probe().show("seed(7) or gauss()") == repr(seed(7) or gauss())


@pytest.mark.parametrize("draw", ["uuid.uuid4()", "secrets.token_hex()", "secrets.choice('ab')", "os.urandom(1)"])
def test_entropy_fails_one_call(draw):
    one = probe()
    with pytest.raises(RuntimeError, match=r"use `quorate\.uuid\(\)`"):
        one.show(f"self.seen.append(''), {draw}")
    assert one.show("self.seen") == "[]"
    assert probe(LocalProbe).show(draw)


def test_timers_follow_their_class():
    cluster = LocalCluster(now=NOW)
    both = [cluster.open(cls, "a") for cls in (Probe, LocalProbe)]
    for one in both:
        one.show("quorate.call_later(1, self.show, 'date.today().year == 2001')")
    cluster.advance(1)
    assert [one.read("self.seen[-1]") for one in both] == ["'True'", "'False'"]


def test_threads_timeouts_imports_and_logging_use_the_machine(tmp_path, monkeypatch, caplog):
    (tmp_path / "imported_late.py").write_text("import random, uuid\nrandom.random(), uuid.uuid4()")
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr(logging.root, "filters", [lambda _: (random.random(), secrets.token_hex())])
    assert probe().show("year_in_another_thread() > 2001, wait_in_vain()") == repr((True, True))
    after_work = probe().show("(__import__('imported_late'), logging.error('x'), random.random())[-1]")
    assert after_work == probe().show("random.random()")
    assert caplog.records[0].created > NOW.timestamp() + 1


class Garbage:
    def __init__(self):
        self.cycle = self
        weakref.finalize(self, lambda: random.randrange(9))

    def __del__(self):
        random.random()


def test_the_garbage_collector_uses_up_no_random_number():
    gc.callbacks.append(callback := lambda *_: random.random())
    try:
        after_work = probe().show("(Garbage() and 0, gc.collect(1), random.random())[-1]")
    finally:
        gc.callbacks.remove(callback)
    assert after_work == probe().show("random.random()")


def test_nothing_changes_outside_a_method():
    before, reference = (repr(seconds), hash(gauss), vars(datetime)["now"]), weakref.ref(seconds)
    PATCHES.apply()
    assert Stamp().at.year > 2001
    assert uuid.uuid4() != uuid.uuid4()
    assert weakref.ref(seconds) is reference
    probe().show("0")
    assert (repr(seconds), hash(gauss), vars(datetime)["now"]) == before


def test_the_fixture_works_beside_time_machine():
    with time_machine.travel(datetime(1990, 6, 1, tzinfo=UTC)):
        assert probe().show("datetime.now().year, time.gmtime()[0]") == "(2001, 2001)"
        assert (datetime.now().year, time.gmtime()[0]) == (1990, 1990)
    assert datetime.now().year > 2001


@quorate.replicated
class Diary:
    last: datetime | None = None
    days: quorate.SortedMap[datetime, date] = quorate.SortedMap()

    def note(self, is_agreed: bool) -> datetime:
        self.last = quorate.now() if is_agreed else datetime.now()
        self.days[self.last] = date.today()
        return max(self.days)


def test_the_fixture_works_beside_freezegun():
    with freezegun.freeze_time("1990-06-01"):
        assert [probe(Diary).note(is_agreed).year for is_agreed in (True, False)] == [2001, 1990]
        assert datetime.now().year == 1990
    assert probe(Diary).note(False) == NAIVE


def test_a_version_in_force_behaves_as_before(bank_of):
    bank, entropy = bank_of("n: int = 0"), "len(__import__('os').urandom(4))"
    bank.state_format = 4
    bank["a"].do("self.n = 1")
    bank.state_format = 5
    bank.restart()
    assert bank["a"].show(entropy) == "4"
    assert "entropy" in bank.plan("x: int = 0").changes[-1]
    bank.switch("x: int = 0")
    with pytest.raises(RuntimeError, match="entropy"):
        bank["a"].show(entropy)
    bank.service.revert()
    assert bank["a"].show(entropy) == "4"


@contextmanager
def replicas(folder, pythons):
    commands = [[python, "-m", "quorate", "replica", folder / f"replica-{n}"] for n, python in enumerate(pythons)]
    started = [subprocess.Popen(command, cwd=folder.parent) for command in commands]
    try:
        with quorate.connect_sync(folder / "client", wait_seconds=120) as cluster:
            yield cluster.open(Probe, "a", timeout=120)
    finally:
        for process in started:
            process.kill()
            process.wait()


SERVICE = """
import gzip, random, time, uuid, quorate
from dataclasses import dataclass, field
from datetime import UTC, date, datetime
from time import time as seconds

@dataclass
class Stamp:
    at: datetime = field(default_factory=datetime.now)

@quorate.replicated
class Probe:
    seen: list[str] = []

    def show(self, expression: str) -> str:
        self.seen.append(repr(eval(expression)))
        return self.seen[-1]
"""


@pytest.mark.processes
def test_replicas_on_different_pythons_agree_and_replay(tmp_path):
    """Only three replicas run, so every answer needs all of them. `tools/other_python.sh` names a second Python."""
    pythons = [*os.environ.get("OTHER_PYTHONS", "").split(), *[sys.executable] * 3][:3]
    Path(tmp_path, "probes.py").write_text(SERVICE)
    create_for_up(tmp_path / "data", ("--service", "probes"))
    with replicas(tmp_path / "data", pythons) as one:
        seen = [one.show(text) for text in (*CLOCKS, "random.sample(range(999), 5)", "quorate.uuid()")]
        with pytest.raises(RuntimeError, match="entropy"):
            one.show("uuid.uuid4()")
    with replicas(tmp_path / "data", reversed(pythons)) as one:
        assert one.show("self.seen") == repr(seen)
