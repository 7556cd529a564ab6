"""Checks for inherited migrations. Only the first in method resolution order runs, unless it calls `super()`."""

from __future__ import annotations

import inspect
from collections.abc import Collection, Iterable, Iterator
from typing import NamedTuple

from quorate.objects.declaration.fingerprints import LABEL, fingerprint, name_of_migration


class Link(NamedTuple):
    """A migration that a class or one of its bases defines."""

    owner: type
    name: str
    """The migration's explicit name or fingerprint."""
    calls_super: bool
    has_label: bool

    @property
    def place(self) -> tuple[str, str, str]:
        """An identifier of this migration in this class, stable across versions."""
        return self.owner.__module__, self.owner.__qualname__, self.name


def chains_of(cls: type, targets: Iterable[str]) -> dict[str, list[Link]]:
    """Return the migrations of *cls* and its bases in method resolution order, by migrated field ("" for the
    object).
    """
    chains: dict[str, list[Link]] = {}
    for target in targets:
        attribute = name_of_migration(target)
        for base in (base for base in cls.__mro__ if attribute in vars(base)):
            if inspect.isfunction(inner := inspect.unwrap(function := getattr(base, attribute))):
                link = Link(base, fingerprint(function), "super" in inner.__code__.co_names, hasattr(function, LABEL))
                chains.setdefault(target, []).append(link)
    return chains


def objections_to(
    cls: type, target: str, chain: list[Link], *, run: Collection[str], old: Collection[Link]
) -> Iterator[str]:
    """Yield an error message for each way in which inheritance would repeat or skip a migration.

    *chain* has the migrations of *cls* and its bases. *run* names those that the class has already run. *old* has those
    that earlier versions contained, which may already have affected objects.
    """
    (first, *hidden), own, method = chain, cls.__name__, name_of_migration(target)
    is_new = first.name not in run
    if is_new and first.owner is not cls and first in old:
        remedy = f"let {own} keep or get its own `{method}`, which does nothing or calls that one"
        yield f"{own} would begin to inherit the earlier migration {first.owner.__name__}.{method}: {remedy}"
    if is_new and first.calls_super and not first.has_label and hidden and hidden[0].name in run:
        remedy = 'take out `super()`, or if you mean that, name it with `@quorate.migration("...")`'
        yield f"{own}.{method} would run the earlier migration {hidden[0].owner.__name__}.{method} again: {remedy}"
    for link in (link for link in hidden if link not in old):
        is_beside = not issubclass(first.owner, link.owner) and not first.calls_super
        if is_beside or not is_new:
            remedy = f"give {own} a new `{method}`, which calls all that should run"
            yield f"{first.owner.__name__}.{method} hides the new migration {link.owner.__name__}.{method}: {remedy}"
