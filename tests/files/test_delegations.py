"""The service's rules for delegations, and how clients wait for a recall."""

import asyncio
from types import SimpleNamespace

import pytest

from quorate.errors import RequestTimeout
from quorate.files.client import AsyncFiles, Files
from quorate.files.protocol import operations as op
from quorate.files.protocol.calls import Call, decode_call, encode_call
from quorate.files.protocol.limits import DELEGATIONS_OF_A_VOLUME_MAX
from quorate.files.protocol.operations import FOUND, ROOT
from quorate.files.protocol.results import Holder
from support.files.kernel import Client
from support.files.machine import SECOND, Machine

CHANGE = op.SetAttributes(ROOT, mode=0o755)
DELEGATE, RETURN = op.Delegate(ROOT), op.ReturnDelegation(ROOT)
LOCK = op.LockRange(1, op.LockKind.EXCLUSIVE, 0, 9)


@pytest.fixture
def machine():
    return Machine()


def new_lease(machine, seconds=600):
    return machine.run(op.BeginLease(seconds)).number


def new_holder(machine, seconds=600, root=ROOT):
    machine.run(op.Delegate(root), lease=(lease := new_lease(machine, seconds)))
    return lease


def test_a_change_waits_for_all_other_holders_and_its_token_does_not_keep_the_refusal(machine):
    writer, *others = (new_holder(machine) for _ in range(3))
    for other in others:
        assert machine.refusal(CHANGE, lease=writer, token=b"1") == "EINPROGRESS"
        assert machine.run(op.GetRoot()).mode & 0o777 == 0o777
        assert machine.refusal(op.CheckDelegation(ROOT), lease=other) == "EAGAIN"
        machine.run(RETURN, lease=other)
    machine.run(CHANGE, lease=writer, token=b"1")
    assert machine.run(op.GetDelegations(ROOT)).holders == [Holder(writer, b"a" * 32, False)]


def test_readers_refused_changes_and_other_volumes_recall_nothing(machine):
    file, holder = machine.create(), new_holder(machine)
    machine.run(op.SetLock(file, LOCK), after=[op.Hold(file), op.Read(file)], lease=new_lease(machine))
    assert machine.refusal(op.Unlink(ROOT, b"missing")) == "ENOENT"
    machine.run(op.Create(FOUND, b"file"), after=[op.SetVolume(b"other", 1 << 20, 9)])
    assert machine.refusal(op.CheckDelegation(ROOT), lease=holder) is None


@pytest.mark.parametrize("returns_after", [1, 9, None])
def test_a_malicious_holder_delays_a_writer_once(machine, returns_after):
    holder, waits = new_holder(machine), []
    for second in range(50):
        if second == returns_after:
            machine.run(RETURN, lease=holder)
        if second <= 10 or second % 10 == 0:
            waits += [second] if machine.refusal(CHANGE) else []
        machine.wait(0.9)
        if waits[-1] == second:
            assert machine.refusal(CHANGE) == "EINPROGRESS"
        assert {machine.refusal(DELEGATE, lease=lease) for lease in (holder, new_lease(machine))} == {"EAGAIN"}
        machine.wait(0.1)
    assert waits == list(range(returns_after or 10))
    machine.wait(600)
    assert new_holder(machine)


def test_a_delegation_ends_with_its_lease(machine):
    granted = machine.run(DELEGATE, lease=new_lease(machine, 3))
    assert granted.ends - granted.begins == 3 * 10**9
    machine.wait(3)
    assert machine.run(op.GetDelegations(ROOT)).holders == []


def test_a_former_holder_learns_whether_others_have_written(machine):
    holder = new_holder(machine)
    machine.run(CHANGE, after=[RETURN], lease=holder)
    assert machine.run(DELEGATE, lease=holder).is_unchanged
    machine.run(RETURN, lease=holder)
    machine.run(CHANGE)
    machine.run(CHANGE, lease=holder)
    assert machine.refusal(DELEGATE, lease=holder) == "EAGAIN"
    machine.wait(5)
    assert not machine.run(DELEGATE, lease=holder).is_unchanged


@pytest.mark.parametrize("end", ["returns", "dies", "ignores"])
def test_removed_files_are_kept_until_a_silent_holder_has_answered(machine, end):
    holder = new_holder(machine, 30)
    files = [machine.run(op.Create(ROOT, b"%d" % number), lease=holder).file.inode for number in range(70)]
    machine.wait(10)
    for number in range(70):
        machine.run(op.Unlink(ROOT, b"%d" % number))
    machine.wait(15)
    assert machine.run(op.GetSpace(ROOT)).files_used == 71
    if end != "dies":
        machine.run(op.RenewLease(600), after=[op.Hold(files[3]), *[RETURN] * (end == "returns")], lease=holder)
    machine.wait(590 if end == "ignores" else 7)
    assert machine.run(op.GetSpace(ROOT)).files_used == (1 if end == "dies" else 2)
    assert not [key for key in machine.stored()[0] if b"kept" in key]


