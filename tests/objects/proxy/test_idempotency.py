"""`quorate.once`: a repeated call returns its first outcome."""

import asyncio
import sys
from collections import OrderedDict
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta, timezone
from decimal import Decimal
from random import Random

import pytest

import quorate
from quorate import native
from quorate.config import Settings
from quorate.contract.service import digest_of
from quorate.core.ports import Context
from quorate.messages.access import Grant
from quorate.objects.engine import outcomes
from quorate.objects.engine.json_calls import encode_call
from quorate.objects.engine.naming import targets_of
from quorate.objects.engine.service import ObjectsService
from quorate.objects.proxy.idempotency import KEYED, with_key
from quorate.objects.wire.calls import Returned, decode_answer
from quorate.proofs.readable import describe_exchange
from quorate.services.loading import with_settings
from quorate.testing import LocalCluster
from support.objects.migrations import HEAD, with_libraries

ADD = encode_call("quorate.Counter", "n", "add", {})
DAY = 86_400


@quorate.replicated
class Wallet:
    balance: int = 0

    def add(self, amount: int) -> int:
        self.balance += amount
        if self.balance < 0:
            raise ValueError("overdrawn")
        return self.balance


@dataclass
class Line:
    item: str
    count: int = 1
    tags: list[str] = field(default_factory=list)


@dataclass
class Refund(Line):
    pass


@quorate.replicated
class Till:
    calls: int = 0

    def take(self, first: object, second: object = 0) -> int:
        self.calls += 1
        return self.calls

    def buy(self, lines: dict[str, list[Line | None]]) -> int:
        return self.take(lines)

    def print_roll(self) -> bytes:
        self.calls += 1
        return bytes(1 << 20)

    def owner(self) -> str:
        return quorate.caller_owner()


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


def test_with_multi_party_an_organisation_has_one_bound():
    cluster = LocalCluster(settings={"multi_party": True, "once_bytes_per_client_max": 1024})
    for number in range(10):
        add(cluster.client(f"app-{number}", owner="north"), str(number))
    with pytest.raises(quorate.TooManyKeys):
        add(cluster.client("new", owner="north"), "k")
    assert add(cluster.client("other", owner="south"), "k") == 11
    cluster.advance(2 * 86_400)
    assert add(cluster.client("new", owner="north"), "k") == 12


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


def test_a_key_lasts_30_days_unless_another_time_is_given(quorate_cluster):
    def add_all():
        return [add(quorate_cluster, f"for {keep}", keep=keep) for keep in (None, DAY, timedelta(days=2))]

    quorate_cluster.open(Wallet, "a").add(0)
    rows = len(table := quorate_cluster.clock.service.table)
    assert add_all() == [1, 2, 3]
    for seconds, balances in ((DAY - 1, [1, 2, 3]), (100, [1, 4, 3]), (29 * DAY - 100, [1, 5, 6]), (100, [7, 5, 6])):
        quorate_cluster.advance(seconds)
        assert add_all() == balances
    quorate_cluster.advance(31 * DAY)
    assert len(table) == rows


def test_past_64_mib_the_oldest_outcomes_give_way_once_they_are_a_day_old(quorate_cluster):
    def print_rolls(numbers, client=quorate_cluster, **options):
        """Return the numbers of the calls that were executed."""
        till, executed = client.open(Till, "t"), []
        for number in numbers:
            before = till.take(0)
            with quorate.once(str(number), **options):
                till.print_roll()
            executed += [number] * (till.take(0) - before - 1)
        return executed

    other = quorate_cluster.client("other")
    print_rolls([0], other)
    print_rolls([0], keep=10 * DAY)
    for number in range(1, 5):
        print_rolls([number])
        quorate_cluster.advance(DAY)
    print_rolls(range(5, 65))  # 65 in all, each a little over 1 MiB
    quorate_cluster.advance(DAY + 100)
    assert print_rolls([0], other) == []
    assert print_rolls(range(65)) == [1, 2]

    print_rolls(range(65, 135))
    quorate_cluster.advance(DAY - 1)
    assert print_rolls(latest := [0, 1, 2, *range(65, 135)]) == []
    quorate_cluster.advance(100)
    assert len(print_rolls(latest)) == len(latest) - 63


