"""The screen Live draws and says only what happened: on real processes, for every lie and every fault.

Each picture that the page takes is judged, whichever these are. So a slow machine changes the pictures, and not the
verdict. A test that fails leaves them in `pictures.json` in its folder."""

from __future__ import annotations

import asyncio
import json
import signal
import subprocess
import sys
from contextlib import ExitStack
from itertools import pairwise

import pytest
from playwright.sync_api import expect

from quorate.config import Settings
from quorate.folders.creation import create_cluster
from quorate.lab.attack.callers import now
from quorate.lab.attack.control import Watch, ask, tell
from quorate.lab.attack.members import make_laboratory
from quorate.lab.page.lies import describe_lies
from quorate.lab.page.live import LiveCluster
from quorate.lab.page.routes import routes_of
from quorate.lab.page.server import Answer
from quorate.lab.run_file.lines import Names, describe_step
from quorate.local.addresses import LOOPBACK, free_ports
from support.page.browsing import NARROW, WIDE, browsing, open_at, serving
from support.page.live_judge import LOOK_LIVE, LiveJudge, faults_against_records, view_in

pytestmark = [pytest.mark.long, pytest.mark.processes]

LIES = {lie["name"]: lie for lie in describe_lies() if lie["group"] != "client"}
PATIENCE = 120_000_000
KEEP_PICTURES = f"""
  const clock = performance.now.bind(performance);
  performance.now = () => 100 * clock(); // nobody needs time to read
  window.pictures = [];
  Object.defineProperty(window, "lab", {{ configurable: true, set(display) {{
    Object.defineProperty(window, "lab", {{ value: display }});
    const take = display.take.bind(display);
    display.take = (...given) => {{
      take(...given);
      pictures.push(({LOOK_LIVE})(5));
    }};
  }} }});"""


