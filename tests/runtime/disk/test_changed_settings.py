"""DISK-6: every setting is changed, in both directions, under a replica that has voted."""

from __future__ import annotations

import re
import shutil
from pathlib import Path

import pytest
from msgspec.structs import replace

from quorate.auth.authenticator import ClientAuthenticator, ReplicaAuthenticator
from quorate.config import SETTING_CLASSES, Settings
from quorate.errors import ConfigurationError
from quorate.folders.creation import create_cluster
from quorate.folders.folder import CLUSTER_FILE, ReplicaFolder, load_replica
from quorate.persistence.conditions import CONDITIONS_FILE
from quorate.persistence.votes import FileJournal
from quorate.runtime.disk.changed_settings import MAY_GROW
from quorate.runtime.disk.durability import find, let_recover, owner_of, storage_of
from quorate.runtime.lifetime import mark_started
from support.core.group import Group, key_pair, total_of
from support.samples import long_except

USUAL = Settings(checkpoint_interval=4, durability="sync")
OTHER = {
    "checkpoint_interval": 8,
    "request_authentication": "mac",
    "replica_authentication": "signature",
    "view_change_timeout_ms": 500,
    "view_change_timeout_max_ms": 2000,
    "status_interval_ms": 50,
    "clock_skew_ms": 1000,
    "batch_requests_max": 1024,
    "batch_bytes_max": 8 << 20,
    "request_bytes_max": 1024,
    "batches_in_flight": 1,
    "reply_bytes_max": 1024,
    "operation_work_ms": 500,
    "checkpoint_bytes": 1024,
    "early_proposals": True,
    "multi_party": True,
    "once_bytes_per_client_max": 1024,
    "call_cpu_ms": 5000,
    "history_bytes": 1 << 20,
    "waiting_requests_max": 16,
    "waiting_bytes_per_client_max": 2 << 20,
    "client_requests_per_second": 10,
    "client_bytes_per_second": 1024,
    "sessions_per_client": 1,
    "scrub_interval_ms": 0,
    "durability": "async",
    "key_refresh_ms": 60_000,
    "recovery_pause_ms": 0,
    "recovery_interval_ms": 60_000,
    "tentative_execution": False,
    "commit_delay_ms": 0,
    "digest_replies": False,
    "separate_requests": False,
    "read_only_path": False,
    "slow_primary_factor": 0,
    "transport": "tls",
}
"""For each setting another value. The limits of batches are raised."""


@pytest.fixture
def folder(tmp_path: Path) -> ReplicaFolder:
    addresses = [("127.0.0.1", 7200 + index) for index in range(4)]
    return load_replica(create_cluster(tmp_path / "cluster", addresses, "counter", USUAL).replica(1))


def edited(folder, **changes):
    return folder._replace(configuration=replace(folder.configuration, **changes))


def start(folder):
    found = find(folder)
    if found.keeper is not None:
        found.keeper.close()
    mark_started(folder.path, folder.configuration.incarnation)
    return found


def history(folder, batches):
    """A group executes so many batches, and the folder gets the records of its replica 1."""
    group = Group(settings=folder.configuration.settings)
    session = group.open_session()
    for timestamp in range(1, batches):
        group.submit(group.request((b"add 1",), session, timestamp))
    start(folder)
    journal = FileJournal(storage_of(folder), owner_of(folder))
    journal.append(group.records[1])
    journal.close()
    return group, session


def files_of(folder):
    return {path: path.read_bytes() for path in folder.path.rglob("*") if path.is_file()}


def refusal(folder):
    """Why the replica does not start. It has touched nothing."""
    before = files_of(folder)
    with pytest.raises(ConfigurationError) as raised:
        find(folder)
    assert files_of(folder) == before
    return str(raised.value)


def test_every_setting_has_another_value_to_try() -> None:
    assert set(SETTING_CLASSES) == set(OTHER) == set(Settings.__struct_fields__)
    assert all(getattr(USUAL, name) != value for name, value in OTHER.items())


