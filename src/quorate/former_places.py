"""Modules that have moved, under the names that they had in earlier releases.

Programs that import the old names get the same modules:

    from quorate.sim.world import World    # is quorate.lab.sim.world
"""

from __future__ import annotations

import sys
from collections.abc import Sequence
from importlib import import_module
from importlib.abc import Loader, MetaPathFinder
from importlib.machinery import ModuleSpec
from types import ModuleType
from typing import Final

_ATTACK: Final = (
    *("catalogue", "control", "course", "dialects", "liar", "measure", "members", "namespaces", "paths", "replica"),
    *("turncoat", "verdict", "workload"),
)
PLACES: Final = {
    "quorate.services.redis": "quorate.redis.engine",
    "quorate.gateways.resp": "quorate.redis.gateway",
    "quorate.gateways.large": "quorate.redis.gateway.large",
    "quorate.rdb": "quorate.redis.rdb",
    "quorate.moving": "quorate.redis.migration",
    "quorate.cli.operations": "quorate.redis.tools",
    "quorate.cli.resp_text": "quorate.redis.text",
    "quorate.lab.chaos.deliveries": "quorate.redis.lab.deliveries",
    "quorate.lab.chaos.redis_clients": "quorate.redis.lab.doors",
    "quorate.lab.chaos.waiting_callers": "quorate.redis.lab.waiting_callers",
    "quorate.cli.health": "quorate.monitor.health",
    "quorate.cli.diagnosis": "quorate.monitor.diagnosis",
    "quorate.cli.addresses": "quorate.local.addresses",
    "quorate.cli.machines": "quorate.lab.chaos.processes",
    "quorate.cli.parent": "quorate.local.parent",
    "quorate.cli.processes": "quorate.local.processes",
    "quorate.cli.stopping": "quorate.local.stopping",
    "quorate.client.known": "quorate.client.openings",
    "quorate.client.sizes": "quorate.client.request_sizes",
    "quorate.client.worth": "quorate.client.read_pauses",
    "quorate.core.answers": "quorate.core.allowance",
    "quorate.core.invariants": "quorate.core.state",
    "quorate.core.pace": "quorate.core.suspicion.slow_primary",
    "quorate.core.paced": "quorate.core.state",
    "quorate.core.reach": "quorate.core.suspicion.unequal_primary",
    "quorate.core.reached": "quorate.core.state",
    "quorate.core.requests": "quorate.core.execution",
    "quorate.core.scrubbed": "quorate.core.state",
    "quorate.core.separate": "quorate.core.large_requests",
    "quorate.core.tentative": "quorate.core.state",
    "quorate.core.timers": "quorate.core.suspicion.timers",
    "quorate.core.waiting_reads": "quorate.core.waiting",
    "quorate.lab.chaos.doors": "quorate.lab.chaos.redis_clients",
    "quorate.lab.chaos.ledger": "quorate.lab.chaos.victims",
    "quorate.runtime.keeper": "quorate.runtime.disk_writer",
    "quorate.runtime.kept_service": "quorate.runtime.durable_service",
    "quorate.runtime.roster": "quorate.runtime.open_links",
    "quorate.runtime.watched": "quorate.runtime.logged_service",
    "quorate.sim": "quorate.lab.sim",
    "quorate.sim.large": "quorate.lab.sim.large_values",
    "quorate.sim.reading": "quorate.lab.sim.reads",
    "quorate.sim.remembering": "quorate.lab.sim.signature_cache",
    "quorate.sim.samples": "quorate.lab.sim.sample_operations",
    "quorate.sim.scenario": "quorate.lab.classroom.script",
    "quorate.sim.small_worlds": "quorate.lab.small_worlds",
    "quorate.sim.twins": "quorate.lab.twins",
    "quorate.sim.witness": "quorate.lab.sim.observed_service",
    "quorate.adversary": "quorate.lab.adversary",
    "quorate.campaign": "quorate.lab.campaign",
    "quorate.lab.hands": "quorate.lab.attack.faults",
    "quorate.lab.wire": "quorate.lab.attack.lossy_links",
    **{f"quorate.lab.{name}": f"quorate.lab.attack.{name}" for name in _ATTACK},
}
"""The present name of each module and package that has moved. What is in a package has moved with it."""


def present_name(name: str) -> str | None:
    """What a module of an earlier release is called now; None if it has not moved."""
    package, rest = name, ""
    while package not in PLACES:
        package, dot, last = package.rpartition(".")
        if not dot:
            return None
        rest = f".{last}{rest}"
    return PLACES[package] + rest


class FormerPlaces(MetaPathFinder, Loader):
    """Answers an import of an old name with the module in its new place."""

    def find_spec(
        self, fullname: str, path: Sequence[str] | None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        """Whether the name is one of those."""
        if not fullname.startswith("quorate.") or present_name(fullname) is None:
            return None
        return ModuleSpec(fullname, self)

    def create_module(self, spec: ModuleSpec) -> ModuleType:
        """The module itself, so that its classes exist once."""
        module = import_module(present_name(spec.name) or spec.name)
        spec.loader_state = module.__spec__
        return module

    def exec_module(self, module: ModuleType) -> None:
        """It has run already. Importing gave it the old name's specification, so put its own back."""
        assert module.__spec__ is not None
        module.__spec__ = module.__spec__.loader_state


def forward() -> None:
    """From now on, let the old names be imported. This comes first: Python would find a module in the folder of its
    package, and make a second copy of it."""
    sys.meta_path.insert(0, FormerPlaces())
