"""Commands on places: the same answers as redis-server gives, and the same members found."""

from __future__ import annotations

import math
from pathlib import Path
from random import Random
from typing import Any

import hiredis
import pytest

from quorate.redis.engine.commands import coordinates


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
    ranges = coordinates.Area(coordinates.Coordinates(13.4, 52.5), 2000.0, 2000.0, True)._ranges()
    assert 1 <= len(ranges) <= 4
    assert sum(stop - start for start, stop in ranges) < 2**52 / 10**6


@pytest.mark.parametrize("seed", range(3))
def test_no_answer_depends_on_how_the_c_library_rounds(new_subject: Any, monkeypatch: Any, seed: int) -> None:
    """Mirrored places are equally far but for the last digits, and each lies exactly on the edge of a search."""
    subject, source = new_subject(2), Random(seed)
    longitude, latitude = 0, source.uniform(-80, 80)
    for number in range(12):
        east, north = source.choice([(source.random(), latitude), (180 - source.random() / 1e5, -latitude)])
        subject.ask("GEOADD", "places", east, north, f"e{number}", -east, north, f"w{number}", east, north, number)
    centre = coordinates.Coordinates(longitude, latitude)
    scores = subject.service._keyspace.databases[0].find(b"places").value.scores.values()
    reaches = {coordinates.distance(centre, coordinates.place_of(score)) for score in scores}
    areas = [area for one in reaches for area in (["BYRADIUS", one], ["BYBOX", 2 * one, 5e7])]

    def answers() -> list[bytes]:
        found = []
        for area in areas:
            search = ["places", "FROMLONLAT", *centre, *area, "m"]
            found += [subject.ask("GEOSEARCH", *search, *more) for more in (["DESC", "WITHDIST"], ["COUNT", 5])]
            subject.ask("GEOSEARCHSTORE", "near", *search, "STOREDIST")
            found.append(subject.ask("ZRANGE", "near", 0, -1, "WITHSCORES"))
        return found

    def careless(function: Any) -> Any:
        return lambda x: function(x) * (1 + source.uniform(-1e-15, 1e-15))

    monkeypatch.setattr(coordinates, "OF_THE_C_LIBRARY", coordinates.PORTABLE)
    exact = answers()
    monkeypatch.setattr(coordinates, "OF_THE_C_LIBRARY", tuple(map(careless, (math.sin, math.cos, math.asin))))

    assert answers() == exact
    assert any(b"e1" in answer for answer in exact)
