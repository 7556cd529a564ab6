"""The screen Live in a browser, on real processes."""

from __future__ import annotations

import re

import pytest

from support.page.browsing import browsing, expect, open_at

pytestmark = pytest.mark.processes


def do(page, replica, deed):
    page.get_by_role("button", name=f"Break replica {replica}").click()
    page.get_by_role("button", name=deed).click()


def send_until(page, words):
    """Send a request, and wait for a picture whose captions have these words. Returns them all.

    The page looks only at a sample of the sequence numbers, so a request that it leaves out is followed by another."""
    wait = """async (words) => {
      for (let tries = 0; tries < 80; tries++) {
        const told = lab.player.told.map(({ text }) => text).join(" ");
        if (told.includes(words)) return told;
        await new Promise((resolve) => setTimeout(resolve, 100));
      }
    }"""
    for _ in range(15):
        page.get_by_role("button", name="Send a request").click()
        if told := page.evaluate(wait, words):
            return told
    raise AssertionError(words)


def test_the_live_page_is_true_and_usable(running):
    link = re.search(r"(http\S+)/live", "".join(running.lines))[1]
    with browsing() as (page, complaints):
        open_at(page, link, "/live")
        expect(page.locator("#caption")).to_contain_text("There is no new request to show")
        expect(page.locator(".node .break")).to_have_count(4)
        first = re.search(r"result of A(\d+)", send_until(page, "Tentative execution needs 2f + 1"))[1]
        send_until(page, f"proposes “A{int(first) + 1}”")

        primary = int(page.locator(".node.primary").get_attribute("data-node"))
        do(page, primary, "It gives clients wrong answers.")
        fault = page.locator(f'.node[data-node="{primary}"] .fault')
        expect(fault).to_have_text("lies")
        expect(page.locator("#proofs")).to_contain_text(f"Replica {primary} lied, and left no proof so far")
        do(page, primary, "Stop lying")
        expect(fault).to_have_text("has lied")
        expect(page.locator("#meter")).to_contain_text(f"1 faulty (replica {primary} lied")
        do(page, primary, "It gives clients wrong answers.")
        do(page, primary, "Lose its connections")
        expect(fault).to_have_text("lies, is cut off")
        do(page, primary, "Work again")
        expect(fault).to_have_text("has lied")
        do(page, primary, "Die")
        expect(fault).to_have_text("is dead")

        do(page, (primary + 1) % 4, "Lose its connections")
        expect(page.locator("#notice")).to_contain_text("is faulty already")
        told = send_until(page, "sends NEW-VIEW")
        assert "has committed" not in told, "columns of several numbers would put effects before their causes"
        send_until(page, "Pre-prepare: replica")
        expect(page.locator("#notice")).to_contain_text("is faulty already")
        page.get_by_role("button", name="Dismiss").click()
        expect(page.locator("#notice")).to_be_hidden()

        page.reload()
        star = page.locator(".node.primary")
        expect(star).to_have_count(1)
        expect(fault).to_have_text("is dead")
        assert star.get_attribute("data-node") != str(primary), "a dead replica does not get the star back"
        assert [said for said in complaints if "400" not in said] == []
