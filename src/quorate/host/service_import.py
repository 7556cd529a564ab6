"""Importing the module of a user's service, which may be a program too.

Example: `bank.py` declares the class `Account`, and below it connects to the cluster and uses it. A replica needs the
class only, and must not connect to its own cluster while it starts. So the import ends where the program would connect.
"""

from __future__ import annotations

import importlib.util
import os
import sys
from importlib.machinery import ModuleSpec
from types import ModuleType

_is_importing = False


class _ProgramBegins(BaseException):
    """Stops the import of a service module where it connects to a cluster. It is not an `Exception`, so that the module
    does not catch it."""


def connecting() -> None:
    """Hook called before a client connects. If a service module is being imported, end that import."""
    if _is_importing:
        raise _ProgramBegins


def search_current_folder() -> None:
    """Add the current folder to `sys.path`."""
    if os.getcwd() not in sys.path:
        sys.path.insert(0, os.getcwd())


def import_service(name: str) -> ModuleType:
    """Import a module, which may be in the current folder, up to where it connects to a cluster."""
    search_current_folder()
    if name in sys.modules:
        return sys.modules[name]
    spec = importlib.util.find_spec(name)
    if name in sys.modules:  # its package has imported it
        return sys.modules[name]
    module = _run(name, spec)
    package, _, last = name.rpartition(".")
    if package:
        setattr(sys.modules[package], last, module)
    return module


def _run(name: str, spec: ModuleSpec | None) -> ModuleType:
    """Create a module and execute it, up to its first connection to a cluster."""
    global _is_importing  # noqa: PLW0603 - `connecting` is called from the module's own code
    if spec is None or spec.loader is None:
        raise ModuleNotFoundError(f"No module named {name!r}", name=name)
    module = sys.modules[name] = importlib.util.module_from_spec(spec)
    _is_importing = True
    try:
        spec.loader.exec_module(module)
    except _ProgramBegins:
        pass
    except BaseException:
        del sys.modules[name]
        raise
    finally:
        _is_importing = False
    return module
