"""What the lab page is told about a running laboratory: its troubles, its episodes, and a new start."""

from __future__ import annotations

import asyncio
import json
import os
import signal
import time
from itertools import permutations

import pytest

from quorate.errors import QuorateError
from quorate.folders.folder import renew_incarnation
from quorate.lab.attack.control import LabStatus, tell
from quorate.lab.page.live import LiveCluster
from quorate.lab.page.live_history import RunningMaximum
from quorate.lab.page.live_recorder import LiveRecorder
from support.page.live_script import SECOND, Script


def look(live):
    return [json.loads(line) for line in b"".join(live.routes()["/live"](b"0")[1]).splitlines()]


def present_of(live):
    wait_for(lambda: look(live)[0]["present"])
    return look(live)[0]["present"]


def troubles_of(live):
    return {(trouble["who"], trouble["what"]) for trouble in present_of(live)["troubles"]}


def hear(live, replica, *lines, **more):
    seen = tuple(json.dumps(line).encode() for line in lines)
    told = {"pid": 1, "lies": (), "has_lied": False, "failure": "", "seen": seen, "seen_until": 99, "view": 0} | more
    live._take(live._places[replica], LabStatus(replica, **told))


def execute(live, number, request, t):
    proposal = {"k": "msg", "t": t, "m": "PRE-PREPARE", "v": 0, "n": number, "d": "aa", "r": [request], "to": None}
    hear(live, 0, proposal)
    for replica in range(4):
        hear(live, replica, {"k": "step", "t": t + 9, "e": "executed", "sequence_number": number}, executed=number)


@pytest.mark.parametrize("pair", list(permutations(("lie", "cut", "pause", "kill"), 2)), ids="-".join)
def test_no_trouble_hides_another(cluster, pair):
    live = LiveCluster(cluster.path, has_values=False)
    for replica in range(4):  # views are shown when all have answered since the last one was reported
        hear(live, replica)
    execute(live, 1, "ab.7.1", 1)
    for done in (pair[:1], pair):
        lies, deaf_to = ("mute",) * ("lie" in done), frozenset(range(3) if "cut" in done else ())
        hear(live, 3, lies=lies, deaf_to=deaf_to)
        for silence in ("pause", "kill"):
            if silence in done:
                live._note_silence(live._places[3], silence)
    expected = set(pair) - ({"pause"} if "kill" in pair else set())
    assert troubles_of(live) == {(3, what) for what in expected}
    (proposal,) = (line for line in look(live) if line.get("to") == 3)
    assert (proposal["at"] == []) == ("cut" in pair or "kill" in pair)
    hear(live, 3)
    assert troubles_of(live) == set()


def test_a_number_that_only_opens_a_session_does_not_take_the_place_of_the_request(cluster):
    live = LiveCluster(cluster.path, has_values=False)
    execute(live, 1, "ab.0.1", 1)
    head, *rest = look(live)
    assert (head["until"], [line["k"] for line in rest]) == (0, ["end"])
    execute(live, 2, "ab.7.2", 5)
    assert {line["n"] for line in look(live) if "n" in line and line["k"] == "msg"} == {2}


def test_a_recording_holds_one_incarnation(cluster, tmp_path):
    live = LiveCluster(cluster.path, has_values=False)
    recorder = LiveRecorder(tmp_path / "run.jsonl", live)
    recorder.start()
    execute(live, 1, "ab.7.1", 1)
    recorder.look()
    renew_incarnation(cluster)
    assert look(live)[0]["number"] == 0
    execute(live, 1, "ab.7.1", 100)
    recorder.look()
    recorder.end()
    assert (tmp_path / "run.jsonl").read_text().count('"executed"') == 4


@pytest.fixture
def script(cluster, monkeypatch):
    script = Script(cluster.path)
    monkeypatch.setattr("quorate.lab.page.live.now", lambda: script.now)
    script.wait(2)
    return script


def test_a_page_that_is_opened_begins_with_the_present(script):
    script.request()
    script.change_view()
    head, *rest = script.episode(None)
    assert (head["present"]["view"], len(rest), len(script.episode(head["until"]))) == (1, 1, 2)


def test_the_page_is_told_that_the_episode_of_an_answer_is_still_to_come(script):
    script.live._visitor.answered_at = script.now
    assert script.episode()[0]["coming"]
    script.wait()
    assert not script.episode()[0]["coming"]


def test_a_number_is_left_out_if_a_replica_has_stopped_looking_at_it(script):
    script.request()
    for number in range(2, 6):  # a burst, after which it looks only at every fourth number
        script.note(1, "step", e="executed", sequence_number=number)
    script.number = 5
    script.request()
    assert {line["n"] for line in script.episode()[1:] if "n" in line} == {1}


def test_a_request_that_waited_does_not_bring_the_old_view_into_its_episode(script):
    script.note(0, "msg", m="REQUEST", r=["ab.7.1"])
    script.now += SECOND
    script.note(3, "step", e="view-change", view=1, reason="f + 1 others left the view")
    script.states[3] = {"view": None, "wanted_view": 1}
    script.request(range(3))
    lines = script.episode()
    assert next(line["m"] for line in lines if line["k"] == "msg") == "REQUEST"
    assert {line["t"] for line in lines if line["k"] == "view"} == {0}


def test_a_replica_without_a_view_recovers(script):
    script.states[2] = {"view": None}
    script.wait()
    assert troubles_of(script.live) == {(2, "recover")}


def test_the_highest_number_does_not_depend_on_the_order_of_reports():
    for reports in permutations([(1, 1), (2, 3), (2, 2), (4, 2), (5, 4)]):
        highest = RunningMaximum(kept=9)
        for report in reports:
            highest.note(*report)
        assert [highest.at(moment) for moment in range(6)] == [0, 1, 3, 3, 3, 4]


def wait_for(is_so):
    for _ in range(1200):
        if is_so():
            return
        time.sleep(0.1)
    raise AssertionError("it never came to that")


@pytest.mark.processes
def test_the_page_follows_a_cluster_that_is_started_again(running):
    live = LiveCluster(running.directory, has_values=False)
    live.start()
    send, do = live.routes()["/request"], live.routes()["/do"]
    look(live)
    send(b"")
    pid = asyncio.run(tell(live._places[2].folder)).pid
    os.kill(pid, signal.SIGSTOP)
    try:
        wait_for(lambda: troubles_of(live))
        assert troubles_of(live) == {(2, "pause")}, "whoever has stopped it"
    finally:
        os.kill(pid, signal.SIGCONT)
    wait_for(lambda: not troubles_of(live))
    do(b'{"what": "lie", "who": 0, "how": "wrong-replies"}')
    do(b'{"what": "cut", "who": 0}')
    wait_for(lambda: troubles_of(live) == {(0, "lie"), (0, "cut")})
    send(b"")
    wait_for(lambda: present_of(live)["view"] > 0)
    running.end()
    wait_for(lambda: {(replica, "kill") for replica in range(4)} <= troubles_of(live))
    with pytest.raises(QuorateError, match="no replica of this cluster runs"):
        send(b"")

    again = type(running)(running.directory)
    try:
        head, *rest = look(live)
        assert (present_of(live)["view"], head["number"], head["lied"]) == (0, 0, [])
        assert [line for line in rest if line["k"] in ("msg", "step")] == []
        wait_for(lambda: not troubles_of(live))
        wait_for(lambda: send(b"") and any(line.get("m") == "COMMIT" for line in look(live)))
    finally:
        again.end()