class Visit:
    """Four replicas, and a visitor who does things to them on the page."""

    def __init__(self, page, cluster, stack):
        self.page, self.cluster, self.stack = page, cluster, stack
        self.processes, self.broken, self.pictures = {}, set(), []
        self.shown_until = 0
        """The page has been given all that it will get of the time before this."""
        for replica in range(4):
            self.start(replica)
        self.live = LiveCluster(cluster.path, has_values=False)
        self.live.start()
        stack.callback(self.live.stop)
        self.wait_for(lambda: all(self.result(tell(folder)) for folder in cluster.replicas()))
        routes = routes_of({"kind": "live"}, self.live.routes() | {"/live": self._on_live})
        link = stack.enter_context(serving(routes))
        stack.callback(page.goto, "about:blank")
        open_at(page, link, "/live")
        self.wait_for(lambda: self.pictures)

    def start(self, replica, how="lab-replica"):
        command = [sys.executable, "-m", "quorate", how, str(self.cluster.replica(replica))]
        process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        self.processes[replica] = self.stack.enter_context(process)
        self.stack.callback(process.kill)

    def result(self, coroutine):
        """The browser's driver has the event loop of this thread."""
        return asyncio.run_coroutine_threadsafe(coroutine, self.live._loop).result()

    def _on_live(self, body):
        settled, after = self.live._settled(), json.loads(body)
        kind, parts = self.live.routes()["/live"](body)
        text = b"".join(parts)
        if after is not None and after < now():
            self.shown_until = after if b'"k":"msg"' in text else settled
        return Answer(kind, iter([text]))

    def wait_for(self, is_so):
        limit = now() + PATIENCE
        while not is_so():
            assert now() < limit, "it never came to that"
            self.page.wait_for_timeout(150)
            self.collect()

    def collect(self):
        self.pictures += map(json.loads, self.page.evaluate("window.pictures?.splice(0) ?? []"))

    def order(self, path, button):
        with self.page.expect_response(f"**{path}") as answer:
            self.page.get_by_role("button", name=button).first.click()
        assert answer.value.ok, answer.value.text()

    def do(self, replica, button, what=None):
        self.broken.add((replica, what))
        self.page.get_by_role("button", name=f"Break replica {replica}").click()
        self.order("/do", button)

    def wait_for_plate(self, replica, fault):
        self.wait_for(lambda: self.pictures[-1]["sights"][-1]["plates"][replica][1] == fault)

    def send(self, count=1):
        """Send requests, and let the page show what it wants to of them."""
        for _ in range(count):
            self.order("/request", "Send a request")
            answered = now()
            self.wait_for(lambda: self.shown_until > answered)  # noqa: B023 - it is called at once

    def send_until(self, words):
        """The page sees only a sample of the sequence numbers, so one request may not be enough."""
        first = len(self.pictures)
        for _ in range(15):
            self.send()
            if any(words in told["text"] for picture in self.pictures[first:] for told in picture["told"]):
                return
        raise AssertionError(f"no picture says: {words}")

    def records(self):
        """The steps of the replicas that have neither lied nor died, as they remember them."""
        kept = [at for at in range(4) if not self.broken & {(at, "lie"), (at, "kill")}]
        told = {at: self.result(tell(self.cluster.replica(at), 60, record=True)) for at in kept}
        return {at: [describe_step(each.name, each.details, Names(4)) for each in told[at].events] for at in kept}

    def reload(self):
        """What was over before the reload is not played again."""
        self.collect()
        first, view = len(self.pictures), view_in(self.pictures[-1]["sights"][-1])
        self.page.reload()
        self.wait_for(lambda: self.pictures[first:])
        assert view_in(self.pictures[first]["sights"][0]) >= view

    def shows_the_present(self):
        """Whether the plate of each replica that runs and does not lie says what that replica says."""
        sight = self.pictures[-1]["sights"][-1]
        for at, process in self.processes.items():
            role, fault = sight["plates"][at]
            if process.poll() is not None or "replica" in process.args:
                continue
            told = self.result(ask(self.cluster.replica(at), Watch(2**62, self.live._stride), 60))
            if fault != ("lies" if told.lies else "has lied" if told.has_lied else ""):
                return False
            view = told.wanted_view if told.view is None else told.view
            shown = int(role.split()[-1]) if "view" in role else view_in(sight)
            if not told.lies and view is not None and (view, told.view is None) != (shown, "wants" in role):
                return False
        return True

    def judge(self):
        self.wait_for(self.shows_the_present)
        records, faults = self.records(), []
        for at, picture in enumerate(self.pictures):
            found = LiveJudge(picture, self.pictures[:at]).faults()
            found += faults_against_records(picture, records, self.broken)
            faults += [f"picture {at}: {fault}" for fault in found]
        ends = [view_in(picture["sights"][-1]) for picture in self.pictures]
        faults += [f"the page goes back from view {a} to view {b}" for a, b in pairwise(ends) if b < a]
        if faults:
            pytest.fail("\n".join(faults), pytrace=False)


@pytest.fixture(scope="module")
def tab():
    with browsing() as (page, complaints):
        page.add_init_script(KEEP_PICTURES)
        yield page, complaints


@pytest.fixture
def visit(tab, tmp_path):
    page, complaints = tab
    page.set_viewport_size(WIDE)
    addresses = [(LOOPBACK, port) for port in free_ports(4)]
    settings = Settings(checkpoint_interval=4)  # some lies are about checkpoints
    cluster = make_laboratory(create_cluster(tmp_path / "cluster", addresses, "redis", settings))
    complaints.clear()
    with ExitStack() as stack:
        visit = Visit(page, cluster, stack)
        yield visit
        (tmp_path / "pictures.json").write_text(json.dumps(visit.pictures))
        assert complaints == []


