"""A method's own code cannot use its machine or change its module. Such a call fails alone."""

import gettext
import os
import re
import shutil
import signal
import sys
import threading
import zoneinfo
from datetime import UTC, datetime
from time import sleep, time

import pytest

import quorate
from quorate import features
from quorate.objects.determinism.agreed_values import PATCHES
from quorate.objects.determinism.static_analysis import examine, mistakes_in
from quorate.runtime.interrupts import _is_in_user_code
from quorate.testing import LocalCluster

HEAD = """
import copy, functools, glob, hashlib, heapq, itertools, json, logging, os, random, socket, time
import warnings, zoneinfo, quorate
from collections import deque
from dataclasses import dataclass
from os import getpid as pid
from pathlib import Path

total, DICE, FEES, log = 0, random.Random(1), {"low": 1}, logging.getLogger("bank")
numbers = itertools.count(1)
SEEN = {"all": []}
RECENT = deque()
TABLE = {}

class Tag:
    size = 0

class Listed(Tag, list): ...

class Node:
    def __hash__(self): return id(self)

@dataclass
class Entry:
    tag: object

def fill():
    TABLE[1] = 1

@functools.cache
def double(number):
    return 2 * number

class Ids:
    last = 0
    def _step(self): self.last += 1
    def get(self): self._step(); return self.last
    def peek(self): return self.last

class Templates:
    entry = tag = started = None
    def load(self):
        self.entry = self.entry or Entry(tag=("a", 1))
        if self.tag is None:
            self.tag = Tag()
        return self.entry.tag, self.tag.size

class Uptime(Templates):
    def since(self): self.started = self.started or time.time()
    def first(self, tag): self.entry = self.entry or Entry(tag)

class Ticket:
    count, issued = 0, []
    @classmethod
    def issue(cls): cls.issued.append(1)

def remember(item, into): into.append(item)
def collect(item, items=[]): remember(item, into=items)
def take(source): return next(source)

fill()
SHARED, IDS, TEMPLATES, UPTIME = Tag(), Ids(), Templates(), Uptime()

@quorate.replicated
class Account:
    note: str = ""

    def touch(self) -> str:
        self.note += "."
        return self.note

"""
MISTAKES = {
    "os.environ['PATH']": "the environment",
    "os.getenv('LANG')": "the environment",
    "dict(os.environ)": "the environment",
    "open(__file__).close()": "files",
    "Path(__file__).read_text()": "files",
    "Path('x').exists()": "files",
    "Path.cwd()": "files",
    "os.path.isfile('x')": "files",
    "glob.glob('*')": "files",
    "pid()": "process",
    "socket.gethostname()": "process",
    "time.sleep(0)": "call_later",
    "os.path.relpath('/a')": "files",
    "os.path.relpath('a', '..')": "files",
    "str(id(self))": "address",
    "f'{id(self):x}'": "address",
    "id(self) % 7": "address",
    "sorted([Tag(), Tag()], key=id)": "address",
    "hex(hash((None, Tag())))": "address",
    "self.note = f'{Tag()}'": "give the class a `__repr__`",
    "return str([Entry(Tag())])": "give the class a `__repr__`",
    "self.note = f'Hello {self.note.title}'": "add the missing",
    "return f'{(one for one in [1])}'": "add the missing",
    "return '%s' % map(str, [1])": "add the missing",
    "return str([fill, lambda: 1])": "add the missing",
    "return str(hashlib.sha256(b'a'))": "add the missing",
    "return str(object())": "add the missing",
    "time.process_time()": "process",
    "IDS.get()": "variable `IDS`",
    "UPTIME.since()": "variable `UPTIME`",
    "UPTIME.first(self.note)": "variable `UPTIME`",
    "Ticket.count += 1": "variable `Ticket`",
    "Ticket.issue()": "variable `Ticket`",
    "remember(1, SEEN['all'])": "variable `SEEN`",
    "collect(1)": "default argument of .*collect",
    "take(numbers)": "variable `numbers`",
    "next(numbers)": "variable `numbers`",
    "global total; total += 1": "variable `total`",
    "global fresh; fresh = 1": "variable `fresh`",
    "SEEN['all'].append(1)": "variable `SEEN`",
    "del SEEN['all']": "variable `SEEN`",
    "RECENT.appendleft(1)": "variable `RECENT`",
    "SHARED.size += 1": "variable `SHARED`",
    "DICE.random()": "variable `DICE`",
    "seen = SEEN['all']; seen.append(1)": "variable `SEEN`",
    "for _, seen in SEEN.items(): seen.append(1)": "variable `SEEN`",
    "heapq.heappush(SEEN['all'], 1)": "variable `SEEN`",
}
HARMLESS = {
    "return os.path.relpath('docs/a/b', 'docs')": "a/b",
    "return str((hash(None), hash((1, None)) == hash((1, 0xFCA86420))))": "(4238894112, True)",
    "hash(Tag()); return str((len({id(one) for one in (self, FEES, self)}), id(self) == id(FEES)))": "(2, False)",
    "return str(len({id([]) for _ in range(9)}))": "9",
    "log.warning('%x %s', id(self), id(self)); return 'logged'": "logged",
    "return str(Path('a') / os.path.join('b', 'c'))": "a/b/c",
    "return str(zoneinfo.ZoneInfo.no_cache('Europe/Berlin')) or self.open": "Europe/Berlin",
    "log.warning('%s', Tag()); print(Tag()); return 'logged'": "logged",
    "return str((hash((1, 2)) == (1, 2).__hash__(), len({Node(), copy.deepcopy(Node())})))": "(True, 2)",
    "tags = [Tag(), Tag()]; return str(len({repr(one) for one in (*tags, *tags, Tag(), Tag())}))": "4",
    "return str(Listed([1]))": "[1]",
    "print(fill); return '<function f at 0x7f1234567890>'": "<function f at 0x7f1234567890>",
    "return json.dumps(fill, default=str)": '"<function fill at 0x000000000000>"',
    "remember(1, own := []); collect(2, own); return str((own, IDS.peek()))": "([1, 2], 0)",
    "return str(TEMPLATES.load())": "(('a', 1), 0)",
    "return str(double(2) + FEES['low'] + TABLE[1])": "6",
    "SEEN = {}; SEEN[1] = 1; return str(SEEN)": "{1: 1}",
    "import colorsys, mimetypes; return mimetypes.MimeTypes().guess_type('a.html')[0]": "text/html",
    "try: [].index(Tag())\n    except ValueError: return 'absent'": "absent",
}


