"""One member sends every kind of operation with all its keys, to four replicas with either core."""

import re
import sys
from contextlib import suppress
from decimal import Decimal
from importlib import import_module
from itertools import count
from pathlib import Path
from random import Random
from typing import get_args

import msgspec
import pytest
from msgspec.structs import replace

import quorate
from quorate.auth.authenticator import ClientAuthenticator
from quorate.client.changes import DesiredChange, next_step
from quorate.config import ClientEntry, Settings
from quorate.files.client import result_of
from quorate.files.engine.service import HANDLERS, FileService
from quorate.files.protocol import operations as files
from quorate.files.protocol.calls import Call, encode_call
from quorate.messages import access as op
from quorate.messages.members import encode_members
from quorate.objects.declaration.classes import class_infos_in
from quorate.objects.declaration.methods import Method
from quorate.objects.engine.service import ObjectsService
from quorate.objects.proxy.opened import deletion, open_object, perform
from quorate.objects.values import codec
from quorate.objects.wire import calls
from quorate.redis.engine import operation as redis
from quorate.redis.engine import pieces, script_access
from quorate.redis.engine.service import RedisService
from support.core.compiled import BOTH_RULES
from support.core.group import Group, key_pair
from support.core.redis_group import operation as commands

ROOT = Path(__file__).parents[2]
ADMINISTRATORS = {"oslo": "oslo", "riga": "riga", "bern": "bern", "lima": "lima", "lima-2": "lima", "lima-3": "lima"}
OWNERS = ADMINISTRATORS | {"oslo-app": "oslo", "lima-app": "lima", "auditor": "lima"}
PAIRS = {name: key_pair(200 + at) for at, name in enumerate(OWNERS)}
KEYS = {name: pair.public_key for name, pair in PAIRS.items()}


class Consortium(Group):
    def __init__(self, rules, service, **changes):
        super().__init__(settings=Settings(multi_party=True, checkpoint_interval=16, digest_replies=False))
        clients = tuple(
            ClientEntry(name, KEYS[name].hex(), name in ADMINISTRATORS, owner=owner, auditor=name == "auditor")
            for name, owner in OWNERS.items()
        )
        self.configuration = replace(self.configuration, clients=clients, approvals=3, **changes)
        self.authenticators = [
            type(one)(at, key_pair(at + 1), self.configuration) for at, one in enumerate(self.authenticators)
        ]
        self.replicas = [rules(at, self.configuration, service(), one) for at, one in enumerate(self.authenticators)]
        self.clients = {name: ClientAuthenticator(pair, self.configuration) for name, pair in PAIRS.items()}
        self.timestamps = count(1)
        self.sessions = {name: self.open_session(name, next(self.timestamps)) for name in OWNERS}

    def send(self, name, operation, session=None):
        """Return the result on which all running replicas agree, or None if they refuse the request."""
        self.replies.clear()
        session = self.sessions[name] if session is None else session
        self.submit(self.request((operation,), session, next(self.timestamps), name))
        (result,) = {reply.results[0] for _, reply in self.replies if reply.results} or {None}
        return result

    def administer(self, name, operation):
        result = self.send(name, op.encode_access(operation), 0)
        return result and op.decode_result(result)

    def approve(self, operation):
        results = [type(self.administer(name, operation)) for name in ("oslo", "riga", "bern")]
        assert results == [op.Proposed, op.Proposed, op.Accepted]

    def depend_on_laggard(self):
        """Let the stopped replica 3 fetch the state, and then make it part of every quorum."""
        for stopped in ({3}, set()):
            self.stopped = stopped
            for _ in range(40):
                self.administer("oslo", op.Mark())
        self.advance(2000)
        assert self.core(3).last_executed == self.core(0).last_executed
        self.stopped = {2}


class Key:
    def __init__(self, group, name):
        self.ask = lambda operation, only_reads: group.send(name, operation)

    def open(self, cls, name):
        return open_object(cls, name, self)


@pytest.fixture
def ledger(monkeypatch):
    monkeypatch.syspath_prepend(ROOT / "examples")
    monkeypatch.delitem(sys.modules, "ledger", raising=False)
    yield import_module("ledger")
    del sys.modules["ledger"]