def test_outcomes_older_than_a_day_cause_no_refusal():
    cluster = LocalCluster(settings={"once_bytes_per_client_max": 1024})
    for number in range(10):
        add(cluster, str(number))
        cluster.advance(DAY)
    assert [add(cluster, key) for key in ("new", "1", "9", "0")] == [11, 2, 10, 12]


def test_a_key_of_format_6_lasts_a_day(replica_of):
    replica = replica_of(Wallet)
    for replica.state_format in (6, 7):
        add(replica, f"of {replica.state_format}")
    replica.time += 2 * DAY * 10**6
    replica.service.tick(Context(b"", replica.time, b"", 9))
    assert (add(replica, "of 6"), add(replica, "of 7")) == (3, 2)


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
    with pytest.raises(LookupError):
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
@pytest.mark.parametrize("keep", [None, DAY])
def test_a_new_key_takes_the_native_path(replica_of, monkeypatch, keep):
    add(replica := replica_of(Wallet), "a", keep=keep)
    monkeypatch.delattr(outcomes, "Attempt")
    assert add(replica, "b", keep=keep) == 2


@pytest.mark.parametrize("is_multi_party", [False, True])
def test_both_paths_give_the_same_answers_rows_and_charges(replica_of, is_multi_party):
    def run(execute):
        service, random = replica_of(Wallet).service, Random(1)
        service.once_bytes_per_client_max, answers, owners = 4000, [], {}
        service.authority.is_multi_party = is_multi_party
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
                keyed = with_key(call, f"é{random.randrange(150)}", random.choice((1, 1, 1, 600, DAY)))
                answers.append(execute(service, keyed, context))
        assert all(word in b"".join(answers) for word in (b"overdrawn", b"KeyReused", b"TooManyKeys", b"room"))
        assert service.next_deadline()
        return answers, digest_of(service, 1), service.request_budget, service.stored_checksums

    def in_python(service, *arguments):
        vars(service).pop("execute", None)
        return ObjectsService.execute(service, *arguments)

    assert run(in_python) == run(lambda service, *arguments: service.execute(*arguments))


NOON = datetime(2030, 1, 1, 12, tzinfo=UTC)
SHARED = ["a"]
EQUAL_VALUES = [
    [1, 1.0, Decimal("1.00")],
    [Decimal("1.1"), Decimal("1.10")],
    [1.1],
    [2**53 + 1],
    [float(2**53)],
    ["1"],
    [b"1"],
    [None],
    [NOON, NOON.astimezone(timezone(timedelta(hours=2)))],
    [NOON.replace(tzinfo=None)],
    [NOON.date()],
    [{"a": 1, "b": {2: 0, 3: 0}}, {"b": {3: 0, 2: 0}, "a": 1}],
    [{"a": {2: 0, 3: 0}, "b": 1}],
    [OrderedDict(a=1, b=2)],
    [OrderedDict(b=2, a=1)],
    [[SHARED, SHARED], [["a"], ["a"]]],
    [[["a", "a"]]],
    [[1, 2]],
    [[2, 1]],
    [(1, 2)],
    [{1, 2}, frozenset({2.0, 1})],
    [Line("tea"), Line("tea", 1, [])],
    [Line("tea", 2)],
    [Refund("tea")],
    [{"item": "tea"}],
]


@pytest.mark.parametrize("first", [group[0] for group in EQUAL_VALUES], ids=str)
def test_a_repeat_is_a_call_whose_arguments_python_finds_equal(replica_of, first):
    till = replica_of(Till).open(Till, "t")
    till.take(0)
    with quorate.once("k"):
        assert till.take(first, 5) == 2
        for other in (one for group in EQUAL_VALUES for one in group):
            if other == first:
                assert till.take(second=5, first=other) == 2
            else:
                with pytest.raises(quorate.KeyReused):
                    till.take(other, 5)


