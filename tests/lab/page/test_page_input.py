"""The lab page under a real mouse and real keys: what looks clickable explains itself, and nothing vanishes."""

from __future__ import annotations

import re

import pytest

from quorate.lab.page.experiment import Experiment, run_experiment
from quorate.lab.page.routes import recording, routes_of
from support.page.browsing import browsing, expect, open_at, serving, text_of

LABELS = """() => [...document.querySelectorAll("#figure .label")].flatMap((label) => {
  const box = label.getBoundingClientRect(), figure = document.querySelector("#figure").getBoundingClientRect();
  const x = box.x + box.width / 2, y = box.y + box.height / 2;
  const lanes = [...document.querySelectorAll(".lane")].map((lane) => Math.abs(lane.getBoundingClientRect().y - y));
  const seen = { x, y, kind: label.classList[1], text: label.textContent, lane: lanes.indexOf(Math.min(...lanes)) };
  const { bottom } = document.querySelector("main").getBoundingClientRect();
  return x > figure.left && x < figure.right && y < bottom ? [seen] : [];
})"""
WIDTHS = pytest.mark.parametrize("width", [760, 1400])


@pytest.fixture(scope="module")
def link():
    with serving(routes_of({"kind": "sim"}, {})) as link:
        yield link


@pytest.fixture(scope="module")
def tab():
    with browsing() as tab:
        yield tab


@pytest.fixture
def page(tab):
    page, complaints = tab
    page.goto("about:blank")
    page.set_viewport_size({"width": 1400, "height": 900})
    page.emulate_media(reduced_motion="reduce")
    yield page
    said, complaints[:] = complaints[:], []
    assert said == []


def facts_of(page):
    return dict(zip(*(page.locator(f"#card {part}").all_text_contents() for part in ("dt", "dd")), strict=True))


def expect_to_play(page, is_playing):
    expect(page.locator("#play")).to_have_attribute("aria-label", "Pause" if is_playing else "Play")


def check_card(page, label):
    assert page.locator("#card").is_visible(), label
    title, facts, text = page.locator("#card h2").text_content(), facts_of(page), label["text"]
    if label["kind"] == "token":
        number, _, request = text.rpartition(": ")
        assert title in (("PRE-PREPARE", "NEW-VIEW") if number else ("REQUEST",)), label
        if title == "NEW-VIEW":
            assert text in facts["keeps"]
        else:
            assert (facts.get("sequence number", ""), facts["about"]) == (number, request)
    elif label["kind"] == "ballot":
        assert title.endswith(f"at replica {label['lane'] - 1}" if label["lane"] else ("client A", "client B")), label
    else:
        assert title.lower() == text.lower()


@WIDTHS
def test_a_click_in_the_middle_of_any_label_opens_its_own_card(page, link, width):
    page.set_viewport_size({"width": width, "height": 900})
    open_at(page, link, "/break/4-1-2/lie,0,30000,equivocate")
    page.evaluate("() => { lab.player.whenNearEnd = () => {}; }")  # a longer run would be drawn anew between clicks
    kinds = set()
    for moment in ("lab.run.rounds[0].end", "lab.run.views.begun.get(1) + 1500"):
        page.evaluate(f"lab.goTo({moment})")
        for _ in range(3):  # the panel below the figure has grown, and the figure follows in the next frames
            page.evaluate("() => new Promise(requestAnimationFrame)")
        for label in page.evaluate(LABELS):
            page.mouse.click(label["x"], label["y"])
            check_card(page, label)
            page.keyboard.press("Escape")
            kinds.add(label["kind"])
    assert kinds >= {"token", "ballot", "phase", "begins"}


@pytest.mark.parametrize(
    ("part", "title"), [("#position .chip", "Proposal"), (".log:last-child .chip:last-child", "Replica 3")]
)
@WIDTHS
def test_the_labels_around_the_figure_open_cards_too(page, link, width, part, title):
    page.set_viewport_size({"width": width, "height": 900})
    open_at(page, link, "/watch")
    page.evaluate("lab.goTo(lab.run.rounds[0].end)")
    page.click(part)
    expect(page.locator("#card h2")).to_contain_text(title)


