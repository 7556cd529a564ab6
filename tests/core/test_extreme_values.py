"""Python's integers have no bounds, and those of the native core have. Both cores do the same at the extremes."""

from __future__ import annotations

import re
from itertools import product
from pathlib import Path

import pytest
from msgspec import inspect
from msgspec.structs import replace

from quorate.config import Settings
from quorate.core.log import open_batch
from quorate.core.replica import DISPATCH, Replica
from quorate.core.state import Mode
from quorate.lab.sim.frozen_state import state_of
from quorate.messages.codec import encode_batch
from quorate.messages.protocol import Batch, FetchBackup, FetchLog, PrePrepare
from quorate.native.replica import SETTING_MAX, can_be_compiled
from quorate.services.counter import CounterService
from support.core.compiled import BOTH_RULES, compiled_rules
from support.core.group import Group, configuration_of, total_of
from support.needs import needs_native

RUST = Path(__file__).parents[2] / "native" / "src" / "replica"
NATURAL_MAX = (1 << 63) - 1

EDGES = [sign * (1 << bits) + step for bits in (62, 63, 64) for sign in (1, -1) for step in (-1, 0, 1)]


@BOTH_RULES
@pytest.mark.parametrize("deadline", [*EDGES, 0, 10**30, 1e30, float("inf"), float("nan"), "soon"])
def test_a_service_may_name_any_deadline(rules, deadline):
    """`SET k v EX 9999999999999` names one beyond 63 bits."""

    class Waiting(CounterService):
        ticks = 0

        def next_deadline(self):
            return deadline if total_of(self) and not self.ticks else None

        def tick(self, context):
            self.ticks += 1

    group = Group(rules=rules, service=Waiting)
    session = group.open_session()
    for timestamp in (1, 2):
        group.submit(group.request((b"add 1",), session, timestamp))
        group.advance(10)
        assert all(replica.next_deadline() > group.now for replica in group.replicas)
    is_past = isinstance(deadline, int) and deadline <= 0
    assert [(total_of(service), service.ticks) for service in group.services] == 4 * [(2, is_past)]


def work(group, session, first=1, count=5):
    """Enough requests for a checkpoint, and enough time for a STATUS."""
    for timestamp in range(first, first + count):
        group.submit(group.request((b"add 1",), session, timestamp))
        group.advance(30)


def both_do_the_same(story, settings=None):
    """Tell a story to a group with each core. Returns the group with the native one."""
    seen = []
    for rules in (Replica, compiled_rules()):
        settings = settings or Settings(checkpoint_interval=4, request_authentication="mac", status_interval_ms=10)
        group = Group(4, settings, has_entropy=True, holds_commits=True, rules=rules)
        for number in range(4):  # they tell each other their first keys
            group.settle(number)
        group.run()
        group.submit(group.request((), 0, 1))
        group.advance(10 + settings.commit_delay_ms)
        story(group, int.from_bytes(group.replies[0][1].results[0], "big"))
        seen.append((group.sent, group.replies, group.answers, [state_of(one.core) for one in group.replicas]))
    assert seen[0] == seen[1]
    return group


def ends_of(number):
    """The least and the greatest value of an integer field. TOML and messages have 63 bits."""
    return number.ge or 0, next(end for end in (number.le, number.lt and number.lt - 1, NATURAL_MAX) if end)


# ------------------------------------------------------------------------------------------------------- settings

SETTINGS = [
    (field.name, value)
    for field in inspect.type_info(Settings).fields
    if isinstance(field.type, inspect.IntType)
    for least, greatest in [ends_of(field.type)]
    for value in sorted({least, min(greatest, SETTING_MAX), greatest})
]
AT_LEAST = [
    ("batch_bytes_max", "request_bytes_max"),
    ("waiting_bytes_per_client_max", "request_bytes_max"),
    ("view_change_timeout_max_ms", "view_change_timeout_ms"),
]
"""The first of each pair may not be less than the second."""


@needs_native
@pytest.mark.parametrize(("name", "value"), SETTINGS)
def test_each_setting_at_its_ends(name, value):
    settings = replace(Settings(checkpoint_interval=4), **{name: value})
    for larger, smaller in AT_LEAST * 2:
        if getattr(settings, larger) < getattr(settings, smaller):
            settings = replace(settings, **{smaller if larger == name else larger: value})
    if value > SETTING_MAX:
        assert not can_be_compiled(configuration_of(4, settings))
        return

    def story(group, session):
        work(group, session)
        group.read()
        group.advance(10 + settings.commit_delay_ms)

    assert total_of(both_do_the_same(story, settings).services[0]) == 5


