"""The lab page in Debian's Chromium: every stop of the tour and both screens, without one error in the console."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner

from quorate.cli.main import cli
from quorate.lab.page.routes import recording, routes_of
from support.page.browsing import NARROW, WIDE, Page, browsing, expect, open_at, serving, text_of

STEPS = 17
IMAGE = "<img src=x onerror=alert(1)>"


@pytest.fixture(scope="module")
def link(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """A page that also has a recording, in which somebody has written HTML."""
    file = tmp_path_factory.mktemp("lab") / "run.jsonl"
    write_run(file)
    with serving(routes_of({"kind": "file", "name": file.name}, {"/recording": recording(file)})) as link:
        yield link


@pytest.fixture(scope="module")
def tab() -> Iterator[tuple[Page, list[str]]]:
    """One page for all tests, and what its console says."""
    with browsing() as tab:
        yield tab


@pytest.fixture
def page(tab: tuple[Page, list[str]]) -> Iterator[Page]:
    """The page. Its console has to stay empty."""
    page, complaints = tab
    page.goto("about:blank")  # else the focus and what was chosen stay from whichever test came before
    page.set_viewport_size(WIDE)
    yield page
    said, complaints[:] = complaints[:], []
    assert said == []


def write_run(file: Path) -> None:
    sizes = {"k": "run", "v": 1, "source": "live", "n": 4, "f": 1, "quorum": 3, "weak": 2, "K": 8, "values": True}
    asks = {"k": "msg", "t": 0, "from": 4, "to": 0, "at": [1000], "m": "REQUEST", "r": ["4.9.1"], "text": [IMAGE]}
    tells = {"k": "msg", "t": 1000, "from": 0, "to": 1, "at": [2000], "m": "PRE-PREPARE", "v": 0, "n": 1, "d": "ab"}
    lines = [sizes, asks, {**tells, "r": ["4.9.1"]}, {"k": "end", "t": 3000}]
    file.write_text("".join(json.dumps(line) + "\n" for line in lines))


def parse_lines(text: str) -> list[dict[str, Any]]:
    return [json.loads(line) for line in text.splitlines()]


def test_the_exported_tour_opens_from_disk_and_is_walked_by_keyboard(page: Page, tmp_path: Path) -> None:
    result = CliRunner().invoke(cli, ["lab", "--export", str(tmp_path)])
    assert result.exit_code == 0, result.output
    open_at(page, (tmp_path / "index.html").as_uri() + "#", "/tour/1")
    page.locator("#next").focus()
    read = text_of(page, "main")
    for _ in range(STEPS - 1):
        place = page.locator("#next").get_attribute("href")
        page.keyboard.press("Enter")
        page.wait_for_selector(f'body[data-ready="{place}"]')
        read += text_of(page, "main")
    words = ("PBFT", "primary", "backup", "A view", "sequence number", "A quorum", "3f + 1", "v mod n", "9 of 9")
    assert [word for word in words if word not in read] == []
    page.get_by_role("button", name="3 generals").click()
    expect(page.locator("#board .verdict")).to_contain_text("too many traitors")
    expect(page.locator("#notice")).to_be_hidden()
    page.goto((tmp_path / "protocol.html").as_uri() + "#PREP-1")
    expect(page.locator("li.meant")).to_contain_text("prepared(m, v, n, i)")


def test_the_overlap_holds_an_honest_replica_from_3f_plus_1_on(page: Page, link: str) -> None:
    open_at(page, link, "/tour/6")
    verdict = page.locator("#board .verdict")
    for button, is_safe in (("More liars", False), *(("More replicas", n == 7) for n in (5, 6, 7))):
        page.get_by_role("button", name=button).press("Enter")
        expect(verdict).to_contain_text("Safe:" if is_safe else "Not safe:")
        expect(page.get_by_role("button", name=button)).to_be_focused()


def test_a_phone_shows_both_stories_and_what_was_executed(page: Page, link: str) -> None:
    page.set_viewport_size(NARROW)
    open_at(page, link, "/tour/5/2")
    for chip in ("#position .story-0", "#position .story-1", ".log:last-child .chip:last-child"):
        expect(page.locator(chip)).to_be_in_viewport()


def test_a_lie_is_chosen_by_its_sentence_and_the_page_says_how_the_others_know(page: Page, link: str) -> None:
    open_at(page, link, "/break/4-1-2")
    page.keyboard.press("ArrowRight")
    page.get_by_role("button", name="Break replica 0").click()
    page.get_by_role("searchbox").fill("one thing")
    page.get_by_role("button", name="It tells some replicas one thing and the others another.").click()
    expect(page.locator("#findings")).to_contain_text("Replica 0 lies.")
    expect(page.get_by_role("button", name="Break replica 0")).to_be_focused()
    names = what_flies_when_the_primary_lies(page)
    page.get_by_role("button", name="Show me when").click()
    expect(page.locator("#findings")).to_contain_text("The PREPAREs of honest backups do not match")
    with page.expect_download() as download:
        page.get_by_role("button", name="Save").click()
    header, *events = parse_lines(download.value.path().read_text())
    assert (header["k"], events[-1]["k"], header["plan"]["faults"][0]["strategies"]) == ("run", "end", ["equivocate"])
    place = page.url.partition("#")[2]
    open_at(page, link, "/tour/9")
    open_at(page, link, place)
    assert what_flies_when_the_primary_lies(page) == names, "a copied link shows the same run"


def what_flies_when_the_primary_lies(page: Page) -> list[str]:
    """Go on to the next unusual moment, until the primary contradicts itself. Returns the messages in view."""
    for _ in range(9):
        if "The primary of view 0 lies." in page.locator("#caption").inner_text():
            break
        page.keyboard.press(".")
    expect(page.locator("#caption")).to_contain_text("The primary of view 0 lies.")
    return page.locator(".flight title").all_text_contents()


@pytest.mark.parametrize(
    ("lie", "finding"),
    [
        ("0,63000,duplicate-requests", "a second time"),
        ("0,63000,forge-requests", "has a request that no client sent"),
        ("1,63000,view-change-flood", "for a view that no honest replica had asked for"),
        ("1,63000,wrong-replies", "differs from the 2 equal ones"),
    ],
)
def test_the_finding_is_the_lie_that_was_chosen(page: Page, link: str, lie: str, finding: str) -> None:
    open_at(page, link, f"/break/4-1-2/lie,{lie}")
    page.locator("#time").fill("999")
    expect(page.locator("#findings")).to_contain_text(finding)


def test_a_lie_without_an_occasion_leads_to_a_run_that_has_one(page: Page, link: str) -> None:
    open_at(page, link, "/break/4-1-2/lie,0,60000,omit-prepared")
    page.locator("#time").fill("999")
    expect(page.locator("#findings")).to_contain_text("look for it when a view change makes the liar the primary.")
    page.get_by_role("button", name="Show me a run with evidence").click()
    page.get_by_role("button", name="Show me when").click()
    expect(page.locator("#findings")).to_contain_text("refused its NEW-VIEW")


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
    expect(page.locator("li.meant")).to_contain_text(target.partition("#")[2])
    assert page.locator("li.meant").bounding_box()["width"] > 600, "the rule has the width"
    open_at(page, link, "/tour/9")


def test_the_proposals_of_an_earlier_view_are_not_shown_as_the_new_primarys(page: Page, link: str) -> None:
    open_at(page, link, "/break/7-1-2/lie,0,40000,equivocate/lie,1,40000,null-for-prepared")
    page.evaluate("lab.goTo(lab.run.messages.map(({ t }) => t).find((t) => lab.run.views.at(t) === 2))")
    expect(page.locator("#position")).to_contain_text(re.compile(r"view 2.*proposed in view 0"), timeout=20_000)


@pytest.mark.parametrize(
    ("place", "problem"),
    [
        ("4-1", "“4-1” should look like 4-1-2"),
        ("4-1-2/lie,0,6oooo,mute", "“lie,0,6oooo,mute” should look like"),
        ("4-1-2/lie,0,60000,%E0", "should look like"),
        ("40-1-2", "4 to 10 replicas"),
        ("4-1-2/kil,0,60000", "a fault is lie, cut, kill, pause or recover"),
        ("4-1-2/lie,0,60000,equivocat", "no such lie: equivocat"),
    ],
)
def test_a_mistyped_link_names_the_mistake_and_shows_a_cluster(tab, link: str, place: str, problem: str) -> None:
    page, complaints = tab
    page.goto(f"{link}/break/{place}")
    expect(page.locator("#notice")).to_contain_text(problem)
    page.wait_for_selector(f'body[data-ready="#/break/{place}"]')
    assert page.evaluate("[lab.run.n, lab.run.deeds]") == [4, []]
    page.click("#dismiss")
    complaints[:] = [complaint for complaint in complaints if "status of 400" not in complaint]


def test_a_run_grows_while_one_steps_through_it(page: Page, link: str) -> None:
    open_at(page, link, "/break/4-2-1")
    end = page.evaluate("lab.run.end")
    page.locator("#time").fill("1000")
    page.click("#forward")
    page.wait_for_function("(end) => lab.run.end > end", arg=end)
    page.click("#forward")
    assert page.evaluate("lab.player.now") > end


@pytest.mark.parametrize("fault", ["kill,0,82855", "pause,0,63000,,233000", "lie,0,60000,equivocate"])
def test_each_step_forward_gets_on(page: Page, link: str, fault: str) -> None:
    open_at(page, link, f"/break/4-1-2/{fault}")
    stuck = """() => {
      const { player } = lab;
      player.whenNearEnd = () => {};
      player.show = () => {};
      for (let before = -1; player.place > before; player.forward()) before = player.place;
      return player.end - player.place;
    }"""
    assert page.evaluate(stuck) == 0


def test_what_users_wrote_stays_text(page: Page, link: str) -> None:
    open_at(page, link, "/watch")
    page.keyboard.press("ArrowRight")
    page.locator(".token").first.click()
    expect(page.locator("#card dl")).to_contain_text(IMAGE)
    assert page.locator("img").count() == 0


def test_who_has_no_key_is_told_what_to_do(page: Page, link: str) -> None:
    page = page.context.browser.new_page()
    page.goto(link.partition("#")[0])
    expect(page.locator("#notice")).to_contain_text("Open the link that `quorate lab` has printed")
    page.close()
