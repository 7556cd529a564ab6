"""Two labs on one running cluster: they share its faults, and neither changes what the other sees."""

from __future__ import annotations

import asyncio
import os
import re
import signal
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from quorate.core.quorum import quorums_of
from quorate.errors import ConfigurationError
from quorate.lab.attack.control import Tell, ask
from quorate.lab.page.interventions import Interventions, LiveInjection
from quorate.local.addresses import free_ports
from support.page.browsing import browsing, expect, open_at

pytestmark = pytest.mark.processes


@pytest.fixture(scope="module")
def first(running):
    """The page of `quorate up --lab`."""
    with browsing() as (page, _):
        open_at(page, re.search(r"(http\S+)/live", "".join(running.lines))[1], "/live")
        yield page


@pytest.fixture
def second(running, first):
    """A `quorate lab --values` on the same cluster: its process and its page."""
    command = [sys.executable, "-m", "quorate", "lab", str(running.directory), "--values", "--no-browser", "--port"]
    with ExitStack() as stack:
        process = stack.enter_context(
            subprocess.Popen([*command, str(*free_ports(1))], stdout=subprocess.PIPE, text=True)
        )
        stack.callback(process.kill)
        page = stack.enter_context(first.context.new_page())
        open_at(page, re.search(r"(http\S+)/live", process.stdout.readline())[1], "/live")
        yield process, page


def do(page, deed):
    """Do this to replica 3. It is refused while another one seems to stand still, as on a busy machine."""
    for _ in range(60):
        page.get_by_role("button", name="Break replica 3").click()
        if page.get_by_role("button", name=deed).is_visible():
            with page.expect_response("**/do") as answer:
                page.get_by_role("button", name=deed).click()
            if answer.value.ok:
                return
        page.keyboard.press("Escape")
        page.wait_for_timeout(1000)
    raise AssertionError(deed)


def fault_on(page):
    return page.locator('.node[data-node="3"] .fault')


def statuses(running):
    """What each replica reports. One that stands still for good raises NoAnswer."""
    asking = [ask(running.directory / f"replica-{at}", Tell(), 60) for at in range(4)]
    with ThreadPoolExecutor() as pool:  # this thread's event loop is the browser's
        return list(pool.map(asyncio.run, asking))


def test_each_lab_shows_values_as_it_was_asked_to(first, second):
    _, page = second
    look = (
        """() => lab.run ? lab.lines.filter(({ m }) => m === "REQUEST").map(({ r, text }) => [r[0], text?.[0]]) : []"""
    )
    shown, hidden = {}, {}
    while (
        len(shown) < 4 or not hidden
    ):  # the page looks at a sample, so a request that it leaves out is followed by another
        with page.expect_response("**/request"):
            page.get_by_role("button", name="Send a request").click()
        page.wait_for_timeout(1500)
        shown.update(page.evaluate(look))
        hidden.update(first.evaluate(look))
    assert (set(shown.values()), set(hidden.values())) == ({"SET lab-page hello"}, {None})


def test_a_cut_that_one_page_began_is_ended_on_the_other(running, first, second):
    _, page = second
    do(first, "Lose its connections")
    expect(fault_on(page)).to_have_text("is cut off")
    do(page, "Work again")
    assert [status.deaf_to for status in statuses(running)] == [set()] * 4
    expect(fault_on(first)).to_have_text("")


def test_an_open_card_does_not_hide_what_the_visitor_does(first):
    expect(fault_on(first)).to_have_text("")
    first.keyboard.press("?")
    do(first, "Lose its connections")
    try:
        expect(fault_on(first)).to_have_text("is cut off")
    finally:
        first.keyboard.press("Escape")
        do(first, "Work again")
    expect(fault_on(first)).to_have_text("")


def test_a_standstill_that_no_page_has_noticed_yet_counts_as_a_fault(running):
    interventions = Interventions(lambda at: running.directory / f"replica-{at}", quorums_of(4))
    pid = statuses(running)[2].pid
    os.kill(pid, signal.SIGSTOP)
    try:
        with ThreadPoolExecutor() as pool, pytest.raises(ConfigurationError, match="replica 2 is faulty already"):
            pool.submit(asyncio.run, interventions.do(LiveInjection("kill", 3), faulty=set())).result()
    finally:
        os.kill(pid, signal.SIGCONT)


@pytest.mark.parametrize("how", [signal.SIGINT, signal.SIGKILL], ids=lambda how: how.name)
def test_a_replica_that_stands_still_continues_when_its_lab_ends(running, second, how):
    process, page = second
    do(page, "Stand still for a while")
    process.send_signal(how)
    process.wait()
    assert len(statuses(running)) == 4


def test_work_again_continues_a_replica_whoever_has_stopped_it(running, first):
    pid = statuses(running)[3].pid
    os.kill(pid, signal.SIGSTOP)
    try:
        expect(fault_on(first)).to_have_text("stands still")
        do(first, "Work again")
        expect(fault_on(first)).to_have_text("")
    finally:
        os.kill(pid, signal.SIGCONT)


def test_a_lie_and_a_cut_end_with_their_lab(running, first, second):
    process, page = second
    do(page, "It gives clients wrong answers.")
    do(page, "Lose its connections")
    expect(fault_on(first)).to_have_text("lies, is cut off")
    process.kill()
    process.wait()
    expect(fault_on(first)).to_have_text("has lied")
    while any(status.deaf_to for status in statuses(running)):  # each replica notices it by itself
        first.wait_for_timeout(100)
