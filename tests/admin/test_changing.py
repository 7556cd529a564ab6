"""What the commands that change a cluster refuse, resume and wait for."""

import asyncio
from contextlib import nullcontext
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from quorate.admin import changing, newcomers, refusals, watching
from quorate.admin.founding import endorsements_needed, refuse_former_replicas
from quorate.admin.newcomers import retire
from quorate.cli import founding
from quorate.cli.common.terminal import Terminal
from quorate.client.changes import DesiredChange, exchange, named_replicas, next_step, preview
from quorate.config import Member
from quorate.core.quorum import quorums_of
from quorate.errors import ConfigurationError, RequestFailed, RequestTimeout
from quorate.folders.member_folders import create_member
from quorate.messages.report import read_report
from support.answers import answers_of
from support.core.group import configuration_of, key_pair


@pytest.mark.parametrize("late", ["joining", "unreachable"])
def test_a_command_waits_for_newcomers_and_a_quorum_but_for_no_old_member(late, monkeypatch, tmp_path, capsys):
    async def standing_of(client, seconds):
        rows = [SimpleNamespace(status=status) for status in (late, "normal", "normal", "normal")]
        return SimpleNamespace(
            configuration=configuration, report=SimpleNamespace(replicas=rows, faults_left=faults_left)
        )

    configuration, faults_left = configuration_of(4), 0
    keys = [member.public_key for member in configuration.replicas]
    monkeypatch.setattr(watching, "standing_of", standing_of)
    monkeypatch.setattr(watching, "load_requester", lambda *_: (None, configuration))
    watcher = watching.Watcher(watching.Options(tmp_path, timeout=0, wait=0, ui=Terminal()))
    asyncio.run(watcher.until_all_vote(None, keys[3:], keys[:3]))
    assert f"replica-0 is {late}" in capsys.readouterr().out
    with pytest.raises(RequestTimeout, match="waiting for replica-0"):
        asyncio.run(watcher.until_all_vote(None, keys[:1], keys[1:]))
    faults_left = -1
    with pytest.raises(RequestTimeout, match="too few replicas work and reach each other"):
        asyncio.run(watcher.until_all_vote(None, keys[3:]))
    patient = watching.Watcher(watching.Options(tmp_path, timeout=600, wait=0, ui=Terminal()))
    with pytest.raises(RequestTimeout, match="waiting for the replicas to connect"):
        asyncio.run(patient.until_all_vote(None, keys[3:]))


FIRST = configuration_of(4)
KEYS = [member.public_key for member in FIRST.replicas]
NEW = Member("127.0.0.1", 9, key_pair(9).public_key.hex(), "new")


def moving(replica_id):
    return DesiredChange(moving=(replace(named_replicas(FIRST)[replica_id], port=9),))


WISHES = {
    "move an end": (moving(2), False),
    "move the other end": (moving(1), False),
    "move a third": (moving(3), True),
    "replace": (DesiredChange((KEYS[3],), (NEW,)), False),
    "add": (DesiredChange((), (NEW,)), False),
    "remove": (DesiredChange((KEYS[2],)), False),
    "settings": (DesiredChange(settings={"clock_skew_ms": 6000}), False),
}


@pytest.mark.parametrize("name", WISHES)
def test_a_link_that_is_down_forbids_only_the_changes_that_need_it(name):
    wish, is_refused = WISHES[name]
    standing = SimpleNamespace(configuration=FIRST, working=KEYS, report=SimpleNamespace(dead_links=[(1, 2)]))
    with pytest.raises(ConfigurationError, match="would stop") if is_refused else nullcontext():
        refusals.refuse_dead_links(standing, next_step(FIRST, FIRST.settings, wish, KEYS))


def test_a_present_member_replaces_no_other_and_itself_with_no_step():
    present = named_replicas(FIRST)[1]
    assert next_step(FIRST, FIRST.settings, exchange(FIRST, (KEYS[1],), (present,)), KEYS) is None
    with pytest.raises(ConfigurationError, match="replica-1 is a member already"):
        exchange(FIRST, (KEYS[3],), (present,))


def test_only_the_key_that_has_left_is_destroyed(tmp_path):
    made = create_member(tmp_path / NEW.name, NEW, None)
    retire(tmp_path, NEW)
    assert (tmp_path / NEW.name / "private.key").exists()
    retire(tmp_path, made)
    assert not (tmp_path / NEW.name / "private.key").exists()


@pytest.mark.parametrize("leaving", range(4))
def test_no_group_that_cannot_recover_begins_with_a_replica_that_is_down(leaving):
    fields = {"settings": FIRST.settings, "report": SimpleNamespace(dead_links=[])}
    standing = SimpleNamespace(configuration=FIRST, working=KEYS[:3], **fields)
    with nullcontext() if leaving == 3 else pytest.raises(ConfigurationError, match="first repair or remove replica-3"):
        asyncio.run(
            refusals.refuse_harm(standing, next_step(FIRST, FIRST.settings, DesiredChange((KEYS[leaving],)), KEYS[:3]))
        )