def test_json_members_have_no_order_and_defaults_may_be_written_out(replica_of):
    def buy(**lines):
        return replica.ask(with_key(encode_call("Till", "t", "buy.json", {"lines": lines}), "k"), False)

    replica = replica_of(Till)
    first = buy(a=[{"item": "tea", "count": 2}], b=[None])
    assert isinstance(decode_answer(first), Returned)
    assert buy(b=[None], a=[{"tags": [], "count": Decimal("2.0"), "item": "tea"}]) == first
    assert b"KeyReused" in buy(a=[{"item": "tea"}], b=[None])


def test_arguments_that_refer_to_one_value_many_times_are_fingerprinted_at_once(replica_of):
    value = ["x" * 1000]
    for _ in range(18):
        value = [value, value]
    with quorate.once("k"):
        assert replica_of(Till).open(Till, "t").take(value) == 1


@pytest.mark.parametrize(
    "record", ["@dataclass\nclass Pay:", "class Pay(pydantic.BaseModel):", "class Pay(NamedTuple):"]
)
def test_a_repeat_is_recognised_after_a_record_has_gained_a_field_or_another_default(bank_of, record):
    def head(fields):
        declared = f"from typing import NamedTuple\n{record}\n    {fields}\n@quorate.replicated"
        return with_libraries(HEAD.replace("@quorate.replicated", declared))

    def pay(**fields):
        bank.service.load_version()
        with quorate.once("k"):
            return bank["a"].pay(sys.modules[bank.path.stem].Pay(**fields))

    body = "n: int = 0\ndef pay(self, it: Pay) -> int:\n    self.n += it.cents\n    return self.n"
    bank = bank_of(body, head("cents: int"))
    assert pay(cents=5) == 5
    bank.switch(body, head("cents: int = 5"))
    assert pay(cents=5) == 5
    bank.switch(body, head("cents: int; note: str = ''"))
    assert pay(cents=5) == 5
    with pytest.raises(quorate.KeyReused):
        pay(cents=5, note="other")


@pytest.mark.parametrize("first", [{}, {"cents": 5}])
def test_a_changed_default_makes_no_other_call_a_repeat(bank_of, first):
    def pay(**arguments):
        bank.service.load_version()
        with quorate.once("k"):
            return bank["a"].pay(**arguments)

    body = "n: int = 0\ndef pay(self, to: str, cents: int = {}) -> int:\n    self.n += cents\n    return self.n"
    bank = bank_of(body.format(5))
    assert pay(to="x", **first) == 5
    bank.switch(body.format("10, note: str = ''"))
    assert pay(note="", cents=5, to="x") == pay(to="x", **first) == 5
    with pytest.raises(quorate.KeyReused):
        pay(to="x", cents=10)


def test_an_alias_is_its_field_in_a_repeat(bank_of):
    def head(fields):
        declared = f"class Pay(pydantic.BaseModel, alias_generator=str.upper):\n    {fields}\n@quorate.replicated"
        return with_libraries(HEAD.replace("@quorate.replicated", declared))

    def pay(**members):
        return bank.ask(with_key(encode_call("Account", "a", "pay.json", {"it": members}), "k"), False)

    body = "n: int = 0\ndef pay(self, it: Pay) -> int:\n    self.n += it.cents\n    return self.n"
    bank = bank_of(body, head("cents: int"))
    assert isinstance(decode_answer(first := pay(CENTS=5)), Returned)
    bank.switch(body, head("cents: int; mode: str = 'std'"))
    assert pay(CENTS=5, MODE="std") == pay(cents=5) == first
    assert b"KeyReused" in pay(CENTS=5, MODE="quick")
    bank.switch(body, head("cents: int = pydantic.Field(validation_alias=pydantic.AliasChoices('CENTS', 'c'))"))
    assert pay(c=5) == first