@pytest.mark.parametrize("batches", long_except([8, 11], [11]), ids=["at a checkpoint", "with a log"])
@pytest.mark.parametrize("is_back", [False, True], ids=["there", "back"])
@pytest.mark.parametrize("name", OTHER)
def test_disk_6_a_change_is_refused_or_loses_nothing(folder, name, is_back, batches) -> None:
    """A lower `checkpoint_interval` could drop acknowledged writes, and a higher one could block view changes."""
    other = replace(USUAL, **{name: OTHER[name]})
    old, new = (other, USUAL) if is_back else (USUAL, other)
    group, session = history(edited(folder, settings=old), batches)

    if SETTING_CLASSES[name] == "fixed" and batches == 11 and (is_back or not name.startswith("batch_")):
        said = refusal(edited(folder, settings=new)).replace('"', "")
        assert f"{name} is {str(getattr(new, name)).lower()}, but" in said
        assert f"written with {str(getattr(old, name)).lower()}," in said
        assert "quorate restore" in said
        assert start(edited(folder, settings=old)).votes_lost is None
        return
    assert start(edited(folder, settings=new)).votes_lost is None

    # All start again with the new value. Then the primary fails, so that the old votes are checked too.
    changed = group.configuration = replace(group.configuration, settings=replace(new, commit_delay_ms=0))
    group.clients = [ClientAuthenticator(key_pair(200), changed)]
    for number in range(4):
        group.authenticators[number] = ReplicaAuthenticator(number, key_pair(number + 1), changed)
        group.restart(number)
    group.stopped.add(0)
    group.submit(group.request((b"add 1",), session, batches))
    group.advance(2500)
    assert [total_of(service) for service in group.services[1:]] == [batches] * 3


@pytest.mark.parametrize("name", sorted(MAY_GROW))
def test_a_limit_that_is_too_high_to_run_with_can_be_set_back(folder, name) -> None:
    history(folder, 11)
    assert "above the limit" in refusal(edited(folder, settings=replace(USUAL, **{name: 1 << 30})))
    assert start(folder).votes_lost is None


@pytest.mark.parametrize("name", ["state_format", "clients", "replicas"])
def test_what_a_cluster_begins_with_is_fixed_until_a_checkpoint_has_it(folder, name) -> None:
    configuration = folder.configuration
    value = {"state_format": 1, "clients": (), "replicas": configuration.replicas[:3]}[name]
    history(folder, 3)
    assert f"{name} is" in refusal(edited(folder, **{name: value}))

    shutil.rmtree(storage_of(folder))
    history(folder, 5)
    if name == "replicas":
        assert "replicas is 3, but" in refusal(edited(folder, replicas=value))
    else:
        assert start(edited(folder, **{name: value})).votes_lost is None


def test_an_interval_of_which_the_stable_checkpoint_is_no_multiple_is_refused(folder) -> None:
    history(folder, 8)
    said = refusal(edited(folder, settings=replace(USUAL, checkpoint_interval=5)))
    assert "is 5, but this replica's storage was written with 4, as it holds the checkpoint 8" in said


@pytest.mark.parametrize(
    ("change", "evidence"),
    [
        ({"checkpoint_interval": 1}, "it holds votes up to 11, beyond the window above 8"),
        ({"checkpoint_interval": 1000}, "it holds the checkpoint 8"),
        ({"replica_authentication": "signature"}, "its votes are not signed"),
        ({"durability": "memory"}, "what it holds would be lost"),
    ],
)
def test_storage_that_recorded_nothing_is_judged_by_its_records(folder, change, evidence) -> None:
    history(folder, 11)
    (storage_of(folder) / CONDITIONS_FILE).unlink()

    assert evidence in refusal(edited(folder, settings=replace(USUAL, **change)))
    assert start(folder).votes_lost is None


def test_from_sync_to_memory_and_back_no_stale_vote_is_believed(folder) -> None:
    history(folder, 11)
    in_memory = edited(folder, settings=replace(USUAL, durability="memory"))
    assert re.search('durability is "memory", .* with "sync", .* `quorate recover', refusal(in_memory))

    let_recover(in_memory, is_clean=False)
    assert start(in_memory).votes_lost is not None
    found = start(folder)

    assert found.votes_lost is not None
    assert [record.key() for record in found.records] == [("recovery",)]


def test_storage_without_votes_is_not_believed_after_votes_in_memory(folder) -> None:
    start(folder)
    start(edited(folder, settings=replace(USUAL, durability="memory")))
    assert start(folder).votes_lost is not None


def test_a_replica_that_recovers_cleanly_takes_any_value(folder) -> None:
    history(folder, 11)
    changed = edited(folder, settings=replace(USUAL, checkpoint_interval=5))
    let_recover(changed, is_clean=True)
    assert start(changed).votes_lost is not None


def test_a_file_without_durability_means_sync(folder) -> None:
    path = folder.path / CLUSTER_FILE
    path.write_text(re.sub(r"(?m)^durability = .*\n", "", path.read_text()))
    assert "durability" not in path.read_text()
    assert load_replica(folder.path).configuration.settings.durability == "sync"


@pytest.mark.parametrize("service", ["redis", "objects"])
def test_a_service_with_another_kind_of_state_is_refused(folder, service) -> None:
    history(folder, 3)
    assert f'service is "{service}", but this replica\'s storage was written with "counter"' in refusal(
        edited(folder, service=service)
    )
    start(edited(folder, service="quorate.services.counter:CounterService"))
