"""The lab page in Debian's Chromium, for tests."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from threading import Thread

from playwright.sync_api import Page, expect, sync_playwright

from quorate.lab.page.server import PageServer, Route
from support.needs import need_program

FLAGS = ["--disable-gpu", "--disable-background-networking", "--disable-component-update", "--disable-sync"]
WIDE, NARROW = {"width": 1280, "height": 720}, {"width": 390, "height": 844}
expect.set_options(timeout=60_000)  # a busy machine is slow, not wrong


@contextmanager
def serving(routes: dict[str, Route]) -> Iterator[str]:
    """Serves the page. Gives its link."""
    server = PageServer(0, routes)
    Thread(target=server.serve_forever, daemon=True).start()
    try:
        yield server.link
    finally:
        server.shutdown()
        server.server_close()


@contextmanager
def browsing() -> Iterator[tuple[Page, list[str]]]:
    """A tab, and what its console says. Nothing moves in it, so that no test waits."""
    chromium = shutil.which("chromium-browser") or need_program("chromium", "chromium")
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=chromium, args=FLAGS)
        page = browser.new_context(reduced_motion="reduce", viewport=WIDE).new_page()
        page.set_default_timeout(120_000)
        complaints: list[str] = []
        page.on("console", lambda message: complaints.append(message.text))
        page.on("pageerror", lambda error: complaints.append(str(error)))
        try:
            yield page, complaints
        finally:
            browser.close()


def open_at(page: Page, link: str, place: str) -> None:
    page.goto(link + place)
    page.wait_for_selector(f'body[data-ready="#{place}"]')
    expect(page.locator("#notice")).to_be_hidden(timeout=1)


def text_of(page: Page, selector: str) -> str:
    return " ".join(page.locator(selector).inner_text().split())
