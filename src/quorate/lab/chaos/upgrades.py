"""New versions of a user's replicated classes. They are written to a copy, so the user's files stay as they are."""

from __future__ import annotations

import ast
import re
from codecs import BOM_UTF8
from pathlib import Path
from typing import Final

from quorate.host.service_import import search_current_folder
from quorate.lab.chaos import endless_calls
from quorate.objects.code.sources import files_of, path_below_root, root_of
from quorate.services.loading import source_of

_MARKER: Final = re.compile(rb"^([ \t]+)(?=# chaos: add fields)", re.MULTILINE)


def upgradable_module(service: str) -> Path | None:
    """Return the service's source file if it is a module of replicated classes in the current folder, else None."""
    search_current_folder()
    module = source_of(service)
    return module if module and module.suffix == ".py" and root_of(module) == Path.cwd() else None


def with_endless_calls(source: bytes) -> bytes:
    """Add the class of `endless_calls` after the module's docstring and leading imports. It cannot go at the end: a
    replica loads a script only up to the point where it connects."""
    module, end = ast.parse(source), 0
    statements = module.body[ast.get_docstring(module) is not None :]
    for node in module.body:
        if node in statements and not isinstance(node, ast.Import | ast.ImportFrom):
            break
        end = node.end_lineno or end
    lines = source.removeprefix(BOM_UTF8).splitlines(keepends=True)
    return b"".join([*lines[:end], endless_calls.SOURCE, *lines[end:]])


def version_source(source: bytes, version: int) -> bytes:
    """Return *source* with *version* extra fields at each `# chaos: add fields` comment, and the same methods."""
    fields = b"".join(b"added_%d: int = %d; " % (number, number) for number in range(1, version + 1))
    return _MARKER.sub(rb"\1" + fields, source) + b"\n# version %d\n" % version


class WorkingCopy:
    """The folder in which replicas and commands run: copies of a module's sources, and links to its data files."""

    def __init__(self, module: Path, folder: Path) -> None:
        self.folder: Final = folder
        self._module = folder / path_below_root(module)
        self._source = with_endless_calls(module.read_bytes())
        files = files_of(module)
        for name, source in files.items():
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            (folder / name).write_bytes(source)
        self._module.write_bytes(self._source)
        for parent in {parent for name in files for parent in Path(name).parents}:
            for entry in (root_of(module) / parent).iterdir():
                link = folder / parent / entry.name
                if not (link.exists() or entry.name.endswith((".versions", "__pycache__"))):
                    link.symlink_to(entry)

    def write_version(self, version: int) -> None:
        """Replace the module atomically, since a replica may be starting."""
        unfinished = self.folder.with_suffix(".new")
        unfinished.write_bytes(version_source(self._source, version))
        unfinished.replace(self._module)