@pytest.mark.parametrize("operation", [CHANGE, op.Hold(ROOT)])
def test_a_client_that_cannot_wait_succeeds_and_suspends_delegations(machine, operation):
    holder = new_holder(machine)
    machine.run(operation, lease=new_lease(machine), can_wait=False)
    assert machine.refusal(op.CheckDelegation(ROOT), lease=holder) == "EAGAIN"
    machine.wait(599)
    assert machine.refusal(DELEGATE, lease=new_lease(machine)) == "EAGAIN"


def test_format_3_knows_no_delegations_and_an_administrator_turns_them_on(machine):
    assert decode_call(encode_call(Call(CHANGE), can_wait=True)) == Call(CHANGE)
    machine.run(op.Unlink(ROOT, b"file"), after=[op.Create(ROOT, b"file")], state_format=3)
    lease = new_lease(machine)
    answer = machine.service.execute(encode_call(Call(DELEGATE, lease=lease)), machine.context(state_format=3))
    assert answer == bytes([22])
    assert not [key for key in machine.stored()[0] if b"delegations" in key]
    machine.run(CHANGE)
    assert machine.refusal(DELEGATE, lease=lease) == "EOPNOTSUPP"
    assert machine.refusal(op.SetDelegations(ROOT, True), is_administrator=False) == "EPERM"
    machine.run(op.SetDelegations(ROOT, True))
    assert machine.refusal(DELEGATE, lease=lease) is None


@pytest.mark.parametrize(
    ("operation", "then"), [(op.SetDelegations(FOUND, False), "EOPNOTSUPP"), (op.RemoveVolume(b"new"), "ESTALE")]
)
def test_turning_them_off_and_removing_a_volume_wait_for_holders(machine, operation, then):
    root = machine.run(op.GetRoot(b"new"), after=[op.SetVolume(b"new", 1 << 20, 9)]).inode
    holder = new_holder(machine, root=root)
    assert machine.refusal(operation, after=[op.GetRoot(b"new")]) == "EINPROGRESS"
    machine.wait(10)
    machine.run(operation, after=[op.GetRoot(b"new")])
    assert machine.refusal(op.Delegate(root), lease=holder) == then


def test_holders_are_bounded(machine):
    for _ in range(DELEGATIONS_OF_A_VOLUME_MAX):
        new_holder(machine)
    assert machine.refusal(DELEGATE, lease=new_lease(machine)) == "EAGAIN"


def test_a_delegation_keeps_its_remaining_time_when_the_time_is_set_back(machine):
    new_holder(machine)
    machine.service.time_set_back(3600 * SECOND)
    machine.time -= 3591 * SECOND
    assert machine.refusal(CHANGE) == "EINPROGRESS"
    machine.wait(1)
    assert machine.refusal(CHANGE) is None


def test_delegated_locks_are_recalled_and_outlast_the_delegation(machine):
    file, holder, other = machine.create(), new_holder(machine), new_lease(machine)
    beside = op.SetLock(file, op.LockRange(1, op.LockKind.EXCLUSIVE, 10))
    machine.run(op.DelegateLocks(file), lease=holder)
    assert machine.refusal(DELEGATE, lease=other) == "EAGAIN"
    assert [machine.refusal(one, lease=other) for one in (op.Hold(file), beside)] == ["EINPROGRESS"] * 2
    machine.wait(10)
    assert machine.refusal(beside, lease=other) == "EAGAIN"
    machine.run(op.ReturnLocks(file, (LOCK,)), lease=holder)
    assert [machine.refusal(one, lease=other) for one in (op.SetLock(file, LOCK), beside)] == ["EAGAIN", None]


@pytest.mark.parametrize("use", [op.Hold(FOUND), op.SetLock(FOUND, LOCK), op.WaitForLock(FOUND, LOCK), DELEGATE])
def test_the_locks_of_a_file_that_others_may_use_are_not_delegated(machine, use):
    file, holder = machine.create(), new_holder(machine)
    machine.run(use, after=[op.Lookup(ROOT, b"file")], lease=new_lease(machine))
    assert machine.refusal(op.DelegateLocks(file), lease=holder) == "EAGAIN"


def test_an_asynchronous_call_waits_for_a_recall_within_its_timeout(run):
    async def scenario():
        holder = new_holder((client := Client()).machine)
        waiting = asyncio.create_task(AsyncFiles(client).run(op.Create(ROOT, b"file", is_exclusive=True)))
        with pytest.raises(RequestTimeout, match="delegation"):
            await AsyncFiles(client, timeout=0.05).run(op.Create(ROOT, b"file"))
        client.machine.run(RETURN, lease=holder)
        assert (await waiting).file.links == 1

    run(scenario())


def test_a_blocking_call_waits_for_a_recall(machine):
    def invoke(operation, timeout):
        machine.wait(4)
        return machine.service.execute(operation, machine.context())

    began = machine.time
    new_holder(machine)
    assert (
        Files(SimpleNamespace(invoke=invoke)).run(op.Create(ROOT, b"file")).file.ctime == (began + 12 * SECOND) * 1000
    )
