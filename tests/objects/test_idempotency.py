"""`quorate.once`: a repeated call returns its first outcome."""

import asyncio
from random import Random

import pytest

import quorate
from quorate import native
from quorate.config import Settings
from quorate.core.ports import Context
from quorate.messages.access import Grant
from quorate.objects import outcomes
from quorate.objects.engine.service import ObjectsService
from quorate.objects.idempotency import KEYED, with_key
from quorate.objects.json_calls import encode_call
from quorate.objects.naming import targets_of
from quorate.proofs.readable import describe_exchange
from quorate.services.loading import with_settings

ADD = encode_call("quorate.Counter", "n", "add", {})


@quorate.replicated
class Wallet:
    balance: int = 0

    def add(self, amount: int) -> int:
        self.balance += amount
        if self.balance < 0:
            raise ValueError("overdrawn")
        return self.balance


def add(cluster, key, amount=1, **options):
    with quorate.once(key, **options):
        return cluster.open(Wallet, "a").add(amount)


def test_a_repeat_gets_the_first_outcome_and_another_call_is_refused(quorate_cluster):
    for _ in range(2):
        with pytest.raises(ValueError, match="overdrawn"):
            add(quorate_cluster, "withdrawal", -1)
        assert add(quorate_cluster, "deposit") == 1
        with pytest.raises(quorate.KeyReused):
            add(quorate_cluster, "deposit", 2)
    assert quorate_cluster.open(Wallet, "a").add(0) == 1


def test_a_transaction_takes_the_key_and_reads_and_leases_do_not(quorate_cluster):
    counter, lock = quorate_cluster.open(quorate.Counter, "n"), quorate_cluster.open(quorate.Lock, "l")
    for before in (0, 2):
        with quorate.once("both"), lock:
            assert counter.value() == before
            assert quorate_cluster.together(quorate.call(counter.add), quorate.call(counter.add)) == [1, 2]


def test_each_task_has_its_own_key(quorate_cluster):
    async def one(key):
        with quorate.once(key):
            await asyncio.sleep(0)
            return await quorate.aio(quorate_cluster.open(Wallet, "a").add)(1)

    async def several():
        return await asyncio.gather(*map(one, "abab"))

    assert asyncio.run(several()) == [1, 2, 1, 2]


def test_keys_are_private_to_a_client_or_its_organisation(quorate_cluster):
    clients = [("a", None), ("b", None), ("a", "north"), ("c", "south"), ("d", "south"), ("e", "east")]
    assert [add(quorate_cluster.client(name, owner=owner), "k") for name, owner in clients] == [1, 2, 1, 3, 3, 4]


def test_the_bound_refuses_only_new_keys_of_one_client_and_forgets_none(quorate_cluster):
    with_settings(Settings(once_bytes_per_client_max=2 * outcomes.OVERHEAD_BYTES), quorate_cluster.clock.service)
    busy, other = (quorate_cluster.client(name, owner="north") for name in ("busy", "other"))
    assert (add(busy, "a"), add(busy, "b")) == (1, 2)
    for seconds in (0, 86_399):
        quorate_cluster.advance(seconds)
        with pytest.raises(quorate.TooManyKeys, match="once_bytes_per_client_max = 200"):
            add(busy, "c")
    assert (add(busy, "a"), add(other, "b"), add(other, "d")) == (1, 2, 3)
    quorate_cluster.advance(100)
    assert add(busy, "c") == 4


def test_outcomes_expire_on_time_and_leave_no_rows(quorate_cluster):
    quorate_cluster.open(Wallet, "a").add(0)
    table, random, kept, balance = quorate_cluster.clock.service.table, Random(1), {}, 0
    rows = len(table)
    for now in range(0, 600, 2):
        key, keep = str(random.randrange(150)), random.randrange(1, 500, 2)
        if key not in kept or kept[key][0] < now:
            kept[key] = now + keep, (balance := balance + 1)
        assert add(quorate_cluster, key, keep=keep) == kept[key][1]
        quorate_cluster.advance(2)
    quorate_cluster.advance(501)
    assert len(table) == rows


