"""Gives the native `Table` the documentation of the Python one, for `help()` and `inspect.signature`.

The docstrings of native methods are read-only, and wrappers would slow every call. So the class docstring lists them.
"""

import inspect
from textwrap import indent

from quorate.state.table import Table


class _ConstructorSignature:
    """The `__signature__` of one class. Subclasses do not inherit it, as they may have their own constructor."""

    def __init__(self, cls: type) -> None:
        self._cls = cls

    def __get__(self, instance: object, owner: type) -> inspect.Signature | None:
        return inspect.signature(Table) if owner is self._cls else None


def document(native_table: type) -> None:
    """Set the docstring and the constructor's signature of the native class."""
    members = [
        f"{name}{inspect.signature(member) if callable(member) else ''}\n{indent(inspect.getdoc(member) or '', '    ')}"
        for name, member in vars(Table).items()
        if not name.startswith("_")
    ]
    native_table.__doc__ = "\n\n".join([inspect.getdoc(Table) or "", *members])
    native_table.__signature__ = _ConstructorSignature(native_table)  # type: ignore[attr-defined]
