"""The README repeats the result file, which has every part."""

import re

from benchmarks.catalogue import PARTS
from benchmarks.command import PUBLISHED, README

from benchmarks import page


def test_the_headline_is_that_of_the_result_file():
    readme = README.read_text()
    stale = readme.replace("<!-- headline -->\n", "<!-- headline -->\nstale")
    assert stale != readme
    assert page.with_headline(stale, PUBLISHED.read_text()) == readme


def test_the_result_file_has_every_part():
    assert re.findall(r"^## (.*)", PUBLISHED.read_text(), re.MULTILINE) == [part.heading for part in PARTS.values()]
