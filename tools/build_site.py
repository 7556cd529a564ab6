"""Builds the manual as a static site with a search, and fails on a broken link or anchor.

    make site        # then open build/site/index.html

The pages are written for the repository, and none is changed for the site. This copies them into a folder of the same
layout, with all that they link to, and runs Sphinx there. A linked source file or folder becomes a page of the same
name, so the link to it works in both places. README.md is the first page, and the navigation follows the folders.
"""

from __future__ import annotations

import os
import re
import shutil
from collections import defaultdict, deque
from collections.abc import Iterator
from io import StringIO
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final
from urllib.parse import unquote, urlsplit

import click
from markdown_it import MarkdownIt
from sphinx.application import Sphinx

ROOT: Final = Path(__file__).parents[1]
FIRST_PAGE: Final = Path("README.md")
SETTINGS: Final = {
    "project": "Quorate",
    "root_doc": FIRST_PAGE.stem,
    "extensions": ["myst_parser"],
    "smartquotes": False,  # it would turn --json into a dash
    "highlight_language": "text",
    "html_theme": "furo",
    "html_title": "Quorate",
    "html_copy_source": False,
    "html_use_index": False,
    "html_show_copyright": False,
    "myst_heading_anchors": 6,  # the anchors that GitHub and GitLab make
    "suppress_warnings": ["misc.highlighting_failure", "myst.header"],  # a page is readable with these
}
RANKING: Final = 'Scorer.score = ([, , , , score, , kind]) => score + (kind === "title" ? Scorer.title : 0);\n'
"""Ranks a heading that matches the whole query first. Sphinx ties it with any page that has one word in a heading."""
SECTIONS: Final = {
    "docs": "Getting started",
    "examples": "Getting started",
    "docs/guide": "Guides",
    "docs/operations": "Operations",
    "docs/concepts": "Concepts",
    "docs/reference": "Reference",
    "docs/internals": "Internals",
    ".": "The project",
}
"""The order and the titles of the navigation. Any other folder in docs follows under its own name."""
LANGUAGES: Final = {".py": "python", ".pyi": "python", ".rs": "rust", ".toml": "toml", ".sh": "bash", ".json": "json"}
IMAGES: Final = {".svg", ".png", ".jpg", ".gif"}
UNLISTED: Final = "---\norphan: true\n---\n"
"""Tells Sphinx that a page is not in the navigation."""


def links_of(page: Path, text: str) -> Iterator[Path]:
    """The paths in the repository that a page links to, or shows as images."""
    for block in MarkdownIt("commonmark").enable("table").parse(text):
        for token in block.children or ():
            address = urlsplit(str(token.attrs.get("href") or token.attrs.get("src") or ""))
            if address.path and not address.scheme and not address.netloc:
                yield Path(os.path.normpath(page.parent / unquote(address.path)))


def page_of_folder(root: Path, path: Path) -> str:
    """A list of what is in a folder. Only its own files are linked, which bounds what one link adds to the site."""
    entries = sorted(entry for entry in (root / path).iterdir() if not entry.name.startswith((".", "__pycache__")))
    lines = [f"- `{one.name}/`" if one.is_dir() else f"- [`{one.name}`](<{path.name}/{one.name}>)" for one in entries]
    return "\n".join([f"# `{path}/`", "", *lines, ""])


def page_of_file(path: Path, text: str) -> str:
    """A source file, highlighted."""
    fence = "`" * max([3, *(len(run) + 1 for run in re.findall("`+", text))])
    return f"# `{path}`\n\n{fence}{LANGUAGES.get(path.suffix, 'text')}\n{text}\n{fence}\n"


def content_of(root: Path, path: Path) -> tuple[Path, str | bytes]:
    """What stands for a path on the site, and where: the text of a page, or the bytes of any other file."""
    if (root / path).is_dir():
        return Path(f"{path}.md"), page_of_folder(root, path)
    data = (root / path).read_bytes()
    if path.suffix in IMAGES or b"\0" in data:
        return path, data
    text = data.decode(errors="replace")
    return (path, text) if path.suffix == ".md" else (Path(f"{path}.md"), page_of_file(path, text))


def gather(root: Path) -> tuple[dict[Path, str | bytes], list[str]]:
    """The site's sources, in the order in which they are linked from the first page, and the links that are broken."""
    everyone = sorted(page.relative_to(root) for pattern in ("*.md", "docs/**/*.md") for page in root.glob(pattern))
    waiting, seen = deque([FIRST_PAGE]), {FIRST_PAGE}
    sources, broken = {}, []
    while waiting:
        path = waiting.popleft()
        place, content = content_of(root, path)
        sources[place] = content
        linked = list(links_of(place, content)) if isinstance(content, str) else []
        if path == FIRST_PAGE:  # by their last mention, which is in its table of the manual
            linked = [*reversed(dict.fromkeys(reversed(linked))), *everyone]
        for target in linked:
            if target.is_absolute() or ".." in target.parts or not (root / target).exists():
                broken.append(f"{path}: there is no {target} in the repository")
            elif target not in seen:
                seen.add(target)
                waiting.append(target)
    return sources, broken


def navigation_of(pages: list[Path]) -> dict[str, list[Path]]:
    """The pages of the navigation, by section."""
    sections: dict[str, list[Path]] = defaultdict(list, {title: [] for title in SECTIONS.values()})
    for page in pages:
        if page != FIRST_PAGE and (str(page.parent) in SECTIONS or page.parts[0] == "docs"):
            sections[SECTIONS.get(str(page.parent), page.parent.name.capitalize())].append(page)
    return {title: listed for title, listed in sections.items() if listed}


def write_sources(root: Path, sources: dict[Path, str | bytes], folder: Path) -> None:
    """Write what Sphinx reads."""
    navigation = navigation_of([page for page in sources if page.suffix == ".md" and (root / page).is_file()])
    listed = {page for pages in navigation.values() for page in pages}
    for place, content in sources.items():
        if place == FIRST_PAGE:
            for title, pages in navigation.items():
                content += "\n".join(
                    ["\n\n```{toctree}", ":hidden:", f":caption: {title}", "", *map(str, pages), "```"]
                )
        elif isinstance(content, str) and place not in listed:
            content = UNLISTED + content
        (folder / place).parent.mkdir(parents=True, exist_ok=True)
        (folder / place).write_bytes(content.encode() if isinstance(content, str) else content)


@click.command()
@click.argument("root", default=ROOT, type=click.Path(exists=True, file_okay=False, path_type=Path))
def main(root: Path) -> None:
    """Build the site of the repository ROOT in its folder build/site."""
    sources, broken = gather(root)
    if broken:
        raise click.ClickException("\n".join(["links are broken:", *broken]))
    site = root / "build" / "site"
    shutil.rmtree(site, ignore_errors=True)
    with TemporaryDirectory() as temporary:
        folder = Path(temporary, "pages")
        write_sources(root, sources, folder)
        complaints = StringIO()
        trees = Path(temporary, "trees")
        Sphinx(folder, None, site, trees, "html", confoverrides=dict(SETTINGS), status=None, warning=complaints).build()
    if complaints.getvalue():
        raise click.ClickException("the manual has faults:\n" + complaints.getvalue().replace(f"{folder}/", ""))
    with (site / "_static" / "searchtools.js").open("a") as script:
        script.write(RANKING)
    shutil.copy(site / FIRST_PAGE.with_suffix(".html"), site / "index.html")
    click.echo(f"the manual is in {site / 'index.html'}")


if __name__ == "__main__":
    main()
