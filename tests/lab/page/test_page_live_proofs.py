"""The screen Live shows real evidence, in a browser."""

import re

import pytest

from quorate.lab.page.lies import FOLLOWS
from support.page.browsing import browsing, expect, open_at

pytestmark = pytest.mark.processes


def test_the_live_page_shows_the_evidence_that_replicas_keep(running):
    link = re.search(r"(http\S+)/live", "".join(running.lines))[1]
    with browsing() as (page, complaints):
        open_at(page, link, "/live")
        expect(page.locator(".node .break")).to_have_count(4)
        expect(page.locator("#proofs")).to_be_hidden()
        page.get_by_role("button", name="Break replica 3").click()
        page.get_by_role("button", name=FOLLOWS["heavy-flood"].does).click()
        expect(page.locator("#proofs")).to_contain_text(re.compile(r"The key of replica 3 \(\w+…\) signed a wrong"))
        expect(page.locator("#proofs")).not_to_contain_text("no proof")
        page.get_by_role("link", name="Tour").click()
        expect(page.locator("#proofs")).to_be_hidden()
        assert complaints == []
