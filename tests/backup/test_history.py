"""Incremental backups, `history` and `restore --before`, with real rules and files but no processes."""

import asyncio
import io
from datetime import UTC, datetime, timedelta
from pathlib import Path
from unittest.mock import patch

import pytest
from msgspec import msgpack
from msgspec.structs import replace

from quorate.backup.history import collection
from quorate.backup.history.archive import Archive, anchor_for
from quorate.backup.history.debugging import debug
from quorate.backup.history.playback import Playback
from quorate.backup.rotation import files_in
from quorate.core.guard import Skipping
from quorate.core.ports import Context
from quorate.errors import ConfigurationError
from quorate.folders.folder import load_replica
from quorate.messages.access import RevokeClient
from quorate.messages.history import HISTORY, Interval
from quorate.objects.engine.json_calls import encode_call
from quorate.objects.proxy.idempotency import with_key
from quorate.redis.text import format_command
from quorate.services.counter import CounterService
from support.core.history import Shop


def results(entries):
    return [entry["result"] for entry in entries]


def test_every_position_is_restored_by_number_and_by_time(shop):
    for count in range(6):
        shop.send(b"add 1")
        if count == 3:
            shop.back_up("--keep", "2")
    shop.back_up()
    entries = shop.history()
    assert len(entries) == 6
    for count, entry in enumerate(entries):
        for field in ("position", "time"):
            assert shop.restored_total(f"{field}{count}", "--before", entry[field]) == count
    assert shop.restored_total("end") == 6
    assert shop.restored_total("live", "--before", entries[1]["position"], "--live") == 1
    assert shop.restored_total("live", "--before", entries[2]["position"], "--replace") == 2
    frozen = [
        load_replica(shop.folder.with_name(one) / "replica-0").settings.frozen_at for one in ("time1", "end", "live")
    ]
    assert list(map(bool, frozen)) == [True, False, False]


def test_history_filters_and_resumes(shop):
    first = shop.send(b"add 1", b"add 20")
    shop.back_up()
    shop.send(b"add 300")
    shop.back_up()
    entries = shop.history()
    assert results(entries) == ["1", "21", "321"]
    for at, entry in enumerate(entries):
        assert shop.history("--after", entry["position"]) == entries[at + 1 :]
    assert shop.history("--after", first) == shop.history("--since", entries[2]["time"]) == entries[2:]
    assert shop.history("--until", entries[2]["time"]) == entries[:2]
    assert shop.history("--grep", "ADD 2", "--client", "client-1") == [entries[1]]
    assert shop.history("--client", "client-0") == []


def test_history_marks_a_repeat_under_an_idempotency_key(tmp_path):
    shop, add = Shop(tmp_path, service="objects"), encode_call("quorate.Counter", "n", "add", {})
    shop.back_up()
    shop.send(add)
    shop.send(with_key(add, "a"), with_key(add, "a"), with_key(add, "b"))
    shop.send(add, add, with_key(add, "b"))
    shop.send(add, add, add)
    shop.back_up()
    assert [(one["result"], at) for at, one in enumerate(shop.history()) if one["is_repeat"]] == [("2", 2), ("3", 6)]
    assert shop.run("history").stdout.count("  (repeat) once(") == 2


def test_history_names_the_client_that_is_revoked(shop):
    shop.administer(RevokeClient(key := shop.group.clients[1].client_id))
    shop.back_up()
    assert [one["operation"] for one in shop.history()] == [f"RevokeClient(public_key=<client-1 {key.hex()[:16]}>)"]


def test_history_says_that_nothing_matches_and_which_clients_occur(shop):
    shop.send(b"add 1")
    shop.back_up()
    result = shop.run("history", "--client", "clinet-1")
    assert not result.stdout
    assert "no operation matches; the clients in that period are: client-0, client-1\n" in result.stderr
    assert shop.run("history", "--grep", "absent").stderr.endswith("no operation matches\n")
    assert not shop.run("history", "--client", "client-1").stderr
    assert not shop.run("history", "--json", "--after", shop.history()[-1]["position"]).stderr


@pytest.mark.parametrize("text", ["Zürich", "写真.jpg", '{"name": "bob"}', r"C:\temp"])
def test_grep_finds_text_that_is_shown_with_escapes(shop, text):
    forms = text, repr(text.encode()), format_command([text.encode()])  # as for classes, files and Redis
    shop.send(b"add 1", *map(str.encode, forms))
    shop.back_up()
    lines = shop.run("history", "--grep", text.upper()).stdout.splitlines()
    assert all(form in line for form, line in zip(forms, lines, strict=True))


