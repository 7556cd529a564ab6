"""Times, sizes, durations and password files are read as people type them, or refused with the cause."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta, timezone
from pathlib import Path

import click
import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorate.cli.common.archives import parse_time
from quorate.cli.common.options import Seconds
from quorate.cli.settings import parse_setting
from quorate.errors import ConfigurationError
from quorate.gateways.passwords import read_password


def microseconds(time: datetime) -> int:
    return (time - datetime.fromtimestamp(0, UTC)) // timedelta(microseconds=1)


@pytest.mark.parametrize(
    ("text", "clock"),
    [
        ("2027-03-13T14:07:12Z", "14:07:12"),
        ("2027-03-13t14:07z", "14:07"),
        ("2027-03-13T14Z", "14:00"),
        ("2027-03-13T15+01", "14:00"),
        ("2027-03-13T07-07:00", "14:00"),
        ("2027-03-13 14:07:12 UTC", "14:07:12"),
        (" 2027-03-13_14:07 GMT ", "14:07"),
        ("2027-03-13 15:07:12 +0100", "14:07:12"),
        ("2027-03-13 09:07:12.25-05", "14:07:12.25"),
        ("2027-03-13T19:52:12,123456789+05:45", "14:07:12.123456"),
        ("20270313T140712Z", "14:07:12"),
        ("2027-W10-6T14:07Z", "14:07"),
    ],
)
def test_times_are_read(text: str, clock: str) -> None:
    assert parse_time(text) == microseconds(datetime.fromisoformat(f"2027-03-13T{clock}Z"))


@given(st.datetimes(), st.integers(-12 * 60, 14 * 60), st.sampled_from("T _"))
def test_every_time_that_python_writes_is_read(local: datetime, minutes: int, separator: str) -> None:
    time = local.replace(tzinfo=timezone(timedelta(minutes=minutes)))

    assert parse_time(time.isoformat(separator)) == microseconds(time)


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ("2027-03-13_14-07", "is no time such as"),
        ("2027-03-13_14-07-12", "is no time such as"),
        ("2027-03-13T14.07Z", "is no time such as"),
        ("2027-03-13T14:07.5Z", "is no time such as"),
        ("2027-03-13 14:07 CST", "is no time such as"),
        ("2027-03-13 14:07 UTC+1", "is no time such as"),
        ("2027-03-13T14:07+01:75", "is no time such as"),
        ("2027-03-13+01:00", "is no time such as"),
        ("03/04/2027 14:07Z", "is no time such as"),
        ("2027-03-13 14:00-15:00", "no time zone has the offset -15:00"),
        ("2027-03-13 14:07", "has no time zone: write 2027-03-13T14:07Z"),
        ("2027-03-13", "has no time zone: write 2027-03-13T00:00Z"),
        ("2027-02-30T14:07Z", "day"),
    ],
)
def test_doubtful_times_are_refused(text: str, cause: str) -> None:
    with pytest.raises(click.BadParameter, match=cause):
        parse_time(text)


@pytest.mark.parametrize(
    ("text", "value"),
    [
        ("call_cpu_ms=60000", 60_000),
        ("call_cpu_ms=60.0", 60),
        ("call_cpu_ms=5s", 5000),
        ("call_cpu_ms=1.5 min", 90_000),
        ("call_cpu_ms=0ms", 0),
        ("history_bytes=10GiB", 10 << 30),
        ("history_bytes=10gb", 10 << 30),
        ("history_bytes=4096 B", 4096),
        ("history_bytes=10_000_000_000", 10**10),
        ("history_bytes=1e10", 10**10),
        ("client_bytes_per_second=1.5M", 3 << 19),
        ("checkpoint_interval=256", 256),
        ("multi_party=true", True),
        ('durability="async"', "async"),
    ],
)
def test_settings_are_read(text: str, value: object) -> None:
    assert parse_setting(text)[1] == value


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ("call_cpu_ms=60.000", "ambiguous"),
        ("call_cpu_ms=60,000", "ambiguous"),
        ("call_cpu_ms=0.5ms", "whole number of milliseconds"),
        ("call_cpu_ms=5M", "a duration such as 5s"),
        ("call_cpu_ms=-1", "not negative"),
        ("call_cpu_ms=", "whole number"),
        ("history_bytes=1,5G", "a size such as"),
        ("history_bytes=5s", "a size such as"),
        ("history_bytes=2T", "<= 1099511627776"),
        ("checkpoint_interval=1k", "whole number"),
    ],
)
def test_doubtful_settings_are_refused(text: str, cause: str) -> None:
    with pytest.raises(ConfigurationError, match=cause):
        parse_setting(text)


@pytest.mark.parametrize(("text", "seconds"), [("90", 90), (".5", 0.5), ("500ms", 0.5), ("5m", 300), ("1d", 86_400)])
def test_options_in_seconds_take_units(text: str, seconds: float) -> None:
    assert Seconds().convert(text, None, None) == seconds


@pytest.mark.parametrize("text", ["0s", "-1", "nan", "inf", "1,5", "1h30m", "5M", ""])
def test_other_durations_are_refused(text: str) -> None:
    with pytest.raises(click.BadParameter):
        Seconds().convert(text, None, None)


def password_in(folder: Path, content: bytes) -> bytes | None:
    (folder / "cluster.toml").touch()
    (folder / "http.token").touch(0o600)
    (folder / "http.token").write_bytes(content)
    return read_password(folder, "http.token")


@pytest.mark.parametrize(
    ("content", "password"),
    [
        (b"\xef\xbb\xbf0123abcd\r\n", b"0123abcd"),
        (b"0123abcd\n# since March\n", b"0123abcd"),
        (b"#0123abcd\n\n", b"#0123abcd"),
        (b"two words", b"two words"),
        (b"\xe4\xf6\n", b"\xe4\xf6"),
    ],
)
def test_password_files_are_read(tmp_path: Path, content: bytes, password: bytes) -> None:
    assert password_in(tmp_path, content) == password


@pytest.mark.parametrize(
    ("content", "cause"),
    [
        (b"# gateway token\n0123abcd\n", "comment"),
        (b"\xef\xbb\xbf#token\n0123abcd\n", "comment"),
        (b"# put the token here\n", "comment"),
        (b"0123abcd  # production\n", "comment"),
        (b"0123abcd \r\n", "white space"),
        (b"\t0123abcd\n", "white space"),
        ("0123abcd\N{NO-BREAK SPACE}\n".encode(), "white space"),
        ("0123abcd\r\n".encode("utf-16"), "UTF-16"),
        (b"", "empty first line"),
    ],
)
def test_doubtful_password_files_are_refused(tmp_path: Path, content: bytes, cause: str) -> None:
    with pytest.raises(ConfigurationError, match=cause):
        password_in(tmp_path, content)
