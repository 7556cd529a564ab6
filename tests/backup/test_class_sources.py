"""Backups get the source of replicated classes from the replicas, and never pass without it."""

import shutil
from pathlib import Path

import msgspec
import pytest

from quorate.admin import backups
from quorate.backup.supplement import Supplement
from quorate.backup.verification import may_sign, open_backup
from quorate.messages.access import AddClient, Grant, RequireApprovals
from quorate.messages.history import SOURCES
from quorate.objects.code.archive import IMPORTS_END, NO_IMPORTS, version_of
from quorate.objects.code.sources import join
from quorate.objects.code.versions import stage
from quorate.objects.declaration.builtin_methods import SWITCH
from quorate.objects.wire.calls import Call, encode, encode_plain
from support.core.group import key_pair
from support.core.history import Shop

pytestmark = pytest.mark.usefixtures("replicas_in_process")

FIRST = b"""
import quorate

@quorate.replicated
class Account:
    balance: int = 7

    def get(self) -> int:
        return self.balance
"""
SECOND = (
    FIRST
    + b"""
    @quorate.migration("cents")
    def upgrade(self, old: dict) -> None:
        self.balance = 100 * old["balance"]
"""
)


def call(kind, name, method, *arguments):
    return encode_plain([Call(kind, name, method, msgspec.Raw(encode(list(arguments))))])


@pytest.fixture
def bank(tmp_path, monkeypatch, request):
    """A group with one object. The machine that backs up finds no source of its own."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr(backups, "sources_of", lambda service, members: ())
    (module := tmp_path / f"bank_{abs(hash(request.node.name))}.py").write_bytes(FIRST)
    bank = Shop(tmp_path, service=module.stem)
    bank.module = module
    for replica, service in enumerate(bank.group.services):
        (folder := tmp_path / f"replica-{replica}").mkdir()
        service.versions.keep_in(folder)
    bank.send(call("Account", "a", "get"))
    return bank


def switch(bank, version):
    session = bank.group.open_session(0, 5000)
    bank.group.submit(bank.group.request((call("", "", SWITCH, version),), session, 1, 0), 0)
    bank.client.access._timestamp = 6000


def upgrade(bank):
    switch(bank, stage(bank.module, SECOND))
    assert bank.group.services[0].version_in_force == version_of(SECOND)


def answer_with(bank, replicas, *sources):
    def twist(answer):
        is_source = any(path[:1] == (SOURCES,) for path in answer.paths)
        return answer._replace(data=(msgspec.msgpack.encode(sources),)) if is_source else answer

    bank.client.twists |= dict.fromkeys(replicas, twist)


def sources_in(made):
    with open_backup(Path(made["file"])) as reader:
        return reader.supplement.sources


def test_backup_5_a_liar_adds_no_code(bank):
    answer_with(bank, [0], FIRST, join(FIRST, {"decimal.py": b"lie"}) + IMPORTS_END)
    assert sources_in(bank.back_up()) == (FIRST, join(FIRST, {}) + NO_IMPORTS)


def test_backup_5_a_source_must_have_the_digest_of_its_version(bank):
    answer_with(bank, range(4), SECOND)
    assert bank.back_up(code=1)["class_sources_lacking"] == [version_of(FIRST)]
    assert version_of(FIRST) in bank.run("verify", code=1).stderr


def test_an_increment_has_the_version_that_its_batches_activate(bank):
    bank.back_up()
    upgrade(bank)
    assert bank.back_up()["file"].endswith(".increment")
    assert len(bank.spans()) == 1


def test_a_backup_that_lacks_a_version_removes_nothing_and_is_mended_later(bank):
    first = Path(bank.back_up()["file"])
    upgrade(bank)
    answer_with(bank, range(4))
    assert version_of(SECOND) in bank.back_up("--incremental", "--keep", "1", code=1)["gap"]
    assert bank.back_up("--incremental", "--keep", "1", code=1)["file"].endswith(".increment")
    assert bank.back_up("--keep", "1", code=1)["removed"] == []
    assert first.exists()
    bank.client.twists.clear()
    bank.back_up()
    bank.run("verify")


def test_keep_carries_over_the_last_copy_of_a_version_that_an_old_object_needs(bank):
    bank.back_up()
    upgrade(bank)
    bank.back_up()
    answer_with(bank, range(4))
    made = bank.back_up("--keep", "1")
    assert made["removed"]
    assert {FIRST, SECOND} <= set(sources_in(made))


def test_a_restore_is_refused_without_an_earlier_version_unless_that_is_marked_as_lost(bank, tmp_path):
    upgrade(bank)
    answer_with(bank, range(4), SECOND)
    bank.back_up(code=1)
    bank.module.write_bytes(SECOND)
    shutil.rmtree(staged := bank.module.with_suffix(".versions"))
    marker = staged / f"{version_of(FIRST)}.py"
    assert str(marker) in bank.run("restore", tmp_path / "new", code=2).stderr
    marker.touch()
    bank.run("restore", tmp_path / "new", "--yes")


def test_one_member_causes_no_gap_by_naming_a_version_that_nobody_approved(bank):
    bank.administer(AddClient(Grant(key_pair(9).public_key, "second", is_administrator=True)))
    bank.administer(RequireApprovals(2, 3600))
    bank.back_up()
    switch(bank, "0123456789abcdef")
    assert bank.back_up()["file"].endswith(".increment")


@pytest.mark.parametrize(
    ("supplement", "is_allowed"),
    [
        (Supplement(sources=(FIRST, join(FIRST, {}) + NO_IMPORTS, join(SECOND, {"rates.py": b""}))), True),
        (Supplement(sources=(FIRST, join(FIRST, {"decimal.py": b"lie"}) + IMPORTS_END)), False),
        (Supplement(sources=(FIRST,), first_version=version_of(FIRST)), False),
        (Supplement(authorities="its own"), False),
    ],
    ids=["digested", "imports", "first version", "authority"],
)
def test_an_auditor_may_add_only_what_a_digest_covers(shop, supplement, is_allowed):
    auditor = key_pair(9).public_key
    shop.administer(AddClient(Grant(auditor, "auditor", is_read_only=True, is_auditor=True)))
    tables = shop.group.core(0).tables.snapshot()
    assert may_sign(auditor, supplement, tables) == is_allowed
    assert may_sign(key_pair(200).public_key, supplement, tables)
    assert not may_sign(key_pair(201).public_key, supplement, tables)