def built_in_calls():
    modules = [module for name, module in list(sys.modules.items()) if name.startswith("quorate.objects.")]
    values = [value for module in modules for value in vars(module).values()]
    values += [one for value in values if type(value) is dict for one in value.values()]
    return {one.name for one in values if type(one) is Method and one.name.startswith("*")}


def test_the_manual_says_who_may_send_each_operation():
    page = (ROOT / "docs" / "reference" / "permissions.md").read_text()
    modules = (redis, pieces, script_access)
    structs = [one for module in modules for one in vars(module).values() if hasattr(one, "__struct_config__")]
    for part, names in {
        "system": {one.__name__ for one in get_args(op.AccessOperation)},
        "objects": built_in_calls(),
        "redis": {one.__name__ for one in structs if one.__struct_config__.tag},
        "files": {one.__name__ for one in HANDLERS},
    }.items():
        listed = re.findall(r"`(.+?)`", " ".join(re.findall(rf"^\| {part} \|(.*?)\|", page, re.M)))
        assert names
        assert names - set(listed) == set(), part


def system_operations(group, random):
    victim, fresh, configuration = KEYS[random.choice(("oslo-app", "riga"))], random.randbytes(32), group.configuration
    wish, replicas = DesiredChange(settings={"multi_party": False}), [one.public_key for one in configuration.replicas]
    return [
        *(op.AddClient(op.Grant(fresh, "new", owner=owner)) for owner in ("", "oslo")),
        op.AddClient(op.Grant(random.randbytes(32), "partner", owner="lima")),
        op.AddClient(op.Grant(victim, "oslo-app", random.random() < 0.5, owner="lima")),
        *(op.RevokeClient(KEYS[name]) for name in ("oslo-app", "riga")),
        op.LiftPenalties(),
        *(op.RevokeOwner(owner) for owner in ("oslo", "lima")),
        *(op.AssignOwner((victim,), "lima"), op.AssignOwner((KEYS["lima-app"],), "oslo")),
        op.ChangeMembers(encode_members(next_step(configuration, configuration.settings, wish, replicas))),
        *(op.RequireApprovals(1, 60), op.PermitVersion("ab"), op.PermitAction(KEYS["lima"], "FLUSHALL")),
        *(op.ResetTime(), op.RaiseStateFormat(5), op.CancelChange(1), op.Withdraw(1), op.Mark()),
        *(op.ListClients(b""), op.ListAudit(0), op.ListProposals(0)),
    ]


def object_operations(random):
    arguments = {"*names": {"after": None, "count": 9}, "*show": {"field": None, "cursor": None, "limit": 9}}
    for info, name in [
        ("Account", "oslo"),
        ("Account", "lima"),
        ("Book", "main"),
    ]:
        for method in (*sorted(built_in_calls()), "open", "_is_mine", "balance=", "__init__"):
            named = {"version": "ab"} if method == "*switch" else arguments.get(method, {})
            has_types = method != "*switch" and random.random() < 0.7
            written = codec.write(named) if has_types else calls.encode(list(named.values()))
            yield calls.encode_plain([*[calls.WITH_TYPES] * has_types, (info, name, method, msgspec.Raw(written))])


