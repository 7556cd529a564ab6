"""Exports the lab page's guided tour as static files, including every server response that it needs.

Browsers load neither modules nor data from `file:` URLs, so both are inlined: the modules in an import map, and the
responses as JSON.
"""

from __future__ import annotations

import json
import re
from base64 import b64encode
from collections.abc import Iterator
from itertools import combinations
from pathlib import Path
from typing import Final

from quorate.errors import ConfigurationError
from quorate.host.writing import replace_file
from quorate.lab.page.routes import routes_of
from quorate.lab.page.server import static_files
from quorate.lab.page.tour import SCENES

GENERALS: Final = ((3, 1), (4, 1), (7, 2))
"""The (n, m) pairs that `static/generals.js` offers."""
RECORDED: Final = '<script type="application/json" id="recorded">'
_SCRIPT: Final = re.compile(r'<script type="module" src="([\w-]+\.js)"></script>')


def export_tour(folder: Path) -> Path:
    """Write the tour into a folder that is new, empty or holds an earlier export. Returns the file to open."""
    files = {path.removeprefix("/"): content for path, content in static_files()}
    rules = {"/protocol.md": files["protocol.md"].decode()} if "protocol.md" in files else {}
    written = {name: content for name, content in files.items() if name.endswith((".css", ".svg"))}
    written["index.html"] = _page(files, "index.html", dict(_answers()))
    written["protocol.html"] = _page(files, "protocol.html", rules)
    index = folder / "index.html"
    try:
        folder.mkdir(parents=True, exist_ok=True)
        if any(folder.iterdir()) and not (index.is_file() and RECORDED.encode() in index.read_bytes()):
            raise ConfigurationError(f"--export {folder}: it holds other files; name a new or empty folder")
        for name, content in written.items():
            replace_file(folder / name, content, None)
    except OSError as error:
        raise ConfigurationError(f"--export {folder}: {error.strerror}") from error
    return index


def _answers() -> Iterator[tuple[str, str]]:
    """Yield every API request of the tour, keyed as in `static/api.js`, with its response."""
    questions: list[tuple[str, object]] = [("/about", None), *(("/tour", name) for name in SCENES)]
    for n, m in GENERALS:
        sides = (traitors for count in range(n + 1) for traitors in combinations(range(n), count))
        questions += [("/generals", {"n": n, "m": m, "traitors": traitors}) for traitors in sides]
    routes = routes_of({"kind": "static"}, {})
    for path, question in questions:
        body = json.dumps(question, separators=(",", ":"))
        yield f"{path} {body}", b"".join(routes[path](body.encode()).parts).decode()


def _page(files: dict[str, bytes], name: str, answers: dict[str, str]) -> bytes:
    """Return a page with its JavaScript modules and these responses inlined."""
    imports = {
        f"lab/{module}": "data:text/javascript;base64," + b64encode(code.replace(b'from "./', b'from "lab/')).decode()
        for module, code in files.items()
        if module.endswith(".js")
    }
    recorded = json.dumps(answers).replace("<", "\\u003c")  # so that no text can end the element
    inside = f'{RECORDED}{recorded}</script>\n<script type="importmap">{json.dumps({"imports": imports})}</script>\n'
    page = _SCRIPT.sub(
        lambda tag: f'{inside}<script type="module">import "lab/{tag[1]}";</script>', files[name].decode()
    )
    return page.encode()
