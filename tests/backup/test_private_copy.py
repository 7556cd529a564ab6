"""A private copy holds nothing for the clients of its original. A live restore keeps what they hold."""

from contextlib import closing, contextmanager

import pytest

from quorate.core.ports import Context
from quorate.files.client import result_of
from quorate.files.protocol import operations as op
from quorate.files.protocol.calls import Call
from quorate.files.protocol.calls import encode_call as encode_file_call
from quorate.folders.folder import load_replica
from quorate.objects.coordination.lock_queues import TICKET, WAIT
from quorate.objects.engine.json_calls import encode_call
from quorate.proofs.readable import describe_exchange
from quorate.redis.engine.operation import Pipeline, Waiting, encode_command, encode_operation
from quorate.runtime.disk.durability import find
from support.core.history import Shop

both = pytest.mark.parametrize("is_private", [True, False])


@contextmanager
def restored(path, service, operations, is_private):
    """Yields a function that executes an operation in the state after *operations*, at their time."""
    shop = Shop(path, service=service)
    shop.client.between = lambda: shop.group.advance(10)  # a large checkpoint is hashed in several turns
    shop.back_up()
    last = max(map(shop.send, operations))
    shop.back_up()
    assert not any(one["failed"] for one in shop.history())
    shop.run("restore", path / "past", "--before", last + 1, *["--live", "--yes"] * (not is_private))
    found, tables = find(load_replica(path / "past/replica-0")), shop.group.core(0).tables
    context = Context(bytes(32), tables.time, bytes(32), last + 1, (), tables.state_format, is_administrator=True)
    with closing(found.keeper or found.service.stored_tree):
        yield lambda operation: found.service.execute(operation, context)


@both
def test_no_mount_holds_a_delegation_or_a_lock(tmp_path, is_private):
    def call(*steps, lease=0):
        return encode_file_call(Call(steps[-1], after=steps[:-1], lease=lease), can_wait=True)

    flock = op.LockRange(1, op.LockKind.EXCLUSIVE, is_flock=True)
    mount = [call(op.BeginLease()), call(op.Delegate(op.ROOT), lease=1)]
    mount += [call(op.Create(op.ROOT, b"db"), op.DelegateLocks(op.FOUND), op.SetLock(op.FOUND, flock), lease=1)]
    holds = [step for number in range(64) for step in (op.Create(op.ROOT, b"%d" % number), op.Hold(op.FOUND))]
    mount += [call(*holds[first : first + 16], lease=1) for first in range(0, len(holds), 16)]  # too many for one tick
    with restored(tmp_path, "quorate.files", mount, is_private) as execute:
        leases, claims = (result_of(execute(call(query))) for query in (op.ListLeases(), op.ListClaims(1)))
        assert (len(leases.leases), len(claims.claims)) == ((0, 0) if is_private else (1, 65))
        lease = result_of(execute(call(op.BeginLease()))).number
        answer = execute(
            call(op.Lookup(op.ROOT, b"db"), op.SetLock(op.FOUND, flock), op.Unlink(op.ROOT, b"db"), lease=lease)
        )
        assert (answer[0] == 0) == is_private


@both
def test_no_lease_of_a_class_keeps_anybody_out(tmp_path, is_private):
    def call(kind, method, **arguments):
        return encode_call(f"quorate.{kind}", "x", method, arguments)

    held = [call(kind, "acquire", seconds=60) for kind in ("Lock", "Semaphore")]
    held += [call(kind, WAIT.name, is_waiting=True, **{TICKET: 7}) for kind in ("Lock", "Semaphore")]
    held += [call("Election", "stand", name="old", seconds=60), call("Queue", "put", item=5)]
    with restored(tmp_path, "objects", [*held, call("Queue", "take", seconds=60)], is_private) as execute:

        def answer(*arguments, **named):
            operation = call(*arguments, **named)
            _, result, has_failed = describe_exchange("objects", operation, execute(operation))
            assert not has_failed, result
            return result

        for kind in ("Lock", "Semaphore"):
            assert answer(kind, "available") == str(int(is_private))
            assert (answer(kind, "acquire", seconds=60) != "None") == is_private
            assert (answer(kind, "available"), answer(kind, "acquire", seconds=60)) == ("0", "None")
        assert ("'new'" in answer("Election", "stand", name="new", seconds=60)) == is_private
        assert "'third'" not in answer("Election", "stand", name="third", seconds=60)
        assert answer("Queue", "available") == str(int(is_private))
        assert ("item=5" in answer("Queue", "take", seconds=60)) == is_private
        assert (answer("Queue", "available"), answer("Queue", "take", seconds=60)) == ("0", "None")


@both
def test_no_element_is_kept_for_a_blocked_redis_client(tmp_path, is_private):
    def pop(line, since):
        return encode_operation(Waiting(line, since, 0, Pipeline(0, 2, encode_command([b"BLPOP", b"jobs", b"0"]))))

    push = encode_operation(Pipeline(0, 2, encode_command([b"RPUSH", b"jobs", b"job"])))
    with restored(tmp_path, "redis", [pop(b"old", 1), push], is_private) as execute:
        assert (b"job\r\n" in execute(pop(b"new", 2))) == is_private