@BOTH_RULES
@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.long) for seed in range(1, 10))])
def test_one_member_with_all_its_keys_changes_only_what_the_ledger_allows(rules, seed, ledger):
    infos = class_infos_in(vars(ledger))
    group, random = Consortium(rules, lambda: ObjectsService(infos)), Random(seed)
    books = {name: Key(group, name).open(ledger.Book, "main") for name in OWNERS}
    for name in ("oslo", "riga", "lima"):
        Key(group, name).open(ledger.Account, name).open()
    paid = [Decimal(9000)]
    key = books["lima-app"].pay("oslo", paid[0])
    books["oslo-app"].pay("riga", Decimal(70))
    group.administer("oslo", partner := op.AddClient(op.Grant(b"p" * 32, "partner", owner="kyiv")))

    system = system_operations(group, random)
    assert set(map(type, system)) == set(get_args(op.AccessOperation))
    amounts = [*map(Decimal, ("-5", "0", "NaN", "Infinity", "0.001", "1001")), Decimal(random.randrange(1, 9999)) / 100]
    steps = [(name, one) for name in OWNERS if OWNERS[name] == "lima" for one in system]
    steps += [(name, one) for name in ("lima", "lima-app", "auditor") for one in object_operations(random)]
    steps += [(name, one) for name in ("lima", "lima-app") for one in amounts]
    for name, step in random.sample(steps, len(steps)):
        if isinstance(step, Decimal):
            with suppress(ValueError, ArithmeticError):
                books[name].pay("oslo", step)
                paid.append(step)
        else:
            (group.send if isinstance(step, bytes) else group.administer)(name, step)

    assert paid[1:] == [amounts[-1]] * 2
    assert [books[name].balance() for name in ("oslo-app", "riga", "lima-app")] == [sum(paid) - 70, 70, -sum(paid)]
    assert books["riga"].statement(*key, limit=1) == [(key, ledger.Payment("lima", "oslo", paid[0]))]
    assert books["riga"].pay("oslo", Decimal(70))[1] == 5
    tables = group.core(0).tables
    others = {row for row in op.decode_rows(tables.access.encode()) if row.grant.owner != "lima"}
    assert others == {op.AccessRow(one) for one in group.configuration.grants() if one.owner != "lima"}
    assert (tables.approvals.policy, tables.members.change) == (type(tables.approvals.policy)(3), None)
    assert [type(group.administer(name, partner)) for name in ("riga", "bern")] == [op.Proposed, op.Accepted]
    riga = Key(group, "riga")
    assert perform([deletion(riga.open(ledger.Account, "riga"))], riga.ask) == [True]


def test_padded_amounts_do_not_inflate_the_statement(ledger):
    with quorate.pretend(owner="lima"):
        quorate.open_object(ledger.Account, "lima").open()
        book = quorate.open_object(ledger.Book, "main")
        key = book.pay("lima", Decimal("0.01" + "0" * 1000))
        assert [str(payment.amount) for _, payment in book.statement(*key)] == ["0.01"]


@quorate.replicated
class Door:
    last: str = ""

    def enter(self) -> str:
        self.last = quorate.caller_owner()
        return self.last


@BOTH_RULES
def test_a_new_owner_reaches_the_fast_path_and_a_replica_that_fetched_the_state(rules):
    group = Consortium(rules, lambda: ObjectsService(class_infos_in({"Door": Door})))
    door = Key(group, "lima-app").open(Door, "a")
    assert [door.enter(), door.enter()] == ["lima"] * 2
    group.stopped = {3}
    group.approve(op.AssignOwner((KEYS["lima-app"],), "bern"))
    group.depend_on_laggard()
    assert [door.enter(), door.enter()] == ["bern"] * 2


@BOTH_RULES
def test_redis_erases_once_for_each_permit_that_its_refusal_names(rules):
    group = Consortium(rules, RedisService)
    lines = (b"FLUSHDB", b"SWAPDB 0 1", b"CONFIG SET maxmemory 1gb", b"EVAL return(redis.pcall('flushall')) 0")
    denials = (script_access.ScriptAccess(KEYS["oslo-app"], True), script_access.EraseAccess(KEYS["lima"], False))
    operations = [*map(commands, lines), *map(msgspec.msgpack.encode, denials)]
    group.send("oslo-app", commands(b"SET a 1"))
    group.stopped = {3}
    for operation in operations:
        action = re.search(rb"NOPERM .* permit DIRECTORY \w+ '(.*)'", group.send("lima", operation))[1]
        group.approve(op.PermitAction(KEYS["lima"], action.decode()))
    group.depend_on_laggard()
    assert group.send("oslo-app", commands(b"DBSIZE")) == b":1\r\n"
    for operation in operations:
        assert [b"NOPERM" in group.send(name, operation) for name in ("lima-2", "lima", "lima")] == [True, False, True]
    assert group.send("oslo-app", commands(b"DBSIZE")) == b":0\r\n"
    own = msgspec.msgpack.encode(script_access.EraseAccess(KEYS["lima-app"], True))
    assert script_access.decode_denied(group.send("lima", own)) == [KEYS["lima-app"]]


