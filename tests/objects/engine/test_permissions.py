"""`caller_owner`, `allows` and `keeps`."""

from contextlib import nullcontext

import pytest

import quorate
from quorate.batteries import Grant, Taken
from quorate.objects.proxy.opened import give_back_call, wait_call
from quorate.testing import LocalCluster


@quorate.keeps(quorate.Counter, "safe/")
@quorate.replicated
class Safe:
    owner: str = ""

    def claim(self) -> int:
        self.owner = quorate.caller_owner()
        return quorate.open_object(quorate.Counter, "safe/claims").add()

    def claim_later(self) -> None:
        quorate.call_later(1, self.claim)

    @quorate.allows("read")
    @quorate.allows("delete")
    def _is_mine(self) -> bool:
        return self.owner == quorate.caller_owner()


@quorate.replicated
class Sealed(Safe):
    def _is_mine(self) -> bool:
        return False


@quorate.replicated
class Meddling(Safe):
    def _is_mine(self) -> bool:
        self.owner = "nobody"
        return True


@pytest.fixture(params=[False, True], ids=["single", "multi_party"])
def oslo(request):
    return LocalCluster(Safe, settings={"multi_party": request.param}).client("shop", owner="oslo")


def test_the_class_decides_who_deletes_and_watches(oslo):
    riga = oslo.client("other", owner="riga")
    oslo.open(Safe, "a").claim()
    with pytest.raises(PermissionError, match=r"may not delete Safe 'a': Safe\._is_mine"):
        riga.delete(riga.open(Safe, "a"))
    with pytest.raises(PermissionError, match="may not read"):
        next(riga.watch(riga.open(Safe, "a")))
    successor = oslo.client("new key", owner="oslo")
    assert next(successor.watch(successor.open(Safe, "a"))).owner == "oslo"
    assert [successor.delete(successor.open(Safe, "a")) for _ in range(2)] == [True, False]
    assert oslo.find_nondeterminism() == []


@pytest.mark.parametrize(("cls", "error"), [(Sealed, PermissionError), (Meddling, TypeError)])
def test_an_override_decides_and_changes_nothing(oslo, cls, error):
    (safe := oslo.open(cls, "a")).claim()
    with pytest.raises(error):
        oslo.delete(safe)
    assert oslo.show(safe)["fields"] == {"owner": "oslo"}


def test_multi_party_refuses_deleting_by_default():
    cluster = LocalCluster(settings={"multi_party": True})
    (counter := cluster.open(quorate.Counter, "a")).add()
    with pytest.raises(PermissionError, match="the class must allow it"):
        cluster.delete(counter)
    assert counter.value() == 1


def test_a_kept_object_is_reserved_before_and_after_its_first_use(oslo):
    counter = oslo.open(quorate.Counter, "safe/claims")
    for claims in (1, 2):
        for use in (counter.add, counter.value, lambda: oslo.delete(counter), lambda: next(oslo.watch(counter))):
            with pytest.raises(PermissionError, match=r"keeps quorate\.Counter 'safe/claims'"):
                use()
        assert oslo.open(Safe, "a").claim() == claims
    assert oslo.open(quorate.Counter, "free").add() == 1


def test_a_timer_has_the_owner_of_the_key_that_set_it(oslo):
    (safe := oslo.open(Safe, "a")).claim_later()
    oslo.advance(1)
    assert oslo.show(safe)["fields"] == {"owner": "oslo"}


def test_a_key_without_an_organisation_is_told_the_remedy(quorate_cluster):
    with pytest.raises(PermissionError, match="quorate client assign"):
        quorate_cluster.open(Safe, "a").claim()
    with quorate.pretend(owner="oslo"):
        assert quorate.caller_owner() == "oslo"


def test_misused_decorators_fail_at_once():
    with pytest.raises(TypeError, match="name the operation"):
        quorate.allows("remove")
    with pytest.raises(TypeError, match="takes only `self`"):
        quorate.allows("read")(lambda self, other: True)
    with pytest.raises(TypeError, match="no replicated class"):
        quorate.keeps(dict)


def only_oslo():
    if quorate.caller_owner() != "oslo":
        raise PermissionError("only oslo")


@quorate.replicated
class Jobs(quorate.Queue[str]):
    def take(self, seconds: float) -> Taken[str] | None:
        only_oslo()
        return super().take(seconds)


@quorate.replicated
class Gate(quorate.Lock):
    def acquire(self, seconds: float) -> Grant | None:
        only_oslo()
        return super().acquire(seconds)


@quorate.replicated
class Turnstile(quorate.Lock):
    def release(self, token: int) -> bool:
        only_oslo()
        return super().release(token)


@quorate.replicated
class Prices(quorate.Dict[str, int]):
    def set(self, key: str, value: int) -> None:
        only_oslo()
        super().set(key, value)

    @quorate.reads
    def get(self, key: str) -> int | None:
        only_oslo()
        return super().get(key)


@quorate.replicated
class Chores(quorate.Queue[str]):
    def put_twice(self, item: str) -> None:
        self.put(item)
        self.put(item)


@pytest.fixture(params=[False, True], ids=["single", "multi_party"])
def members(request):
    cluster = LocalCluster(settings={"multi_party": request.param})
    return [cluster.client(name, owner=name) for name in ("oslo", "riga")]


@pytest.mark.parametrize(("cls", "state_format"), [(Jobs, 7), (Jobs, 6), (Jobs, 5), (Chores, 7)])
def test_nobody_gives_back_a_delivery_of_a_queue_with_its_own_rules(members, cls, state_format):
    oslo, riga = members
    is_refused = cls is Jobs and state_format >= (6 if oslo.clock.service.authority.is_multi_party else 7)
    oslo.clock.state_format, jobs = state_format, oslo.open(cls, "j")
    jobs.put("pay out")
    taken = jobs.take(100)
    with pytest.raises(LookupError, match="call its public methods") if is_refused else nullcontext():
        riga.together(give_back_call(riga.open(cls, "j"), taken.number))
    assert jobs.done(taken.number) == is_refused


def test_nobody_blocks_a_lock_with_its_own_rules_by_waiting(members):
    oslo, riga = members
    with pytest.raises(LookupError, match="call its public methods"):
        riga.together(wait_call(riga.open(Gate, "g"), 1, is_waiting=True))
    assert oslo.open(Gate, "g").acquire(30) is not None
    turnstile = oslo.open(Turnstile, "t")
    assert turnstile.acquire(30).token < turnstile.acquire(30, wait=60).token


@pytest.mark.parametrize("is_native", [False, True])
def test_inherited_special_methods_get_around_no_override(members, is_native):
    oslo, riga = members
    if is_native and (direct := oslo.clock.service._native):
        oslo.clock.service.execute = direct.execute
    ours, theirs = (one.open(Prices, "p") for one in members)
    ours["tea"] = 5
    with pytest.raises(LookupError, match="call its public methods"):
        riga.together(quorate.call(theirs.__setitem__, "tea", 1))
    with pytest.raises(PermissionError, match="only oslo"):
        theirs["tea"]
    assert (ours["tea"], "tea" in ours, list(ours), len(ours)) == (5, True, ["tea"], 1)
