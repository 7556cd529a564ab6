"""Write docs/reference/log-events.md: `python tools/log_events.py`.

The codes and their levels are read from the source, and their texts from log_events.toml. A test compares all three.
"""

from __future__ import annotations

import ast
import re
import tomllib
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from quorate.runtime.telemetry import TRACED_AS_WARNING

ROOT: Final = Path(__file__).resolve().parents[1]
PAGE: Final = ROOT / "docs" / "reference" / "log-events.md"
LEVELS: Final = ("debug", "info", "warning", "error", "critical")
_CODE: Final = re.compile("[a-z]+(-[a-z]+)*")
_LOGGER: Final = re.compile(r"(.*\.)?(_?log|_?logger|logging|getLogger\(.*\))")
_WITHOUT_CODES: Final = {
    "files/fsspec_files.py",  # a sentence, for the log of somebody else's program
    "runtime/health/monitor.py",  # these two pass on the codes of their callers
    "runtime/telemetry.py",
}

_HEAD: Final = """# Log events

Replicas, gateways and mounts log one line for each event, on standard error:

```text
2026-03-02T09:14:07.120+00:00 warning views-keep-changing replica=2 view=9 status=normal in_the_last_minute=6
```

The third word is the event's **code**. With `quorate replica --log-format json` it is the field `event`. A code keeps
its name and meaning in later releases, so match on it. The other fields and their wording may change.

`--log-level` hides the events of lower levels. A *condition* is logged when it begins, and every ten
minutes while it lasts. Its end is a warning with `-ended` after its code, as `disk-hangs-ended`, and needs no action.
The steps of the protocol need `--log-level debug`, though their lines say `info`.
An event that lists no action needs none.
"""


def events_in(source: str) -> Iterator[tuple[str | None, str]]:
    """The code and the level of each call that logs. None: it has no fixed code."""
    for call in ast.walk(ast.parse(source)):
        if isinstance(call, ast.Call) and call.args and (found := _logged_by(call)):
            code = found[0].value if isinstance(found[0], ast.Constant) else None
            yield code if isinstance(code, str) and _CODE.fullmatch(code) else None, found[1]


def _logged_by(call: ast.Call) -> tuple[ast.expr, str] | None:
    owner, _, method = ast.unparse(call.func).rpartition(".")
    first, *others = call.args
    if _LOGGER.fullmatch(owner) and method in (*LEVELS, "exception"):
        return first, "error" if method == "exception" else method
    if others and (level := _level_of(first)):
        return others[0], level
    if others and (level := _level_of(others[0])) and method == "Condition":
        return first, f"{level}; a condition"
    if others and ((_LOGGER.fullmatch(owner) and method == "log") or (owner.endswith("telemetry") and method == "say")):
        return others[0], "warning"  # its level is computed
    if owner.endswith("telemetry") and method == "link_changed":
        return first, "info"
    if owner.endswith("core") and method == "note":
        return first, "warning" if getattr(first, "value", None) in TRACED_AS_WARNING else "info"
    if method == "trace" and (owner.endswith("core") or isinstance(first, ast.Constant)):
        return first, "debug"
    return None


def _level_of(node: ast.expr) -> str | None:
    match node:
        case ast.Attribute(ast.Name("logging"), name) if name.lower() in LEVELS:
            return name.lower()
    return None


def logged() -> dict[str, set[str]]:
    """By code the levels at which the source logs it."""
    package, levels = ROOT / "src" / "quorate", defaultdict(set)
    for path in package.rglob("*.py"):
        source = path.read_text(encoding="utf-8")
        if not re.search(r"logging|log\.|telemetry|\.note\(|\.trace\(", source):  # parsing all takes seconds
            continue
        for code, level in events_in(source):
            if code is not None:
                levels[code].add(level)
            elif path.relative_to(package).as_posix() not in _WITHOUT_CODES:
                raise ValueError(f"{path} logs without a code: use a few fixed words with hyphens, and fields")
    return dict(levels)


def page() -> str:
    """The page. Raises ValueError if the texts are not those of the source's events."""
    levels = logged()
    groups = tomllib.loads((ROOT / "tools" / "log_events.toml").read_text(encoding="utf-8"))
    described = {code for events in groups.values() for code in events}
    if gone := described - levels.keys():
        raise ValueError(f"{sorted(gone)} are not logged any more: codes are public, so do not rename them")
    if new := levels.keys() - described:
        raise ValueError(f"describe {sorted(new)} in tools/log_events.toml, and run tools/log_events.py")
    lines = [_HEAD]
    for title, events in groups.items():
        lines.append(f"## {title}\n")
        for code, (meaning, *remedy) in events.items():
            actions = "".join(f" Action: {text}" for text in remedy)
            lines.append(f"- `{code}` ({' or '.join(sorted(levels[code]))}): {meaning}{actions}")
        lines.append("")
    return "\n".join(lines)


if __name__ == "__main__":
    PAGE.write_text(page(), encoding="utf-8")
    print(f"wrote {PAGE}")