# ------------------------------------------------------------------------------------------------------- messages


def example_of(kind, end):
    """A value of this type. All integers in it are at one end: 0 for the least, 1 for the greatest."""
    match kind:
        case inspect.IntType():
            return ends_of(kind)[end]
        case inspect.BytesType():
            return bytes(kind.min_length or 0)
        case inspect.BoolType():
            return False
        case inspect.EnumType():
            return list(kind.cls)[-end]
        case inspect.VarTupleType():
            return (example_of(kind.item_type, end),)
        case inspect.StructType():
            return kind.cls(*(example_of(field.type, end) for field in kind.fields))
    raise AssertionError(f"this test has to learn what a {kind} is")


def extreme_messages(kind, plain):
    """Messages whose fields are *plain*, but for one at an end; and those with all but the sender at an end."""
    described = inspect.type_info(kind)
    names = [field.name for field in described.fields]
    plain = {name: value for name, value in plain.items() if name in names}
    for end in (0, 1):
        extreme = example_of(described, end)
        for free in [*([name] for name in names), names]:
            kept = {name: value for name, value in plain.items() if name not in free or name in ("replica", "client")}
            yield replace(extreme, **kept)


@needs_native
@pytest.mark.parametrize("kind", DISPATCH[Mode.NORMAL], ids=lambda kind: kind.__name__)
def test_each_field_of_each_message_at_its_ends(kind):
    """A lying backup or client says them all, and the others go on."""

    def story(group, session):
        client, heard = group.clients[1], 0
        plain = {"replica": 3, "client": client.client_id, "view": 0, "sequence_number": 4, "timestamp": 2}
        plain |= {"session": group.open_session(1, timestamp=2), "operations": (b"get",), "epoch": 0}
        work(group, session, count=1)
        for message, receiver in product(dict.fromkeys(extreme_messages(kind, plain)), range(3)):
            if hasattr(message, "replica"):
                frame = group.authenticators[3].seal(message, (), receiver)
            elif kind in (FetchBackup, FetchLog):
                frame = client.seal_question(message, receiver)
            else:
                frame = client.seal_read(message) if hasattr(message, "nonce") else client.seal(message)
            before = group.unauthentic
            group.submit(frame, receiver)
            heard += group.unauthentic == before
        assert heard
        work(group, session, first=2, count=4)

    assert total_of(both_do_the_same(story).services[0]) == 5


@needs_native
@pytest.mark.parametrize("time", [0, 1, 1 << 59, (1 << 59) + 1, 1 << 62, NATURAL_MAX])
@pytest.mark.parametrize("is_believed", [False, True])
def test_a_primary_proposes_any_time(time, is_believed):
    """It is believed if all clocks are as wrong. Afterwards they are right again."""

    def story(group, session):
        group.stopped.add(0)
        wall = group.wall
        for number, proposed in enumerate((time, wall + 1, wall + 2), start=2):
            group.wall = proposed if is_believed and proposed < NATURAL_MAX else wall
            batch = open_batch(encode_batch(Batch(proposed, (group.request((b"add 1",), session, number),))))
            group.say(0, PrePrepare(0, number, batch.digest, 0), attachments=(batch.data,))
            group.advance(20)

    both_do_the_same(story)


# ---------------------------------------------------------------------------------------------- what Python keeps

READ_BY_RUST = sorted(
    set(re.findall(r"\b(?:number|read)!\((?!commit,).*?, (\w+)\)", (RUST / "take_over.rs").read_text()))
)


@needs_native
def test_a_state_with_an_integer_beyond_64_bits_stays_with_python():
    """For each integer that the native core takes over by its name."""
    group = Group(4, rules=compiled_rules())
    group.open_session()
    replica = group.replicas[1]
    core, tried = replica.core, set()
    parts = (core, core.views, core.tables, core.reads, core.awaits, core.scrub, core.keys)
    for part, name in product((*parts, core.pace, core.reach, core.timers), READ_BY_RUST):
        before = getattr(part, name, None)
        if type(before) is not int or isinstance(getattr(type(part), name, None), property):
            continue
        for value in (1 << 64, -(1 << 64)):
            group.now += 10_000  # for the allowance
            core.reach.push_until = {2: 0}  # or `last_pushed` is not read
            setattr(part, name, value)
            assert replica.rules.settle(group.now, group.wall) is None, name
        setattr(part, name, before)
        tried.add(name)
    assert len(tried) > 20
    assert replica.rules.settle(group.now, group.wall) is not None
