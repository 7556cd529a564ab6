"""Every wrapper gives the core all optional parts of a service."""

from dataclasses import fields
from random import Random
from unittest.mock import Mock

import pytest

from quorate.contract.hooks import Hooks, hooks_of, unwrapped
from quorate.lab.sim.checkers import Judge
from quorate.lab.sim.disk import Disk
from quorate.lab.sim.observed_service import ObservedService
from quorate.runtime.disk.durable_service import DurableService
from quorate.runtime.logged_service import LoggedService
from quorate.runtime.service_exits import ServiceExit, WithoutExits
from quorate.runtime.telemetry import Telemetry
from quorate.services.counter import CounterService

NAMES = {field.name for field in fields(Hooks)}
WRAPPERS = {
    "replica": (lambda inner: LoggedService(DurableService(inner, None), Telemetry(0, int, dict)), {"execution"}),
    "restore": (WithoutExits, set()),
    "simulator": (
        lambda inner: ObservedService(inner, Disk(Random(0)), 0, Judge(set(), set())),
        {"compiled", "stored_tree", "read_tracker"},
    ),
}
"""Each with the hooks that it replaces on purpose."""


@pytest.mark.parametrize("name", WRAPPERS)
def test_a_wrapper_passes_on_every_hook(name):
    wrap, replaced = WRAPPERS[name]
    service = type("Complete", (CounterService,), {hook: Mock(return_value=hook) for hook in NAMES})()
    vars(service).pop("disk_headroom", None)
    wrapper = wrap(service)
    assert unwrapped(wrapper) is service
    for hook in NAMES - replaced:
        assert getattr(hooks_of(wrapper), hook)() == hook


@pytest.mark.parametrize("name", ["replica", "restore"])
@pytest.mark.parametrize(
    "hook",
    ["only_reads_in", "runs_on_full_disk", "fit_to_disks", "skip_tick", "methods_of", "time_set_back", "reader_added"],
)
def test_a_hook_cannot_end_the_process(name, hook):
    service = CounterService()
    setattr(service, hook, Mock(side_effect=SystemExit))
    with pytest.raises(ServiceExit):
        getattr(WRAPPERS[name][0](service).hooks, hook)()


def test_a_service_may_have_its_own_attributes_named_hooks_and_inner():
    service = CounterService()
    service.hooks = service.inner = ["the user's"]
    assert hooks_of(service).runs_on_full_disk == service.runs_on_full_disk
    assert unwrapped(service) is service