def test_an_outcome_survives_a_state_transfer_and_an_upgrade(bank_of):
    bank = bank_of("n: int = 0")
    for step in (bank.restart, lambda: bank.switch("n: int = 0\nm: int = 0"), bank.restart):
        with quorate.once("k"):
            bank["a"].do("self.n += 1")
        step()
    assert bank["a"].show("self.n") == "1"


def test_a_full_disk_answers_repeats_and_uses_up_no_key(replica_of):
    replica = replica_of(Wallet)
    add(replica, "a")
    for replica.is_disk_full, replica.service.disk_headroom[0] in ((True, 1 << 30), (False, 500)):
        assert add(replica, "a") == 1
        with pytest.raises(OSError, match="room"):
            add(replica, "b", 1 << 8000)
    assert add(replica, "b") == 2


def test_format_4_refuses_a_key(replica_of):
    replica = replica_of(Wallet)
    replica.state_format = 4
    with pytest.raises(quorate.RequestRefused, match="state format 5"):
        add(replica, "a")
    assert replica.open(Wallet, "a").add(0) == 0


def test_a_keyed_operation_is_a_write_and_is_shown_with_its_key(replica_of):
    replica, keyed = replica_of(quorate.Counter), with_key(ADD, "k")
    assert not replica.service.only_reads(keyed)
    for damaged in (KEYED, with_key(keyed, "k"), with_key(ADD, ""), with_key(ADD, "k", 1 << 40)):
        assert describe_exchange("objects", damaged, replica.ask(damaged, True))[2]
    assert describe_exchange("objects", keyed, replica.ask(keyed, True)) == (
        "once('k'): quorate.Counter('n').add()",
        "1",
        False,
    )
    assert targets_of(keyed) == targets_of(ADD)
    replica.prefixes = (b"Other/",)
    assert b"KeyReused" in replica.ask(keyed, False)


@pytest.mark.skipif(not native.is_used, reason="needs the native extension")
def test_a_new_key_takes_the_native_path(replica_of, monkeypatch):
    add(replica := replica_of(Wallet), "a")
    monkeypatch.delattr(outcomes, "Attempt")
    assert add(replica, "b") == 2


def test_both_paths_give_the_same_answers_rows_and_charges(replica_of):
    def run(execute):
        service, random = replica_of(Wallet).service, Random(1)
        service.once_bytes_per_client_max, answers, owners = 4000, [], {}
        service.authority.find = lambda client: Grant(client, "app", owner=owners.get(client, ""))
        for number in range(1, 200):
            client, prefixes = random.choice(b"abc").to_bytes() * 32, random.choice([(), (b"Wallet/",)])
            context = Context(client, number * 20_000, b"", number, prefixes=prefixes)
            owners[client] = "north" if number > 60 and client != b"c" * 32 else ""
            service.disk_headroom[0] = random.choice((50, 150, 1 << 30, 1 << 30))
            if number == 100:
                service.time_set_back(5000)
            service.tick(context)
            for _ in range(4):
                call = encode_call("Wallet", "a", "add", {"amount": random.choice((1, -1000))})
                keyed = with_key(call, f"é{random.randrange(150)}", random.choice((1, 1, 1, 600)))
                answers.append(execute(service, keyed, context))
        assert all(word in b"".join(answers) for word in (b"overdrawn", b"KeyReused", b"TooManyKeys", b"room"))
        assert service.next_deadline()
        return answers, service.checkpoint(1), service.request_budget, service.stored_checksums

    def in_python(service, *arguments):
        vars(service).pop("execute", None)
        return ObjectsService.execute(service, *arguments)

    assert run(in_python) == run(lambda service, *arguments: service.execute(*arguments))
