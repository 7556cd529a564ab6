"""The lab page in Debian's Chromium: every stop of the tour and both screens, without one error in the console."""

from __future__ import annotations

import json
import re
import shutil
from collections.abc import Iterator
from pathlib import Path
from threading import Thread
from typing import Any

import pytest

from quorate.lab.page.routes import recording, routes_of
from quorate.lab.page.server import PageServer

CHROMIUM = shutil.which("chromium") or shutil.which("chromium-browser")
if CHROMIUM is None:
    pytest.skip("Chromium is not installed: apt-get install chromium", allow_module_level=True)

from playwright.sync_api import Browser, Page, expect, sync_playwright  # noqa: E402 - only where there is a browser

FLAGS = ["--disable-gpu", "--disable-background-networking", "--disable-component-update", "--disable-sync"]
STOPS = 9
expect.set_options(timeout=60_000)  # a busy machine is slow, not wrong
IMAGE = "<img src=x onerror=alert(1)>"


@pytest.fixture(scope="module")
def browser() -> Iterator[Browser]:
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=CHROMIUM, args=FLAGS)
        yield browser
        browser.close()


@pytest.fixture(scope="module")
def link(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """A page that also has a recording, in which somebody has written HTML."""
    file = tmp_path_factory.mktemp("lab") / "run.jsonl"
    write_run(file)
    server = PageServer(0, routes_of({"kind": "file", "name": file.name}, {"/recording": recording(file)}))
    Thread(target=server.serve_forever, daemon=True).start()
    yield server.link
    server.shutdown()
    server.server_close()


@pytest.fixture(scope="module")
def tab(browser: Browser) -> Iterator[tuple[Page, list[str]]]:
    """One page for all tests, and what its console says. Nothing moves in it, so that no test waits."""
    context = browser.new_context(reduced_motion="reduce", viewport={"width": 1280, "height": 720})
    page = context.new_page()
    complaints: list[str] = []
    page.on("console", lambda message: complaints.append(message.text))
    page.on("pageerror", lambda error: complaints.append(str(error)))
    yield page, complaints
    context.close()


@pytest.fixture
def page(tab: tuple[Page, list[str]]) -> Iterator[Page]:
    """The page. Its console has to stay empty."""
    page, complaints = tab
    yield page
    assert complaints == []


def write_run(file: Path) -> None:
    sizes = {"k": "run", "v": 1, "source": "live", "n": 4, "f": 1, "quorum": 3, "weak": 2, "K": 8, "values": True}
    asks = {"k": "msg", "t": 0, "from": 4, "to": 0, "at": [1000], "m": "REQUEST", "r": ["4.9.1"], "text": [IMAGE]}
    tells = {"k": "msg", "t": 1000, "from": 0, "to": 1, "at": [2000], "m": "PRE-PREPARE", "v": 0, "n": 1, "d": "ab"}
    lines = [sizes, asks, {**tells, "r": ["4.9.1"]}, {"k": "end", "t": 3000}]
    file.write_text("".join(json.dumps(line) + "\n" for line in lines))


def parse_lines(text: str) -> list[dict[str, Any]]:
    return [json.loads(line) for line in text.splitlines()]


def open_at(page: Page, link: str, place: str) -> None:
    page.goto(link + place)
    page.wait_for_selector(f'body[data-ready="#{place}"]')


def test_the_tour_leads_through_nine_stops(page: Page, link: str) -> None:
    open_at(page, link, "/tour/1")
    for stop in range(1, STOPS + 1):
        expect(page.locator("#stop")).to_contain_text(f"{stop} of {STOPS}")
        text = page.locator("#caption").inner_text()
        assert 8 <= len(text.split()) <= 26, text
        if stop < STOPS:
            expect(page.locator(".flight").first).to_be_attached()
            page.get_by_role("link", name="Next").click()
    page.get_by_role("button", name="General 2").click()
    expect(page.locator("#generals .verdict")).to_contain_text("too many traitors")
    page.go_back()
    expect(page.locator("#stop")).to_contain_text("8 of 9")


def test_the_eighth_stop_breaks_the_promise(page: Page, link: str) -> None:
    open_at(page, link, "/tour/8")
    page.get_by_role("button", name="Let replica 3 lie, too").click()
    expect(page.locator("#caption")).to_contain_text("A promise is broken. Under number 5")
    expect(page.locator("#meter")).to_contain_text("nothing is promised")


def test_a_lie_is_chosen_by_its_sentence_and_the_page_says_how_the_others_know(page: Page, link: str) -> None:
    open_at(page, link, "/break/4-1-2")
    page.keyboard.press("ArrowRight")
    page.get_by_role("button", name="Break replica 0").click()
    page.get_by_role("searchbox").fill("one thing")
    page.get_by_role("button", name="It tells some replicas one thing and the others another.").click()
    expect(page.locator("#findings")).to_contain_text("Replica 0 lies.")
    names = what_flies_when_the_leader_lies(page)
    page.get_by_role("button", name="Show me when").click()
    expect(page.locator("#findings")).to_contain_text("They repeat to each other what they heard")
    with page.expect_download() as download:
        page.get_by_role("button", name="Save").click()
    header, *events = parse_lines(download.value.path().read_text())
    assert (header["k"], events[-1]["k"], header["plan"]["faults"][0]["strategies"]) == ("run", "end", ["equivocate"])
    place = page.url.partition("#")[2]
    open_at(page, link, "/tour/9")
    open_at(page, link, place)
    assert what_flies_when_the_leader_lies(page) == names, "a copied link shows the same run"


def what_flies_when_the_leader_lies(page: Page) -> list[str]:
    """Go on to the next unusual moment, until the leader contradicts itself. Returns the messages in view."""
    for _ in range(9):
        if "The leader lies." in page.locator("#caption").inner_text():
            break
        page.keyboard.press(".")
    expect(page.locator("#caption")).to_contain_text("The leader lies.")
    return page.locator(".flight title").all_text_contents()


SOME_LIES = (
    "0,60000,slow-primary",
    "0,60000,omit-f-backups",
    "1,60000,lying-checkpoint",
    "3,60000,mute",
    "5,60000,garbage",
)


def test_the_screen_alone_says_who_lied_and_how_the_others_know(page: Page, link: str) -> None:
    for lie in SOME_LIES:
        node = int(lie[0])
        open_at(page, link, f"/break/4-1-2/lie,{lie}")
        page.locator("#time").fill("999")
        expect(page.locator("#findings .liar")).to_have_text("Client B lies." if node > 3 else f"Replica {node} lies.")
        finding = page.locator("#findings li").first.inner_text()
        assert len(finding.split()) > 8, finding
        assert not re.search("Nobody has noticed|Nothing of it shows", finding), lie


@pytest.mark.parametrize(
    ("lie", "finding"),
    [
        ("0,63000,duplicate-requests", "has the same request twice"),
        ("0,63000,forge-requests", "has a request that no client sent"),
        ("0,63000,wrong-numbers", "claims a change of leader that never happened"),
        ("1,63000,wrong-replies", "a different answer from the others"),
    ],
)
def test_the_finding_is_the_lie_that_was_chosen(page: Page, link: str, lie: str, finding: str) -> None:
    open_at(page, link, f"/break/4-1-2/lie,{lie}")
    page.locator("#time").fill("999")
    expect(page.locator("#findings")).to_contain_text(finding)


def test_a_lie_without_an_occasion_leads_to_a_run_that_has_one(page: Page, link: str) -> None:
    open_at(page, link, "/break/4-1-2/lie,0,60000,omit-prepared")
    page.locator("#time").fill("999")
    expect(page.locator("#findings")).to_contain_text("This lie shows only when the leader changes.")
    page.get_by_role("button", name="Show me such a run").click()
    page.get_by_role("button", name="Show me when").click()
    expect(page.locator("#findings")).to_contain_text("refused its beginning as the leader")


def test_anything_can_be_clicked_and_leads_to_its_rule(page: Page, link: str) -> None:
    open_at(page, link, "/break/4-1-1")
    for _ in range(4):
        page.keyboard.press("ArrowRight")
    page.locator(".ballot").first.click()
    expect(page.locator("#card h2")).to_contain_text("quorum")
    target = page.locator("#card a").get_attribute("href") or ""
    page.keyboard.press("2")
    expect(page.locator("#card h2")).to_have_text("Replica 2")
    page.keyboard.press("Escape")
    expect(page.locator("#card")).to_be_hidden()
    page.goto(re.sub("/#.*", f"/{target}", link))
    expect(page.locator("tr.meant")).to_contain_text(target.partition("#")[2])
    open_at(page, link, "/tour/9")


def test_what_users_wrote_stays_text(page: Page, link: str) -> None:
    open_at(page, link, "/watch")
    page.keyboard.press("ArrowRight")
    page.locator(".flight .hit").first.dispatch_event("click")
    expect(page.locator("#card dl")).to_contain_text(IMAGE)
    assert page.locator("img").count() == 0


def test_who_has_no_key_is_told_what_to_do(browser: Browser, link: str) -> None:
    page = browser.new_page()
    page.goto(link.partition("#")[0])
    expect(page.locator("#caption")).to_contain_text("open the link that `quorate lab` has printed")
    page.close()