@BOTH_RULES
@pytest.mark.parametrize(("state_format", "is_skipping"), [(6, False), (7, False), (7, True)])
def test_access_13_a_new_reader_begins_without_scripts(rules, state_format, is_skipping, monkeypatch):
    group, reader = Consortium(rules, RedisService, state_format=state_format), key_pair(250).public_key
    group.stopped = {3}
    with monkeypatch.context() as patched:
        if is_skipping:
            patched.setattr(type(group.core(0).guard), "is_skipping", property(lambda _: True, lambda *_: None), False)
        group.approve(op.AddClient(op.Grant(reader, "reports", is_read_only=True, owner="tenant")))
    group.approve(op.AddClient(op.Grant(key_pair(251).public_key, "writer", owner="tenant")))
    group.depend_on_laggard()
    listed = group.send("oslo", msgspec.msgpack.encode(script_access.ScriptAccess(None, False)))
    assert script_access.decode_denied(listed) == ([reader] if state_format == 7 else [])


@BOTH_RULES
def test_a_script_that_is_undone_or_run_again_keeps_its_permit(rules, monkeypatch):
    monkeypatch.setattr("quorate.redis.engine.scripts.lua_script.SCRIPT_MEMORY", 8 << 20)
    group = Consortium(rules, RedisService)

    def flush_and_allocate(megabytes):
        script = b"redis.call('flushall') local t={} for i=1,%d do t[i]=string.rep('x',1e5+i) end return 1"
        return group.send("lima", commands(b"EVAL %b 0" % (script % (10 * megabytes)).replace(b" ", b"--[[]]")))

    group.send("oslo-app", commands(b"SET a 1"))
    group.approve(op.PermitAction(KEYS["lima"], "FLUSHALL"))
    assert b"has changed nothing" in flush_and_allocate(20)
    assert group.send("oslo-app", commands(b"DBSIZE")) == b":1\r\n"
    assert flush_and_allocate(5) == b":1\r\n", "above half of the memory limit, a script runs twice"
    assert group.send("oslo-app", commands(b"DBSIZE")) == b":0\r\n"
    assert b"NOPERM" in flush_and_allocate(0)


@BOTH_RULES
def test_one_member_cannot_take_all_file_leases(rules, monkeypatch):
    monkeypatch.setattr("quorate.files.protocol.limits.LEASES_MAX", 4)
    monkeypatch.setattr("quorate.files.protocol.limits.LEASES_OF_A_CLIENT_MAX", 1)
    group, holders = Consortium(rules, FileService), []
    for name in ("lima", "lima-2", "lima-3", "lima-app", "oslo-app", "riga", "bern"):
        with suppress(OSError):
            result_of(group.send(name, encode_call(Call(files.BeginLease(600)))))
            holders.append(name)
    assert holders == ["lima", "oslo-app", "riga", "bern"]


@BOTH_RULES
def test_each_change_of_a_volume_needs_its_permit(rules):
    group = Consortium(rules, FileService)

    def run(operation, *after):
        return result_of(group.send("lima", encode_call(Call(operation, after=after))))

    for action, operation in {
        "SetVolume photos bytes_max=9000 files_max=9": files.SetVolume(b"photos", 9000, 9),
        "SetQuota default uid=7 bytes_max=0 files_max=None": files.SetQuota(files.ROOT, 7, 0, None),
        "SetQuotaLimit default uid=7 limit=files_max value=0": files.SetQuotaLimit(files.ROOT, 7, "files_max", 0),
        "SetDelegations default is_enabled=False": files.SetDelegations(files.ROOT, False),
        "RemoveVolume photos": files.RemoveVolume(b"photos"),
    }.items():
        for steps in ([operation], [files.ListVolumes(), operation]):
            with pytest.raises(PermissionError):
                run(*steps)
        group.approve(op.PermitAction(KEYS["lima"], action))
        run(operation)
        assert group.core(0).tables.approvals.policy.permits == ()
    assert run(files.ListVolumes()).names == [b"default"]