def test_tab_and_enter_explain_a_label(page, link):
    open_at(page, link, "/watch")
    page.keyboard.press("ArrowRight")
    for _ in range(30):
        page.keyboard.press("Tab")
        if page.locator(".token:focus").count():
            break
    request = page.locator(".token:focus").text_content()
    page.keyboard.press("Enter")
    assert facts_of(page)["about"] == request


@pytest.mark.parametrize("clicks", [["text=Watch"], ["text=Tour", "#next"], ["#back"], [".break >> nth=1", "text=Die"]])
def test_space_pauses_and_plays_after_any_click(page, link, clicks):
    page.emulate_media(reduced_motion="no-preference")
    open_at(page, link, "/break")
    page.evaluate("() => { lab.player.speed = 1e-6; }")  # it plays for as long as the test takes
    for part in clicks:
        page.evaluate("() => { window.before = lab.run; }")
        page.click(part)
        if part not in ("#back", ".break >> nth=1"):
            page.wait_for_function("() => lab.run && lab.run !== window.before")
    is_playing = clicks != ["#back"]
    expect_to_play(page, is_playing)
    place = page.url
    for expected in (not is_playing, is_playing):
        page.keyboard.press("Space")
        expect_to_play(page, expected)
    assert (page.url, page.locator("#choice").is_visible()) == (place, False)


@pytest.mark.parametrize("control", ["#speed", "#time", "#save", "#hint select"])
def test_the_keys_work_on_any_control(page, link, control):
    open_at(page, link, "/break")
    page.focus(control)
    page.keyboard.press("?")
    expect(page.locator("#card h2")).to_have_text("Keys")
    caption = text_of(page, "#caption")
    page.keyboard.press("ArrowRight")
    page.keyboard.press("ArrowRight")
    expect(page.locator("#caption")).not_to_have_text(caption)
    assert page.input_value("#speed") == "0.62"


def test_the_keys_leave_the_search_alone(page, link):
    open_at(page, link, "/break")
    page.get_by_role("button", name="Break replica 0").click()
    page.keyboard.type("a 1.?")
    assert (page.input_value("#search"), page.locator("#card").is_visible()) == ("a 1.?", False)


def test_each_step_back_changes_the_caption(page, link):
    open_at(page, link, "/watch")
    for _ in range(3):
        for key in ("ArrowRight", "ArrowRight", "ArrowLeft"):
            caption = text_of(page, "#caption")
            page.keyboard.press(key)
        assert text_of(page, "#caption") != caption


def test_next_surprise_says_when_there_is_none(page, link):
    open_at(page, link, "/watch")
    page.get_by_role("button", name="Next surprise").click()
    expect(page.locator("#card h2")).to_have_text("No surprise ahead")


def test_an_open_card_follows_the_run(page, link):
    page.emulate_media(reduced_motion="no-preference")
    open_at(page, link, "/watch")
    page.keyboard.press("2")
    page.locator("#time").fill("0")
    assert facts_of(page)["executed last"] == "nothing yet"
    page.select_option("#speed", "fast")
    page.keyboard.press("Space")
    expect(page.locator("#card dl")).to_contain_text(re.compile(r"\d: [AB]\d"))


def test_a_tab_leads_back_to_its_experiment(page, link):
    open_at(page, link, "/break")
    page.get_by_role("button", name="Break replica 1").click()
    page.get_by_role("button", name="Die").click()
    page.wait_for_url(re.compile("kill,1"))
    place = page.url.partition("#")[2]
    for name, ready in (("Tour", "/tour/1"), ("Break it", place)):
        page.get_by_role("link", name=name, exact=True).click()
        page.wait_for_selector(f'body[data-ready="#{ready}"]')
    assert page.evaluate("lab.run.deeds.map(({ what, who }) => [what, who])") == [["kill", 1]]