def method(body, result="str | None"):
    return f"def act(self) -> {result}:\n    self.note += '!'\n    {body}"


def assert_unchanged(module):
    assert (module.total, module.SEEN, list(module.RECENT), vars(module.SHARED)) == (0, {"all": []}, [], {})
    assert not hasattr(module, "fresh")
    assert (vars(module.IDS), module.Ticket.count, module.Ticket.issued) == ({}, 0, [])
    assert module.collect.__defaults__ == ([],)


@pytest.mark.parametrize("body", MISTAKES)
def test_a_mistake_fails_its_call_and_changes_nothing(bank_of, body):
    bank = bank_of(method(body), HEAD)
    for note in ".", "..":  # an object that exists can take the fast path
        with pytest.raises((RuntimeError, TypeError), match=MISTAKES[body]):
            bank["a"].act()
        assert bank["a"].touch() == note
    assert_unchanged(sys.modules[bank.path.stem])


@pytest.mark.parametrize("body", HARMLESS)
def test_what_is_harmless_still_works(bank_of, body):
    bank = bank_of(method(body), HEAD)
    assert [bank["a"].act(), bank["a"].act()] == [HARMLESS[body]] * 2
    assert not any(one.is_sure for one in examine(bank.path.read_text()))


@pytest.mark.parametrize("body", [body for body, error in MISTAKES.items() if not re.match("variable|default", error)])
def test_local_values_opts_out(bank_of, body):
    bank = bank_of(method(body), HEAD.replace("@quorate.replicated", "@quorate.local_values\n@quorate.replicated"))
    bank["a"].act()
    assert not any(one.is_sure for one in examine(bank.path.read_text()))