@pytest.mark.parametrize("option", ["--since", "--until"])
def test_history_warns_of_a_time_after_the_last_backup(shop, option):
    shop.send(b"add 1")
    shop.back_up()
    assert "adds the latest batches" in shop.run("history", option, "2099-01-01T00:00Z").stderr
    assert "adds the latest batches" not in shop.run("history", option, shop.history()[0]["time"]).stderr


def test_a_time_before_the_first_backup_is_a_gap(shop):
    shop.send(b"add 1")
    shop.back_up()
    assert "is missing" in shop.run("history", "--since", "2001-01-01T00:00Z", code=8).stderr


def test_stored_text_cannot_control_the_terminal(shop):
    shop.send("\x1b[2J\n9.0 forged \x9b \u202e".encode())
    shop.back_up()
    for options in ((), ("--json",)):
        assert shop.run("history", *options).stdout.removesuffix("\n").isprintable()


@pytest.mark.parametrize(
    ("before", "message"),
    [
        ("2027-03-13T14:00", "no time zone"),
        ("2027-03-13", "no time zone"),
        ("noon", "no time such as"),
        ("4", "Intact: from batch 4"),
        ("999", "Intact: from batch 4"),
        ("abcdef01:5", "does not reach"),
        ("2099-01-01T00:00Z", "adds the latest batches"),
        ("1970-01-01T00:00Z", "does not reach that moment. Intact"),
    ],
)
def test_a_moment_is_never_guessed(shop, tmp_path, before, message):
    assert message in shop.run("restore", tmp_path / "past", "--before", before, code=2).stderr
    assert not (tmp_path / "past").exists()


@pytest.mark.parametrize(
    ("part", "lie"),
    [
        (1, lambda data: data.replace(b"add 1", b"add 9")),
        (1, lambda data: msgpack.encode(msgpack.decode(data)[1:])),
        (1, lambda data: msgpack.encode(msgpack.decode(data)[::-1])),
        (1, lambda data: b"\xc1"),
        (0, lambda data: msgpack.encode(replace(msgpack.decode(data, type=Interval), skipped={5: True}))),
    ],
    ids=["change", "omit", "reorder", "garbage", "skip"],
)
def test_backup_4_a_liar_changes_nothing(shop, part, lie):
    shop.client.twists[0] = lambda one: one._replace(data=(lie(*one.data),)) if (HISTORY, part) in one.paths else one
    for _ in range(5):
        shop.send(b"add 1")
    assert shop.back_up()["liars"] == [0] * part
    assert results(shop.history()) == list("12345")


@pytest.mark.parametrize(
    ("skip", "failed", "total"), [(True, [True, True, False], 1), ((1,), [False, True, False], 11)]
)
def test_backup_3_a_skipped_batch_or_dropped_operation_stays_out(shop, skip, failed, total):
    for replica in range(4):
        shop.group.core(replica).guard.attempts = Skipping({5: skip})
    assert shop.send(b"add 10", b"add 100") == 5
    shop.send(b"add 1")
    shop.back_up()
    assert [one["failed"] for one in shop.history()] == failed
    assert shop.restored_total("past") == total


def test_the_debugger_runs_a_dropped_operation(shop):
    for replica in range(4):
        shop.group.core(replica).guard.attempts = Skipping({5: (1,)})
    assert shop.send(b"add 1", b"add 10", b"add 100") == 5
    shop.back_up()
    archive = Archive(shop.folder, anchor_for(shop.folder, shop.keys, None), lambda share, what: None)
    playback = Playback(archive, archive.spans[0], None)
    with pytest.raises(ConfigurationError, match="ran no method"):  # a counter has no classes to stop in
        debug(playback, 5, 1, io.StringIO())
    assert playback.executor.service.execute(b"get", Context(b"", 0, b"", 0)) == b"11"