@pytest.mark.parametrize("width", [390, 760, 800, 1400])
def test_every_control_can_be_reached_beside_an_open_card(page, link, width):
    page.set_viewport_size({"width": width, "height": 800})
    open_at(page, link, "/break")
    page.keyboard.press("?")
    reached = """(controls) => controls.filter((control) => {
      const box = control.getBoundingClientRect();
      const hit = document.elementFromPoint(box.x + box.width / 2, box.y + box.height / 2);
      return box.right <= innerWidth && control.contains(hit);
    }).map(({ id, ariaLabel, textContent }) => id || ariaLabel || textContent)"""
    found = page.locator("footer :is(button, select, input)").evaluate_all(reached)
    assert found == ["back", "play", "forward", "time", "unusual", "speed", "share", "save"]
    found = page.locator("#hint :is(button, select)").evaluate_all(reached)
    assert found == ["Start anew", "How many replicas", "Surprise me"]


@pytest.mark.parametrize(("replicas", "liars"), [(4, 2), (5, 2), (7, 3), (10, 4)])
def test_too_many_liars_without_a_divergence_lead_to_one(page, link, replicas, liars):
    lies = "/".join(f"lie,{liar},30000,equivocate" for liar in range(liars))
    open_at(page, link, f"/break/{replicas}-1-2/{lies}")
    page.evaluate("lab.goTo(40000)")
    expect(page.locator("#findings")).to_contain_text(f"{liars} of {replicas} replicas lie, but the honest ones have")
    page.get_by_role("button", name="Show me a divergence").click()
    page.get_by_role("button", name="Show me the moment").click()
    expect(page.locator("#findings .judgement")).to_contain_text("Safety is broken")
    expect(page.locator("#findings")).not_to_contain_text("have not diverged")


@pytest.mark.parametrize("liars", [3, 4])
def test_liars_that_leave_nobody_to_diverge_are_told_so(page, link, liars):
    open_at(page, link, "/break/4-1-2/" + "/".join(f"lie,{liar},30000,collude" for liar in range(liars)))
    page.evaluate("lab.goTo(lab.run.end)")
    assert "a divergence takes two honest replicas" in text_of(page, ".no-split")


def test_a_plotting_backup_is_not_called_the_primary(page, link):
    open_at(page, link, "/break/4-1-2/lie,2,30000,collude")
    page.keyboard.press(".")
    for part in ("#caption", "#findings"):
        expect(page.locator(part)).to_contain_text("lets a plotting primary vote in its name")


def test_a_tooltip_counts_the_dots_beside_it(page, link):
    open_at(page, link, "/break/4-1-2/lie,0,30000,omit-f-backups")
    page.evaluate("lab.goTo(lab.run.rounds.find(({ times }) => times.propose > 30000).end)")
    rows = page.locator(".ballot").evaluate_all(
        """(rows) => rows.map((row) => [row.firstChild.textContent, row.querySelectorAll("[data-from]").length])"""
    )
    assert any("the proposal" in tooltip for tooltip, _ in rows)
    assert [int(re.search(r"(\d+) matching", tooltip)[1]) for tooltip, _ in rows] == [dots for _, dots in rows]


def test_a_file_that_is_cut_in_a_line_plays_its_whole_lines_and_says_so(page, tmp_path):
    lines = []
    run_experiment(Experiment(end=60_000), lines.append)
    whole, file = len(lines) // 2, tmp_path / "run.jsonl"
    file.write_bytes(b"".join(lines[:whole]) + lines[whole][:20])
    with serving(routes_of({"kind": "file", "name": file.name}, {"/recording": recording(file)})) as link:
        page.goto(f"{link}/watch")
        page.wait_for_selector('body[data-ready="#/watch"]')
    expect(page.locator("#notice")).to_contain_text(f"cut short or damaged after line {whole}")
    page.keyboard.press("ArrowRight")
    expect(page.locator(".token").first).to_be_visible()
    assert page.evaluate("lab.lines.length") == whole