@pytest.mark.parametrize("is_json", [False, True])
@pytest.mark.parametrize("decorator", ["@dataclass", "@pydantic.dataclasses.dataclass"])
def test_a_repeat_is_recognised_after_a_record_has_lost_a_field_or_gained_a_pydantic_field(bank_of, decorator, is_json):
    def head(fields):
        return with_libraries(
            HEAD.replace("@quorate.replicated", f"{decorator}\nclass Pay:\n    {fields}\n@quorate.replicated")
        )

    def pay(key, **members):
        bank.service.load_version()
        if is_json:
            answer = bank.ask(with_key(encode_call("Account", "a", "pay.json", {"it": members}), key), False)
            return b"KeyReused" not in answer and decode_answer(answer).values
        with quorate.once(key), suppress(quorate.KeyReused):
            return bank["a"].pay(sys.modules[bank.path.stem].Pay(**members))
        return None

    body = "n: int = 0\ndef pay(self, it: Pay) -> int:\n    self.n += it.cents\n    return self.n"
    bank = bank_of(body, head("cents: int; note: str = ''"))
    first, _ = pay("k", cents=5), pay("noted", cents=5, note="rent")
    bank.switch(body, head("cents: int"))
    assert pay("k", cents=5) == first
    assert not pay("noted", cents=5)
    bank.switch(body, head("cents: int; count: int = pydantic.Field(1)"))
    assert pay("k", cents=5, count=1) == first
    assert not pay("k", cents=5, count=2)


def test_an_outcome_of_format_5_is_found_in_format_6(replica_of):
    replica = replica_of(Wallet)
    for replica.state_format in (5, 6):
        assert add(replica, "k") == 1
    replica.time += 2 * 86_400_000_000
    replica.service.tick(Context(b"", replica.time, b"", 9))
    assert add(replica, "k") == 2


@pytest.mark.parametrize(("state_format", "is_stored"), [(5, True), (6, False)])
@pytest.mark.parametrize("refused", ["class", "method", "argument", "right", "organisation", "bytes"])
def test_a_refusal_uses_up_no_key(replica_of, state_format, is_stored, refused):
    replica = replica_of(Till)
    replica.state_format, take = state_format, encode_call("Till", "t", "take", {"first": 1})
    replica.ask(with_key(take, "another"), False)
    replica.prefixes = (b"Other/",) * (refused == "right")
    operation = {
        "class": encode_call("Shop", "t", "take", {}),
        "method": encode_call("Till", "t", "refund", {}),
        "argument": encode_call("Till", "t", "buy", {"lines": 1}),
        "right": take,
        "organisation": encode_call("Till", "t", "owner", {}),
        "bytes": b"?",
    }[refused]
    assert not isinstance(decode_answer(replica.ask(with_key(operation, "k"), False)), Returned)
    replica.prefixes = ()
    assert (b"KeyReused" in replica.ask(with_key(take, "k"), False)) == is_stored


def test_a_transaction_whose_second_call_is_refused_uses_up_no_key(replica_of):
    replica = replica_of(Till)
    calls = [quorate.call(replica.open(Till, "t").take, 1), quorate.call(replica.open(Wallet, "a").add, 1)]
    with quorate.once("k"):
        with pytest.raises(LookupError):
            replica.together(*calls)
        assert replica.together(calls[0]) == [1]


@pytest.mark.parametrize(("amount", "outcome"), [(1, "has taken effect"), (-1, "raised an exception")])
def test_key_reused_says_what_became_of_the_earlier_call(quorate_cluster, amount, outcome):
    with suppress(ValueError):
        add(quorate_cluster, "k", amount)
    with pytest.raises(quorate.KeyReused, match=f"earlier call .* was executed, and {outcome}") as caught:
        add(quorate_cluster, "k", 2)
    assert "new key" not in str(caught.value)
    assert not hasattr(caught.value, "__notes__")


@pytest.mark.parametrize("method", ["invoke", "with_receipt"])
def test_an_operation_of_bytes_refuses_a_key_that_it_would_ignore(quorate_cluster, method):
    with quorate.once("add-1"), pytest.raises(TypeError, match="only for replicated classes"):
        getattr(quorate_cluster, method)(ADD)
    assert quorate_cluster.names(quorate.Counter) == []
