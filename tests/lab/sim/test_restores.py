"""The judge restores every world, and the profile `contract` reaches every optional part of a service."""

from dataclasses import replace

import pytest
from msgspec import structs

from quorate import StoreService, features
from quorate.backup.replay import Executor
from quorate.contract.tracking import Tracker
from quorate.lab.sim.backups import Backups
from quorate.lab.sim.changing_world import world_of
from quorate.lab.sim.plan import MemberChange
from quorate.lab.sim.random_plans import draw_plan
from quorate.lab.sim.register import ABSENT, RegisterService, apply_operation, key_of
from quorate.lab.sim.world import World
from quorate.runtime.service_exits import WithoutExits
from support.plans import PLAN
from support.samples import long_except

HOOKS = [
    "request_budget",
    "skip_tick",
    "time_set_back",
    "fit_to_disks",
    "only_reads_in",
    "runs_on_full_disk",
    "disk_headroom",
]


def first_verdict(profile, **options):
    outcomes = (world_of(draw_plan(seed, profile, **options)).run() for seed in range(60))
    return next(outcome.verdicts[0] for outcome in outcomes if outcome.verdicts)


@pytest.mark.parametrize("seed", [12, 37])
def test_a_store_drops_its_cache_after_a_state_transfer(seed):
    outcome = world_of(draw_plan(seed, "contract")).run()
    assert (outcome.verdicts, outcome.happened["restore"]) == ((), 1)


@pytest.mark.parametrize("hook", long_except(HOOKS, ["request_budget"]))
def test_a_restore_that_lacks_a_hook_is_found(monkeypatch, hook):
    def wrap(service):
        wrapper = WithoutExits(service)
        wrapper.hooks = replace(wrapper.hooks, **{hook: None})
        return wrapper

    monkeypatch.setattr("quorate.backup.replay.WithoutExits", wrap)
    assert first_verdict("contract").rule == "restore"


def test_a_restore_that_ignores_reconfigurations_is_found(monkeypatch):
    monkeypatch.setattr(Executor, "_reconfigure", lambda executor, transition: None)
    assert first_verdict("members").rule == "restore"


def test_a_checksum_of_redundant_writes_is_found(monkeypatch):
    monkeypatch.setattr(features, "NET_CHANGES", 99)
    assert "other results" in first_verdict("contract").text


def test_unrecorded_changes_are_found(monkeypatch):
    monkeypatch.setattr(RegisterService, "record_changes", lambda service, into: None)
    assert "the state log" in first_verdict("calm", defaults=False).text


def test_untracked_reads_are_found(monkeypatch):
    monkeypatch.setattr(RegisterService, "read_tracker", property(lambda service: Tracker()))
    assert "a watch" in first_verdict("calm", reads=True).text


class StoredRegisters(StoreService):
    only_reads = RegisterService.only_reads

    def execute(self, operation, context):
        before = self.store.get(key_of(operation)) or ABSENT
        after, result = apply_operation(before, operation)
        if after != before:
            self.store.put(key_of(operation), after)
        return result


@pytest.mark.parametrize("base", [RegisterService, StoredRegisters])
def test_a_restore_moves_the_state_into_a_new_service_when_its_limits_change(monkeypatch, base):
    made = []

    def new_service(world):
        made.append(type("Limited", (base,), {"for_settings": base})())
        return made[-1]

    monkeypatch.setattr(World, "_new_service", lambda world: base())
    monkeypatch.setattr(World, "_service_to_restore", new_service)
    monkeypatch.setattr(Backups, "offer", only_before_changes(Backups.offer))
    plan = structs.replace(PLAN, changes=(MemberChange(200_000, settings={"operation_work_ms": 500}),))
    assert (world_of(plan).run().verdicts, len(made)) == ((), 2)


def only_before_changes(offer):
    return lambda backups, kind, now: offer(backups, kind, now) if now < 200_000 else None