@pytest.mark.parametrize(("lost", "code"), [(2, 0), (3, 8)])
def test_lost_batches_are_a_gap_whose_ends_can_be_restored(shop, tmp_path, lost, code):
    for _ in range(4):
        shop.send(b"add 1")
    for log in shop.logs[:lost]:
        log.trim(0)
    made = shop.back_up(code=code)
    assert (made["has_batches"], made["gap"] is None) == (not code, not code)
    shop.send(b"add 1")
    shop.back_up()
    assert len(shop.spans()) == 1
    ends = made["after"] + 1, made["sequence_number"] + 1
    assert [shop.restored_total(f"end-{end}", "--before", end) for end in ends] == [0, 4]
    inside = shop.run("restore", tmp_path / "inside", "--before", ends[0] + 1, code=2 if code else 0)
    assert ("--before {} or --before {}".format(*ends) in inside.stderr) == bool(code)
    assert results(shop.history(code=code)) == list("5" if code else "12345")


def test_increments_are_removed_with_their_base(shop):
    shop.back_up()
    second = shop.back_up("--keep", "2")["sequence_number"]
    last = shop.back_up("--incremental", "--keep", "1")["sequence_number"]
    assert shop.spans() == [(4, last)]
    last = shop.back_up("--keep", "2")["sequence_number"]
    assert shop.spans() == [(second, last)]
    assert [Path(shop.back_up("--keep", "1")["file"])] == files_in(shop.folder)


def test_repeated_gaps_displace_no_old_backup(shop):
    def after_gap():
        for _ in range(4):
            shop.send(b"add 1")
        with patch.object(collection.Collector, "_start_after", side_effect=collection.Gap("it was restored")):
            return Path(shop.back_up("--incremental", "--keep", "2", code=8)["file"])

    shop.back_up("--keep", "2")
    after_gap()
    shop.back_up()
    old = set(files_in(shop.folder))
    for _ in range(3):
        assert {*old, after_gap()} == set(files_in(shop.folder))
    assert shop.restored_total("past") == 16
    regular = {Path(shop.back_up("--keep", "2")["file"]) for _ in range(2)}
    assert set(shop.folder.glob("*.backup")) == regular


@pytest.mark.parametrize(("hours", "suffix"), [(-1, ".increment"), (-3, ".backup"), (3, ".backup")])
def test_a_full_backup_is_made_when_it_is_due_or_the_last_is_from_the_future(shop, hours, suffix):
    (base,) = files_in(shop.folder)
    made = datetime.now(UTC) + timedelta(hours=hours)
    base.rename(base.with_name(f"{base.name.rpartition('-')[0]}-{made:%Y%m%dT%H%M%SZ}.backup"))
    assert shop.back_up("--incremental", "--full-after", "7200")["file"].endswith(suffix)
    assert len(shop.spans()) == 1


@pytest.mark.parametrize(
    "damage", [lambda data: data[:-200], lambda data: data.replace(b"add 2", b"add 3"), bytes.upper]
)
def test_a_damaged_file_is_refused_and_the_rest_stays_usable(shop, tmp_path, damage):
    shop.send(b"add 1")
    good = shop.back_up()["sequence_number"]
    number = shop.send(b"add 2")
    path = Path(shop.back_up()["file"])
    path.write_bytes(damage(path.read_bytes()))
    assert shop.spans(code=1) == [(4, good)]
    for words in (("history",), ("restore", tmp_path / "past"), ("restore", tmp_path / "past", "--before", number + 1)):
        refusal = shop.run(*words, code=1)
        assert path.name in refusal.stderr
        assert f"to {good} " in refusal.stderr
        assert "add 3" not in refusal.stdout
    assert shop.restored_total("past", "--before", number) == 1
    assert path.name in shop.back_up(code=8)["gap"]


def test_the_files_of_another_cluster_are_refused(shop, cluster):
    shop.back_up()
    shop.keys = cluster.path
    for words in (("verify",), ("history",), ("restore", shop.folder.with_name("past"))):
        assert "has no backup of the cluster" in shop.run(*words, code=1).stderr


def test_no_result_is_shown_or_restored_if_the_replay_differs(shop, tmp_path, monkeypatch):
    number, execute = shop.send(b"add 1"), CounterService.execute
    shop.back_up()
    monkeypatch.setattr(CounterService, "execute", lambda self, _, context: execute(self, b"add 2", context))
    assert results(shop.history(code=1)) == ["unproven: the replay differs"]
    refusal = shop.run("restore", tmp_path / "past", "--before", number + 1, code=1).stderr
    assert "unproven" in refusal
    assert "--before 5 or --before 9" in refusal


def test_a_halted_cluster_is_a_timeout_and_no_gap(shop):
    shop.client.access.mark = asyncio.Event().wait
    assert "nothing came" in shop.back_up("--incremental", "--timeout", "0.01", code=1)
