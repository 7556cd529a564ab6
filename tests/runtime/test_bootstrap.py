"""A replica put together from its folder, and what it says of itself."""

from __future__ import annotations

import json
import os
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import msgspec
import pytest

from quorate import native
from quorate.auth.authenticator import ClientAuthenticator
from quorate.config import Settings
from quorate.folders.creation import create_cluster
from quorate.folders.folder import ClusterFolder, load_client, load_replica
from quorate.messages.batch_report import BatchReport, nonce_for_batch
from quorate.messages.protocol import Inspect, Inspection
from quorate.messages.reasons import Code
from quorate.messages.report import Refused, read_report
from quorate.runtime.assembly import Assembly
from quorate.runtime.health.monitors import without_data
from quorate.runtime.lifetime import mark_started


@pytest.fixture
def counter_folder(tmp_path: Path) -> ClusterFolder:
    """The folders of a cluster that replicates the counter."""
    return create_cluster(
        tmp_path / "counter", [("127.0.0.1", 7200 + index) for index in range(4)], "counter", Settings()
    )


def test_the_first_start_votes_and_the_next_recovers(counter_folder: ClusterFolder) -> None:
    folder = load_replica(counter_folder.replica(1))

    first = Assembly(folder)
    mark_started(folder.path, folder.configuration.incarnation)
    second = Assembly(folder)

    assert first.found.votes_lost is None
    assert second.found.votes_lost == "it was started before in this incarnation and its votes were in memory"
    assert first.inspector.report().status == "normal"
    assert second.inspector.report().status == "recovering"
    assert second.inspector.report().votes_lost == second.found.votes_lost
    assert first.inspector.report().votes_lost is None


def test_a_report_says_who_where_and_how(counter_folder: ClusterFolder) -> None:
    assembly = Assembly(load_replica(counter_folder.replica(2)))
    assembly.inspector.watch({"unknown public key": 3, "links opened": 9}, {})

    report = assembly.inspector.report()

    assert (report.replica_id, report.pid, report.address) == (2, os.getpid(), "127.0.0.1:7202")
    assert (report.view, report.primary, report.is_primary) == (0, 0, False)
    assert report.links == dict.fromkeys(("0", "1", "3"), "has not connected to us")
    assert report.refused == [Refused("strangers", "unknown public key", 3)]
    assert read_report(json.loads(msgspec.json.encode(report))) == report


def test_an_inspection_is_for_the_client_that_asked(counter_folder: ClusterFolder, links: Any) -> None:
    assembly = Assembly(load_replica(counter_folder.replica(0)))
    key_pair, configuration = load_client(counter_folder.path)
    client = ClientAuthenticator(key_pair, configuration)
    client.learn(0, assembly.identity.half)
    link = links.client(client.client_id)

    assembly.inspector.answer(link, Inspect(client.client_id, 7))
    assembly.inspector.answer(link, Inspect(client.client_id, 8))

    answers = [client.open(frame) for frame in link.sent]
    assert all(isinstance(answer, Inspection) for answer in answers)
    assert [(answer.nonce, answer.replica) for answer in answers if isinstance(answer, Inspection)] == [(7, 0), (8, 0)]
    assert [json.loads(answer.report)["is_primary"] for answer in answers if isinstance(answer, Inspection)] == [
        True
    ] * 2


def test_a_monitor_learns_of_a_crash_but_not_its_text(counter_folder, monkeypatch):
    assembly = Assembly(load_replica(counter_folder.replica(0)))
    monkeypatch.setenv(native.CRASH, "secret")
    monkeypatch.setattr(native, "why_not", "secret")
    sent = msgspec.json.encode(without_data(assembly.inspector.report()))
    report = read_report(json.loads(sent))
    assert b"secret" not in sent
    assert report.code_of(report.compiled_parts) is Code.NATIVE_CRASHED


def test_only_administrators_may_ask_for_batches_without_limit(counter_folder, monkeypatch):
    assembly, now = Assembly(load_replica(counter_folder.replica(0))), 10**9
    inspector, administrator = assembly.inspector, load_client(counter_folder.path)[0].public_key

    def report_in_10_ms(number, shows_data):
        nonlocal now
        now += 10_000
        return BatchReport([])

    def answered(keys):
        return sum(inspector._batch_report(Inspect(key, nonce_for_batch(0, 1))) is not None for key in keys)

    monkeypatch.setattr(inspector, "_parts", inspector._parts._replace(clock=SimpleNamespace(now=lambda: now)))
    monkeypatch.setattr(assembly.recorder, "numbers", lambda: range(1, 2))
    monkeypatch.setattr(assembly.recorder, "report", report_in_10_ms)
    others = [bytes([number]) * 32 for number in range(100)]
    assert answered(others) == 11, "all keys share one burst"
    assert answered([administrator] * 100) == 100
    assert answered(others) == 2, "a fiftieth of the second that has passed"
    now += 3600 * 10**6
    assert answered(others) == 11
