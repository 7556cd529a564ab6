"""The releases of the libraries that this process's class versions import, and of those that these require.

The list comes from `import` statements, not from `sys.modules`, so that it does not depend on which calls have run. It
is no part of the replicated state: it only explains a difference.
"""

from __future__ import annotations

import re
import sys
from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Final

from quorate.text.wording import printable

_LIBRARIES_MAX: Final = 256
_REQUIRED: Final = re.compile(r"[\w.-]+(?!.*\bextra\b)")

in_use: Final[dict[str, str]] = {}
"""The release of each distribution, by name, from when it was first imported. A later one on disk does not run."""
_looked_up: Final = {"quorate", *sys.stdlib_module_names}


def note_imports(packages: Iterable[str]) -> None:
    """Add the distributions that provide these top-level *packages* to `in_use`."""
    if not (new := set(packages) - _looked_up):
        return
    _looked_up.update(new)
    with suppress(Exception):  # broken metadata on one machine must not fail a version
        from importlib import metadata  # slow to import, and needed only with libraries

        providers = metadata.packages_distributions()
        names = sorted(name for package in new for name in providers.get(package, ()) if name)
        for name in (re.sub(r"[-_.]+", "-", name).lower() for name in names):  # it grows by their requirements
            if name not in (*in_use, "quorate") and len(in_use) < _LIBRARIES_MAX and (release := _installed(name)):
                in_use[name] = release
                names += (found[0] for found in map(_REQUIRED.match, metadata.requires(name) or ()) if found)


def _installed(name: str) -> str | None:
    from importlib import metadata

    try:
        return metadata.version(name)
    except (ImportError, KeyError, OSError, ValueError):
        return None


def other_releases(recorded: Mapping[str, str]) -> str:
    """Name the *recorded* releases that this machine does not have. The text is empty if it has all."""
    here = {name: _installed(name) or "none" for name in sorted(recorded)[:_LIBRARIES_MAX]}
    others = (f"{name} {recorded[name]} (here: {here[name]})" for name in here if here[name] != recorded[name])
    return printable(", ".join(others))