@pytest.mark.parametrize(("body", "can_opt_out"), [("os.getenv('LANG')", True), ("global total; total += 1", False)])
def test_a_refusal_names_local_values_only_where_that_helps(bank_of, body, can_opt_out):
    (mistake,) = mistakes_in({"bank.py": bank_of(method(body), HEAD).path.read_bytes()})
    assert ("local_values" in mistake.remedy) == can_opt_out


@pytest.mark.parametrize("body", ["return id(self)", "self.note = id(self)", "return [{id(self): 1}]"])
def test_an_id_is_neither_stored_nor_returned(bank_of, body):
    bank = bank_of(method(body, "object"), HEAD)
    for note in ".", "..":
        with pytest.raises(TypeError, match="Address") as caught:
            bank["a"].act()
        assert not re.search(r"\d{6}", str(caught.value))
        assert bank["a"].touch() == note


def test_an_error_does_not_show_an_id(bank_of):
    bank = bank_of(method("raise ValueError(id(self))"), HEAD)
    with pytest.raises((ValueError, RuntimeError, TypeError)) as caught:
        bank["a"].act()
    assert not re.search(r"\d{6}", str(caught.value))
    assert bank["a"].touch() == "."


def test_a_version_in_force_keeps_its_rights(bank_of):
    source = method("SEEN[id(self)] = next(numbers); return f'{os.getenv(\"PATH\")}'")
    bank = bank_of(source, HEAD)
    bank.state_format = features.GUARDED_CALLS - 1
    bank["a"].touch()
    bank.state_format = features.GUARDED_CALLS
    bank.restart()
    assert bank["a"].act() == os.environ["PATH"]
    *_, watches, methods = bank.plan(source + "  # edited", HEAD).changes
    assert "a watch leaves out" in watches
    assert "cannot use their machine" in methods
    bank.switch(source + "  # edited", HEAD)
    with pytest.raises((RuntimeError, TypeError)):
        bank["a"].act()
    bank.service.revert()
    assert bank["a"].act() == os.environ["PATH"]


def test_the_migration_of_an_earlier_version_keeps_its_rights(bank_of):
    bank = bank_of("pass", HEAD)
    bank.state_format = features.GUARDED_CALLS - 1
    bank["a"].touch()
    bank.switch("def upgrade(self, old):\n    self.note = str(Path(__file__).exists())", HEAD)
    bank.state_format = features.GUARDED_CALLS
    bank.switch("pass  # edited", HEAD)
    assert bank["a"].touch() == "True."


def test_a_variable_of_another_module_is_watched(bank_of, tmp_path):
    (tmp_path / "tally_of_mistakes.py").write_text("SEEN = []\nlimit = 1\n")
    head = HEAD + "    def lift(self) -> None:\n        tally.limit = 2\n"
    bank = bank_of(method("tally.SEEN.append(1)"), "import tally_of_mistakes as tally" + head)
    for call in bank["a"].act, bank["a"].lift:
        with pytest.raises(TypeError, match="the module's variable"):
            call()
    assert [getattr(sys.modules["tally_of_mistakes"], name) for name in ("SEEN", "limit")] == [[], 1]


def test_constants_and_loggers_are_not_watched(bank_of):
    body = "fees = FEES.copy(); fees.clear(); log.handlers.clear(); return str((FEES.get('low'), TABLE[1], IDS.peek()))"
    bank = bank_of(method(body), HEAD.replace("items=[]", "items=None"))
    bank["a"].act()
    assert not bank.service.active.registry.class_values._values


LIBRARY = """
import gettext, os, time

def work():
    time.sleep(0), id(work), os.getpid(), os.environ.copy(), open(__file__).close()
    return gettext.find("days", os.path.dirname(__file__))
"""


@pytest.mark.parametrize("state_format", [features.GUARDED_CALLS - 1, features.GUARDED_CALLS])
def test_a_library_keeps_its_access_but_sees_no_language(bank_of, tmp_path_factory, monkeypatch, state_format):
    site = tmp_path_factory.mktemp("site")
    (site / f"days_{state_format}.py").write_text(LIBRARY)
    (german := site / "de" / "LC_MESSAGES" / "days.mo").parent.mkdir(parents=True)
    german.touch()
    monkeypatch.setattr(sys, "path", [*sys.path, str(site)])
    monkeypatch.setenv("LANGUAGE", "de")
    bank = bank_of(method(f"import days_{state_format} as days; return days.work()"), HEAD)
    bank.state_format = state_format
    assert bank["a"].act() == (None if state_format >= features.GUARDED_CALLS else str(german))
    assert gettext.find("days", site) == str(german)


