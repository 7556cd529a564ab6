"""Import aliases for modules that have moved since an earlier release.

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


def _moved(old_package: str, new_package: str, modules: str) -> dict[str, str]:
    return {f"{old_package}.{name}": f"{new_package}.{name}" for name in modules.split()}


PLACES: Final = {
    "quorate.services.redis": "quorate.redis.engine",
    "quorate.services.objects": "quorate.objects.engine.service",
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
    "quorate.client.handover": "quorate.host.thread_bridge",
    "quorate.client.known": "quorate.client.openings",
    "quorate.client.sizes": "quorate.client.request_sizes",
    "quorate.client.thread_bridge": "quorate.host.thread_bridge",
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
    "quorate.runtime.disk.history": "quorate.runtime.disk.replay_conditions",
    "quorate.runtime.hand_over": "quorate.runtime.exec_state",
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
    **_moved(
        "quorate.lab",
        "quorate.lab.attack",
        "catalogue control course dialects liar measure members namespaces paths replica turncoat verdict workload",
    ),
    **_moved("quorate", "quorate.contract", "budget call_log error_origin headroom nesting tracking"),
    **_moved("quorate", "quorate.host", "folder_sync own_command system"),
    **_moved("quorate", "quorate.admin", "founding"),
    **_moved("quorate.cli", "quorate.admin", "standing refusals newcomers added_clients monitors versions"),
    "quorate.cli.kept_wishes": "quorate.admin.pending_changes",
    "quorate.admin.kept_wishes": "quorate.admin.pending_changes",
    **_moved("quorate.cli", "quorate.admin", "changing watching renewal refounding supervisor listening"),
    **_moved(
        "quorate.cli",
        "quorate.cli.common",
        "options output passphrase signals reading_bar native_notice metrics gateway_certificates gateway_tls",
    ),
    **_moved(
        "quorate.cli",
        "quorate.cli.laboratory",
        "attack campaign chaos explore generals lab play quiz sim twins verdicts",
    ),
    **_moved("quorate", "quorate.folders", "folder cluster_file member_folders"),
    **_moved(
        "quorate.objects",
        "quorate.objects.values",
        "codec forms hints instances records scopes keys validation validation_errors renamed_fields messages",
    ),
    **_moved(
        "quorate.objects",
        "quorate.objects.evolution",
        "migrations upgrade conversions sketches moves losses fingerprints inherited_migrations near_misses outdated",
    ),
    **_moved(
        "quorate.objects",
        "quorate.objects.checks",
        "determinism outline listed_sets class_values module_values default_arguments snapshots decimal_context "
        "samples",
    ),
    **_moved("quorate.services", "quorate.objects.code", "versions sources modules kept_files arithmetic"),
    **_moved(
        "quorate.redis.engine",
        "quorate.redis.engine.commands",
        "bitfields bitmaps common_text dumping expiration functions geo hashes hyperloglog keys lists memory_command "
        "places pops publish scanning scripting server sets sorted_set_algebra sorted_set_ranges sorted_sets sorting "
        "stream_deliveries stream_groups stream_info streams strings",
    ),
    **_moved(
        "quorate.redis.engine",
        "quorate.redis.engine.scripts",
        "free_memory lua_bytecode lua_compiler lua_numbers lua_script lua_source old_lua_script script_runs",
    ),
    **_moved(
        "quorate.redis.engine", "quorate.redis.engine.paged", "pages large_list large_records large_stream large_string"
    ),
    **_moved(
        "quorate.runtime",
        "quorate.runtime.disk",
        "durability durable_service disk_writer compiled_writer stored_state changed_leaves changed_settings history "
        "environment results_file attempts skipped",
    ),
    **_moved(
        "quorate.runtime",
        "quorate.runtime.health",
        "inspection readiness lookout hearing agreement disk_probe first_start monitors",
    ),
}
"""Maps old module and package names to new ones. Submodules move with their package."""


def present_name(name: str) -> str | None:
    """Return the current name of a moved module, or None if it has not moved."""
    package, rest = name, ""
    while package not in PLACES:
        package, dot, last = package.rpartition(".")
        if not dot:
            return None
        rest = f".{last}{rest}"
    return PLACES[package] + rest


class FormerPlaces(MetaPathFinder, Loader):
    """An import hook that resolves an old module name to the moved module."""

    def find_spec(
        self, fullname: str, path: Sequence[str] | None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        """Return a spec for an old module name, or None for any other."""
        if not fullname.startswith("quorate.") or present_name(fullname) is None:
            return None
        return ModuleSpec(fullname, self)

    def create_module(self, spec: ModuleSpec) -> ModuleType:
        """Return the moved module itself, so that its classes are not duplicated."""
        module = import_module(present_name(spec.name) or spec.name)
        spec.loader_state = module.__spec__
        return module

    def exec_module(self, module: ModuleType) -> None:
        """Restore the module's own `__spec__`, which the import overwrote. Its code has already run."""
        assert module.__spec__ is not None
        module.__spec__ = module.__spec__.loader_state


def forward() -> None:
    """Install the import hook that resolves old module names.

    It must come first in `sys.meta_path`, or Python would load a second copy of a moved package's submodule.
    """
    sys.meta_path.insert(0, FormerPlaces())