@pytest.mark.parametrize("name", LIES)
def test_a_lie_is_shown_truly_and_so_is_its_end(visit, name):
    deeds = LIES[name]["scene"]["deeds"]
    liar = 0 if LIES[name]["group"] == "leads" else [deed["who"] for deed in deeds if deed["what"] == "lie"][-1]
    visit.page.set_viewport_size(NARROW if list(LIES).index(name) % 3 == 2 else WIDE)
    visit.order("/request", "Send a request")
    visit.do(liar, f"It {LIES[name]['does']}", "lie")
    visit.send()
    if liar and any(deed["who"] == 0 for deed in deeds):  # it needs a view change. The page refuses a second fault
        visit.processes[0].send_signal(signal.SIGSTOP)
        visit.page.get_by_role("button", name="Send a request").click()
        visit.wait_for_plate(0, "stands still")
        visit.processes[0].send_signal(signal.SIGCONT)
    visit.send()
    visit.wait_for_plate(liar, "lies")
    visit.do(liar, "Stop lying")
    visit.send()
    visit.reload()
    visit.judge()


def test_both_proposals_of_a_primary_are_drawn(visit):
    visit.send()
    visit.do(0, f"It {LIES['equivocate']['does']}", "lie")
    visit.send_until("The primary of view 0 lies. For sequence number")
    visit.judge()


@pytest.mark.parametrize("replica", [2, 0], ids=("backup", "primary"))
def test_a_death_and_a_new_start_are_shown_truly(visit, replica):
    visit.send_until("has committed")
    visit.do(replica, "Die", "kill")
    visit.send_until("has committed")
    visit.wait_for_plate(replica, "is dead")
    visit.reload()
    visit.broken.add((replica, "recover"))  # it has lost its votes
    visit.start(replica)
    visit.send(3)
    visit.send_until("has committed")
    visit.judge()


@pytest.mark.parametrize("replica", [2, 0], ids=("backup", "primary"))
@pytest.mark.parametrize(("button", "what"), [("Lose its connections", "cut"), ("Stand still", "pause")])
def test_an_absence_is_shown_truly(visit, replica, button, what):
    visit.send_until("has committed")
    visit.do(replica, button, what)
    visit.order("/request", "Send a request")
    visit.live.routes()["/do"](json.dumps({"what": "end", "who": replica}).encode())  # before the page can offer that
    visit.send()
    visit.do(replica, button, what)
    visit.send(2)
    visit.live.routes()["/do"](json.dumps({"what": "end", "who": replica}).encode())
    visit.send_until("has committed")
    visit.judge()


@pytest.mark.parametrize("replica", [2, 0], ids=("backup", "primary"))
def test_a_replica_that_runs_without_the_laboratory_is_not_called_dead(visit, replica):
    visit.send_until("has committed")
    visit.do(replica, "Die", "kill")
    visit.wait_for_plate(replica, "is dead")
    visit.start(replica, "replica")
    visit.wait_for_plate(replica, "runs unobserved")
    visit.send(3)
    visit.send_until(f"Replica {replica} runs, but is not observed")
    visit.judge()


def test_a_vote_with_a_wrong_mac_is_refused_and_not_lost(visit):
    visit.do(2, f"It {LIES['partial-macs']['does']}", "lie")
    visit.wait_for_plate(2, "lies")
    first = len(visit.pictures)
    visit.send_until("has committed")
    lines = [line for picture in visit.pictures[first:] for line in picture["lines"]]
    assert {line["sender"] for line in lines if line.get("reason") == "not authentic"} == {2}
    visit.judge()


def test_a_view_change_without_a_quorum_is_drawn(visit, tab):
    """Without a quorum the replicas keep their view for a minute (TIMER-12), so the request times out first."""
    page, complaints = tab
    visit.send_until("has committed")
    for replica in (0, 1):  # the page refuses a second fault
        visit.broken.add((replica, "kill"))
        visit.processes[replica].kill()
    with page.expect_response("**/request") as answer:
        page.get_by_role("button", name="Send a request").click()
    assert answer.value.status == 400
    expect(page.locator("#notice")).to_contain_text(answer.value.text(), ignore_case=True)
    visit.wait_for(lambda: complaints)
    assert "400" in complaints.pop()  # the browser logs every failed request
    visit.wait_for(lambda: any("sends VIEW-CHANGE" in told["text"] for each in visit.pictures for told in each["told"]))
    visit.wait_for(lambda: "there is no quorum" in visit.pictures[-1]["sights"][-1]["caption"])
    visit.judge()
