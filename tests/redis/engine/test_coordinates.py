"""Commands on places: the same answers as redis-server gives, and the same members found."""

from __future__ import annotations

from pathlib import Path
from random import Random
from typing import Any

import hiredis
import pytest


@pytest.mark.parametrize("protocol", [2, 3])
def test_places_are_answered_as_by_redis(protocol: int, oracle: Any, new_subject: Any) -> None:
    oracle.start_over(protocol)
    subject = new_subject(protocol)
    for line in (Path(__file__).parent / "places.txt").read_text().splitlines():
        assert subject.ask(*line.split()) == oracle.ask(*line.split()), line


def test_a_search_finds_the_same_members_as_redis(oracle: Any, new_subject: Any) -> None:
    """Also near the poles and on both sides of the date line. (On the line itself redis-server misses some.)"""
    oracle.start_over(2)
    subject = new_subject(2)
    source = Random(5)

    def both(*words: object) -> list[Any]:
        answers = []
        for server in (oracle, subject):
            reader = hiredis.Reader()
            reader.feed(server.ask(*words))
            answers.append(reader.gets())
        return answers

    def place() -> tuple[float, float]:
        longitude = source.choice([source.uniform(-180, 180), source.uniform(178, 180), source.uniform(10, 12)])
        latitude = source.choice([source.uniform(-85, 85), source.uniform(84, 85), source.uniform(40, 42)])
        return longitude, latitude

    for number in range(1500):
        assert both("GEOADD", "places", *place(), f"m{number}") == [1, 1]
    for _ in range(200):
        metres = [10 ** source.uniform(0, 7.3) for _ in range(2)]
        area = source.choice([["BYRADIUS", metres[0], "m"], ["BYBOX", *metres, "m"]])
        expected, found = both("GEOSEARCH", "places", "FROMLONLAT", *place(), *area, "WITHDIST", "WITHHASH")
        assert sorted(found) == sorted(expected), area


def test_a_search_looks_only_where_something_can_be(new_subject: Any) -> None:
    """The scores of a small area are in few ranges, however many members there are elsewhere."""
    from quorate.redis.engine.commands.coordinates import Area, Coordinates

    ranges = Area(Coordinates(13.4, 52.5), 2000.0, 2000.0, True)._ranges()
    assert 1 <= len(ranges) <= 4
    assert sum(stop - start for start, stop in ranges) < 2**52 / 10**6
