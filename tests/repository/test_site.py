"""The manual's site: links out of docs work there too, and a broken link or anchor fails the build.

`make test` builds the real site. These tests build a small one."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

TOOL = Path(__file__).parents[2] / "tools" / "build_site.py"
FILES = {
    "README.md": "# First\n\n[examples](examples/), [licence](LICENSE)\n\n## The `--json` flag\n",
    "LICENSE": "anybody may\n",
    "examples/bank.py": 'deposit = "```"\n',
    "docs/new/page.md": "# Page\n\n[flag](../../README.md#the---json-flag), [bank](../../examples/bank.py)\n",
}


def build(root: Path, more: str = "") -> subprocess.CompletedProcess[str]:
    for name, text in FILES.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text + more * name.endswith("page.md"))
    return subprocess.run([sys.executable, TOOL, root], capture_output=True, text=True, check=False)


def test_a_new_folder_is_in_the_navigation_and_its_links_lead_to_pages(tmp_path: Path) -> None:
    built = build(tmp_path)
    assert built.returncode == 0, built.stderr
    site = tmp_path / "build" / "site"
    first, page = (site / "index.html").read_text(), (site / "docs/new/page.html").read_text()
    assert [name for name in ("docs/new/page", "examples", "LICENSE") if f'href="{name}.html"' not in first] == []
    assert 'href="../../README.html#the-json-flag"' in page
    assert 'href="../../examples/bank.py.html"' in page
    assert "deposit" in (site / "searchindex.js").read_text()
    assert 'src="http' not in page


@pytest.mark.parametrize(
    "targets", [("gone.md", "../../examples/gone.py", "../../../outside.md"), ("#gone", "../../README.md#lost")]
)
def test_each_broken_link_or_anchor_is_named(tmp_path: Path, targets: tuple[str, ...]) -> None:
    built = build(tmp_path, "".join(f"\n[broken]({target})\n" for target in targets))
    complaints = [line for line in built.stderr.splitlines() if line.startswith("docs/new/page.md:")]
    assert (built.returncode, len(complaints)) == (1, len(targets)), built.stderr