def test_the_standard_library_still_knows_what_its_functions_support(tmp_path):
    (tmp_path / "link").symlink_to(zoneinfo.__file__)
    PATCHES.apply()
    assert os.stat in os.supports_follow_symlinks
    shutil.copy2(tmp_path / "link", tmp_path / "copy", follow_symlinks=False)
    PATCHES.remove()
    assert os.stat in os.supports_follow_symlinks


def test_a_replica_can_interrupt_a_patched_sleep():
    def look(_, frame):
        if frame.f_code.co_name == "call":  # the signal may come before the sleep
            raise InterruptedError(_is_in_user_code(frame))

    PATCHES.apply()
    main, is_over, before = threading.get_ident(), threading.Event(), signal.signal(signal.SIGUSR1, look)

    def wake():
        while not is_over.wait(0.01):
            signal.pthread_kill(main, signal.SIGUSR1)

    (waker := threading.Thread(target=wake)).start()
    try:
        with pytest.raises(InterruptedError, match="True"):
            sleep(3600)
    finally:
        is_over.set()
        waker.join()
        signal.signal(signal.SIGUSR1, before)


@quorate.replicated
class Deadlines(quorate.Queue[float]):
    @quorate.reads
    def size(self) -> int:
        return sum(due > time() for due, _ in self.waiting.values())

    def sizes(self) -> tuple[int, int]:
        return self.size(), len(self)


def test_a_frame_of_a_battery_does_not_change_the_clock():
    queue = LocalCluster(now=datetime(2001, 1, 1, tzinfo=UTC)).open(Deadlines, "a")
    queue.put(datetime(2002, 1, 1, tzinfo=UTC).timestamp())
    assert queue.sizes() == (1, 1)


SURE = (
    *("os.environ['A']", "os.environ.get('A')", "open('a')", "sys.argv[0]", "time.sleep(1)", "pid()", "next(numbers)"),
    *("global total; total += 1", "SEEN[1] = 1", "RECENT.append(1)", "fill()", "uuid.uuid4()", "requests.post('')"),
    *("threading.get_ident()", "multiprocessing.current_process().pid", "tempfile.mkstemp()"),
    *("sqlite3.connect('a.db')", "time.process_time()", "tempfile.NamedTemporaryFile()"),
    *("self.note = SETTING", "if LIMIT > 1: self.note = ''", "return time.time() - STARTED"),
    "pass\nregion: str = os.getenv('REGION', '').upper()",
)
UNSURE = (
    *("os.path.join('a')", "Path('a')", "hash('a')", "list({'a'})", "self.other = 1", "global total; return total"),
    *("METRIC.add(1)", "sorted([], key=lambda id: id)", "match {}:\n        case {'id': id}: return id"),
    *("id(self)", "threading.Lock()", "sqlite3.connect(':memory:')", "return RATES", "TRACER.start()"),
    *("log.info('in %s', SETTING)", "if SETTING: print(1)", "return CLOCK()", "return CLOCKS[0]()"),
    "pass\n@classmethod\ndef connect(cls):\n    return os.environ['SHOP']",
)


@pytest.mark.parametrize("body", SURE + UNSURE)
def test_only_what_cannot_be_right_is_sure(body):
    top = "\nMETRIC = meter.create_counter('calls')\nSETTING = os.environ['A']\nimport uuid, requests\n"
    top += "import multiprocessing, sqlite3, sys, tempfile, threading\nLIMIT = 2 * int(SETTING)\n"
    top += "STARTED = time.time()\nCLOCK = time.time\nCLOCKS = [lambda: time.time()]\n"
    top += "RATES = json.load(open(os.environ['RATES']))\nTRACER = tracing.connect(SETTING)\n"
    source = HEAD + "".join(f"    {line}\n" for line in method(body).splitlines()) + top
    assert any(one.is_sure for one in examine(source)) == (body in SURE)