def test_the_way_out_takes_no_namesake_and_no_key_that_has_left(tmp_path, monkeypatch):
    def after(configuration, wish):
        return preview(configuration, next_step(configuration, FIRST.settings, wish, KEYS))

    monkeypatch.chdir(tmp_path)
    leaver = create_member(tmp_path / "new", NEW, None)
    old = after(after(FIRST, DesiredChange((KEYS[3],), (leaver,))), DesiredChange((leaver.public_key,), (NEW,)))
    assert founding._member("new", old) == NEW
    with pytest.raises(ConfigurationError, match="has left"):
        founding._member("new/member.toml", old)
    with pytest.raises(ConfigurationError, match="replica-3 has left"):
        refuse_former_replicas(old, named_replicas(FIRST))
    fresh = create_member(tmp_path / "replica-0", replace(NEW, name="replica-0"), None)
    with pytest.raises(ConfigurationError, match="another key"):
        founding._member("replica-0", old)
    assert founding._member("./replica-0", old) == fresh


def test_busy_replicas_get_the_whole_timeout():
    async def inspect(replica_id, timeout):
        if timeout < 5:
            raise RequestTimeout("it executes a long operation")
        return read_report(answers_of(4)[replica_id])

    client = SimpleNamespace(
        configuration=FIRST, inspections=SimpleNamespace(ask=inspect), next_configuration=asyncio.Event().wait
    )
    assert asyncio.run(changing.standing_of(client, 60)).working == KEYS


def test_a_change_waits_for_the_vote_on_a_stuck_call_and_then_names_it():
    async def inspect(replica_id, timeout):
        return replace(read_report(answers_of(4)[replica_id]), service_trouble=next(troubles, None))

    troubles = iter(["operation 3.0 is stuck"] * 8)
    client = SimpleNamespace(
        configuration=FIRST, inspections=SimpleNamespace(ask=inspect), next_configuration=lambda: asyncio.Event().wait()
    )
    with pytest.raises(RequestFailed, match=r"nothing was changed.*operation 3\.0 is stuck"):
        asyncio.run(changing.until_executing(client, 0))
    assert asyncio.run(changing.until_executing(client, 600)).working == KEYS


@pytest.mark.parametrize("count", range(1, 14))
def test_those_who_have_not_endorsed_are_no_quorum(count):
    needed, quorums = endorsements_needed(configuration_of(count)), quorums_of(count)
    assert needed > quorums.faults
    assert count - needed < quorums.quorum


@pytest.mark.parametrize(("host", "is_taken"), [("localhost", True), ("127.1", True), ("127.0.0.2", False)])
def test_no_replica_moves_to_the_address_of_another_however_it_is_written(host, is_taken):
    first = replace(FIRST, replicas=tuple(replace(one, host="127.0.0.1") for one in FIRST.replicas))
    moving = replace(named_replicas(first)[0], host=host, port=first.replicas[1].port)
    step = next_step(first, first.settings, DesiredChange(moving=(moving,)), KEYS)
    with pytest.raises(ConfigurationError, match="is the address of replica-1") if is_taken else nullcontext():
        asyncio.run(refusals.refuse_taken_addresses(step))


@pytest.mark.parametrize(("elsewhere", "host"), [(0, "127.0.0.1"), (1, "127.0.0.1"), (2, None)])
def test_newcomers_are_made_on_this_machine_if_most_replicas_are_here(monkeypatch, elsewhere, host):
    hosts = ["far"] * elsewhere + ["localhost", "127.0.0.1", "127.0.0.1", "127.0.0.1"][: 4 - elsewhere]
    replicas = tuple(replace(one, host=at) for one, at in zip(FIRST.replicas, hosts, strict=True))
    monkeypatch.setattr(newcomers, "is_elsewhere", "far".__eq__)
    assert newcomers._shared_host(replace(FIRST, replicas=replicas)) == host


def test_a_new_incarnation_retires_a_replica_that_the_first_change_removed(tmp_path, monkeypatch):
    """The first configuration has no names."""
    retired, later = [], preview(FIRST, next_step(FIRST, FIRST.settings, DesiredChange((KEYS[2],)), KEYS))
    monkeypatch.setattr(newcomers, "load_configuration", lambda folder: later)
    monkeypatch.setattr(newcomers, "retire", lambda directory, member: retired.append(member.name))
    with newcomers.retiring_former(tmp_path):
        assert not retired
    assert retired == ["replica-2"]
