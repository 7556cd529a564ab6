"""Words that depend on a number."""

from __future__ import annotations

from quorate.text.wording import counted


def test_one_is_not_many() -> None:
    assert [counted(count, "seed") for count in (0, 1, 2, 2000)] == [
        "0 seeds",
        "1 seed",
        "2 seeds",
        "2,000 seeds",
    ]
