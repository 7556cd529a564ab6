"""A time names one position of a history, also after the clocks were wrong; otherwise it is refused."""

from datetime import UTC, datetime
from random import Random

import pytest

from quorate.messages.access import ResetTime
from support.core.history import Shop
from support.samples import long_except

SECOND, HOUR = 1_000_000, 3_600_000_000


def iso(microseconds):
    return datetime.fromtimestamp(microseconds / SECOND, UTC).isoformat()


def add(shop, amount=1, after=2 * SECOND):
    shop.group.wall += after
    return shop.send(b"add %d" % amount)


def be_ahead(shop, by, writes=1):
    """Write while the clocks are ahead, and once after they were corrected. Return the batches' numbers."""
    shop.group.wall += by
    numbers = [add(shop) for _ in range(writes)]
    shop.group.wall -= by
    return [*numbers, add(shop)]


@pytest.mark.parametrize("resets", [True, False])
@pytest.mark.parametrize("is_one_increment", [True, False])
@pytest.mark.parametrize("error", [HOUR, 30 * SECOND])
def test_a_time_that_the_clocks_once_skipped_is_the_later_one(shop, resets, is_one_increment, error):
    add(shop)
    be_ahead(shop, error)
    if not is_one_increment:
        shop.back_up()
    if resets:
        shop.administer(ResetTime())
    add(shop, 100)
    before = shop.group.wall + SECOND
    add(shop, 5000)
    add(shop, 0)
    shop.back_up()
    assert shop.restored_total("past", "--before", iso(before)) == 103
    (mistake,) = shop.history("--since", iso(before), "--until", iso(before + 2 * SECOND))
    assert mistake["operation"] == "add 5000"
    assert shop.restored_total("listed", "--before", mistake["time"]) == 103


@pytest.mark.parametrize("error", [HOUR, 30 * SECOND])
def test_a_time_that_occurred_twice_is_refused_with_both_positions(shop, tmp_path, error):
    twice = shop.group.wall + error + 3 * SECOND
    _, first, _ = be_ahead(shop, error, writes=2)
    shop.administer(ResetTime())
    shop.back_up()
    second = add(shop, after=error)
    shop.back_up()
    prefix = shop.group.configuration.incarnation[:8]
    for words in (("restore", tmp_path / "past", "--before"), ("history", "--since"), ("history", "--until")):
        assert f"{prefix}:{first} or {prefix}:{second}:" in shop.run(*words, iso(twice), code=2).stderr
    assert shop.restored_total("past", "--before", f"{prefix}:{second}") == 3
    assert len(shop.history("--since", f"{prefix}:{first}", "--until", f"{prefix}:{second}", "--grep", "add")) == 2


def test_a_time_that_recurs_after_the_last_backup_is_refused(shop, tmp_path, monkeypatch):
    twice = shop.group.wall + HOUR + 3 * SECOND
    be_ahead(shop, HOUR, writes=2)
    shop.back_up()
    monkeypatch.setattr("quorate.backup.history.positions.time_ns", lambda: 1000 * twice)
    assert "the folder lacks" in shop.run("restore", tmp_path / "past", "--before", iso(twice), code=2).stderr
    monkeypatch.setattr("quorate.backup.history.positions.time_ns", lambda: 1000 * shop.group.wall)
    assert shop.restored_total("past", "--before", iso(twice)) == 1


def test_a_time_at_which_the_clocks_were_wrong_is_refused(shop, tmp_path):
    meanwhile = shop.group.wall + 3 * SECOND
    first, _, corrected = be_ahead(shop, HOUR, writes=2)
    shop.back_up()
    refusal = shop.run("restore", tmp_path / "past", "--before", iso(meanwhile), code=2).stderr
    assert f":{first} or " in refusal
    assert f":{corrected}: " in refusal


def test_a_damaged_increment_spoils_only_its_own_times(shop, tmp_path):
    lost = shop.group.wall + 3 * SECOND
    add(shop)
    be_ahead(shop, HOUR)
    shop.administer(ResetTime())
    shop.back_up()
    damaged = max(shop.folder.glob("*.increment"))
    damaged.write_bytes(damaged.read_bytes()[:-50])
    shop.back_up(code=8)
    add(shop, 100)
    before = shop.group.wall + SECOND
    add(shop, 5000)
    shop.back_up()
    assert shop.restored_total("past", "--before", iso(before)) == 103
    assert damaged.name in shop.run("restore", tmp_path / "lost", "--before", iso(lost), code=1).stderr


def test_a_time_stays_with_its_history_if_the_numbers_are_used_again(shop, tmp_path):
    """As after all replicas have returned to snapshots: the incarnation is the same."""
    for _ in range(12):
        add(shop)
    shop.back_up()
    (tmp_path / "again").mkdir()
    again = Shop(tmp_path / "again")
    again.folder, again.group.wall = shop.folder, shop.group.wall
    add(again, 1000)
    again.back_up(code=8)
    number = [add(again) for _ in range(3)][-1]
    again.back_up()
    lost, later = (one for one in shop.history(code=8) if one["position"].endswith(f":{number}.0"))
    refusal = shop.run("restore", tmp_path / "past", "--before", number, code=2).stderr
    for name, entry in (("lost", lost), ("later", later)):
        assert entry["position"].removesuffix(".0") in refusal
        for field in ("time", "position"):
            assert shop.restored_total(name + field, "--before", entry[field]) == int(entry["result"]) - 1
    assert shop.restored_total("end") == 1003


@pytest.mark.parametrize("seed", long_except(range(3), [0]))
def test_the_listing_from_a_true_time_begins_with_the_next_write(shop, seed):
    """The judge is the true time. The clocks err by more than the test lasts, so no true time occurs twice."""
    random, moments = Random(seed), {}
    for _ in range(25):
        match random.randrange(6):
            case 0:
                be_ahead(shop, random.randrange(1, 1000) * HOUR, random.randrange(1, 3))
            case 1:
                shop.administer(ResetTime())
            case 2:
                shop.back_up(*random.choice([("--incremental",), ("--keep", "9")]))
            case _:
                time = shop.group.wall + SECOND
                moments[time] = add(shop, after=random.randrange(2, 50) * SECOND)
    shop.back_up()
    for time, number in moments.items():
        assert shop.history("--since", iso(time))[0]["position"].endswith(f":{number}.0")
