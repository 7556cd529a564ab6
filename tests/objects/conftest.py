"""Fixtures for replicated classes."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from quorate.objects.engine.class_registry import ClassRegistry
from support.objects.migrations import Bank
from support.objects.replica import Replica


@pytest.fixture(autouse=True)
def only_needed_versions_are_used(monkeypatch):
    """A newcomer is let in with the versions that the catalogue calls needed. So no test may come to use another."""
    switch, unforeseen = ClassRegistry._switch, set()

    def checked(registry, version):
        catalogue = registry.catalogue
        needed = {"", catalogue.version}.union(*(one.needed_versions() for one in catalogue.classes.values()))
        unforeseen.update({version} - needed)
        return switch(registry, version)

    monkeypatch.setattr(ClassRegistry, "_switch", checked)
    yield
    assert not unforeseen


@pytest.fixture
def replica_of() -> Callable[..., Replica]:
    return Replica


@pytest.fixture
def bank_of(tmp_path, monkeypatch, request):
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    return lambda *source: Bank(tmp_path / f"bank_{abs(hash(request.node.name))}.py", *source)
