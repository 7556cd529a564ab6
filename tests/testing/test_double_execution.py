"""The fixture finds non-determinism in the calls of a test, and does not disturb the test."""

import itertools
import socket
import ssl
import subprocess
import sys
import threading
from unittest.mock import Mock, patch

import pytest

import quorate
from quorate.services import double_execution
from quorate.testing import LocalCluster

SOURCES = {
    "key from C": lambda: ssl.RAND_bytes(8),
    "counter": itertools.count().__next__,
}


@quorate.replicated
class Event:
    bookings: quorate.Map[int, str] = quorate.Map()
    issued: int = 0
    last: str = ""

    def book(self) -> int:
        number = quorate.random().getrandbits(32)
        self.bookings[number] = str(quorate.now())
        return number

    def issue(self, number: int, source: str) -> None:
        self.issued, self.last = self.issued + 1, str(SOURCES[source]())
        self.bookings[number] += self.last

    def issue_later(self, number: int, source: str) -> None:
        quorate.call_later(5, self.issue, number, source)

    def issue_for(self, other: str) -> None:
        quorate.open_object(Event, other).bookings[0] = str(SOURCES["counter"]())

    @quorate.reads
    def draw(self, source: str) -> str:
        return str(SOURCES[source]())

    def notify(self, port: int) -> None:
        print("notifying")
        socket.create_connection(("127.0.0.1", port)).close()


@pytest.mark.parametrize("source", SOURCES)
@pytest.mark.parametrize("method", ["issue", "issue_later"])
def test_each_method_that_differs_is_named_once(source, method):
    cluster = LocalCluster()
    event = cluster.open(Event, "gig")
    for _ in range(2):
        getattr(event, method)(event.book(), source)
        cluster.advance(5)
        event.draw(source)
    assert cluster.find_nondeterminism() == [
        "`Event.issue` on `gig` stored different values in `bookings`, `last` when it was executed twice",
        "`Event.draw` on `gig` gave different results when it was executed twice",
    ]


def test_a_container_of_another_object_is_named():
    cluster = LocalCluster()
    cluster.open(Event, "other").book()
    cluster.open(Event, "gig").issue_for("other")
    assert "stored different values in `bookings` when" in cluster.find_nondeterminism()[0]


def test_a_replay_prints_nothing_and_makes_no_connection_that_the_test_has_mocked(capsys):
    cluster = LocalCluster()
    with socket.create_server(("127.0.0.1", 0)) as server:
        with patch("socket.create_connection") as connect:
            cluster.open(Event, "gig").notify(server.getsockname()[1])
        assert cluster.find_nondeterminism() == []
        server.setblocking(False)
        with pytest.raises(BlockingIOError):
            server.accept()
    assert (connect.call_count, capsys.readouterr().out) == (1, "notifying\n")


def test_a_mock_that_outlives_the_test_sees_no_replay(monkeypatch):
    monkeypatch.setitem(SOURCES, "mock", mock := Mock(return_value=1))
    cluster = LocalCluster()
    cluster.open(Event, "gig").draw("mock")
    assert (cluster.find_nondeterminism(), mock.call_count) == ([], 1)


def test_a_replay_that_blocks_without_the_patches_of_the_test_is_ended(monkeypatch):
    monkeypatch.setattr(double_execution, "_STEP_SECONDS_MAX", 0.1)
    monkeypatch.setitem(SOURCES, "wait", lambda: threading.Event().wait())
    cluster = LocalCluster()
    with patch("threading.Event"):
        cluster.open(Event, "gig").draw("wait")
    assert cluster.find_nondeterminism() == ["a call crashed or did not return when it was executed again"]


USERS_TEST = """
import itertools, quorate
next_id = itertools.count().__next__

@quorate.replicated
class Shop:
    def order(self, items: list[str]) -> int:
        return next_id()

def test_orders(quorate_cluster):
    assert [quorate_cluster.open(Shop, "a").order([]) for _ in range(2)] == [0, 1]
"""


@pytest.mark.parametrize(
    ("option", "outcome"),
    [
        ("-q", "1 failed"),
        ("--quorate-determinism=warn", "1 passed, 1 warning"),
        ("--quorate-determinism=off", "1 passed in"),
    ],
)
def test_pytest_fails_by_default_and_warns_on_request(tmp_path, monkeypatch, option, outcome):
    output = run_pytest(tmp_path, monkeypatch, USERS_TEST, option)
    assert outcome in output
    assert ("`Shop.order` on `a` gave different results" in output) != option.endswith("off")


def test_a_sure_mistake_fails_the_test_even_if_no_call_reaches_it(tmp_path, monkeypatch):
    source = USERS_TEST.replace("return next_id()", "return input() if items else next_id()")
    output = run_pytest(tmp_path, monkeypatch, source, "-q")
    assert "1 failed" in output
    assert "test_shop.py:8: Shop.order looks outside of the cluster (input)" in output


def run_pytest(tmp_path, monkeypatch, source, option):
    (tmp_path / "test_shop.py").write_text(source)
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    monkeypatch.delenv("PYTEST_ADDOPTS", raising=False)
    command = [sys.executable, "-m", "pytest", "--color=no", "-p", "quorate.pytest_plugin", option]
    return subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False).stdout
