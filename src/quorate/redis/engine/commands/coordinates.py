"""Encodes geographic positions as sorted set scores, as in Redis.

A score interleaves 26 bits of latitude with 26 bits of longitude. Nearby positions mostly have similar scores, so a
search scans only a few score ranges.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Iterator
from functools import cache, lru_cache
from math import degrees, pi, sqrt
from typing import Final, NamedTuple

from quorate.redis.engine import portable_math
from quorate.redis.engine.sorted_set import SortedSet

EARTH_RADIUS: Final = 6372797.560856
"""The Earth's radius in metres, as used by Redis."""
LONGITUDE_MAX: Final = 180.0
LATITUDE_MAX: Final = 85.05112878
"""Maximum storable latitude."""
_STEPS: Final = 26
_CELLS: Final = 1 << _STEPS
_RADIAN: Final = pi / 180.0
_MARGIN: Final = 1e-6
"""Degrees added around a search area, so that rounding excludes no member."""
_TOLERANCE_METRES: Final = 1e-3
"""A thousand times the error that the C library's rounding causes in a distance."""
_NEAR_ANTIPODE_METRES: Final = 19e6
"""From this distance on, the arcsine magnifies that error."""
_spread: Final = [sum((number >> bit & 1) << 2 * bit for bit in range(8)) for number in range(256)]
"""Lookup table that spreads the bits of a byte over the even bit positions."""


class Trigonometry(NamedTuple):
    """The functions that distances are computed with."""

    sin: Callable[[float], float]
    cos: Callable[[float], float]
    asin: Callable[[float], float]


PORTABLE: Final = Trigonometry(portable_math.sin, lru_cache(4)(portable_math.cos), portable_math.asin)
"""Trigonometry with identical results on every machine. `cos` is cached, as a search repeats it for its centre."""
OF_THE_C_LIBRARY: Final = Trigonometry(math.sin, math.cos, math.asin)
"""The platform's functions, used before state format 3."""


class Coordinates(NamedTuple):
    """A geographic position, in degrees."""

    longitude: float
    latitude: float


def _interleave(even: int, odd: int) -> int:
    """Interleave the bits of two numbers."""
    result = 0
    for byte in range(4):
        pair = _spread[even >> 8 * byte & 255] | _spread[odd >> 8 * byte & 255] << 1
        result |= pair << 16 * byte
    return result


def score_of(place: Coordinates, latitude_max: float = LATITUDE_MAX) -> int:
    """Encode a position as a 52-bit geohash score."""
    latitude = (place.latitude + latitude_max) / (2 * latitude_max) * (1 << _STEPS)
    longitude = (place.longitude + LONGITUDE_MAX) / (2 * LONGITUDE_MAX) * (1 << _STEPS)
    return _interleave(int(latitude), int(longitude))


def place_of(score: float) -> Coordinates:
    """Decode a score to the centre of its cell. Scores are clamped, because ZADD can set any, even infinity."""
    bits = f"{int(score if 0 <= score < 2**64 else 0 if score < 0 else 2**64 - 1):064b}"
    longitude, latitude = _middle(int(bits[::2], 2), LONGITUDE_MAX), _middle(int(bits[1::2], 2), LATITUDE_MAX)
    return Coordinates(longitude, latitude)


def _middle(number: int, most: float) -> float:
    low, high = -most + number / _CELLS * (2 * most), -most + (number + 1) / _CELLS * (2 * most)
    return (low + high) / 2 if number < _CELLS else most


def distance(one: Coordinates, other: Coordinates, trigonometry: Trigonometry = PORTABLE) -> float:
    """Return the great-circle distance in metres."""
    sin, cos, asin = trigonometry
    across = sin((other.longitude * _RADIAN - one.longitude * _RADIAN) / 2)
    if across == 0.0:
        return EARTH_RADIUS * abs(other.latitude * _RADIAN - one.latitude * _RADIAN)
    latitudes = one.latitude * _RADIAN, other.latitude * _RADIAN
    along = sin((latitudes[1] - latitudes[0]) / 2)
    half_chord = sqrt(along * along + cos(latitudes[0]) * cos(latitudes[1]) * across * across)
    return 2.0 * EARTH_RADIUS * asin(min(half_chord, 1.0))


Found = tuple[float, bytes, float]
"""A member in an area: its estimated distance from the centre, its name and its score. An estimate may differ between
machines, so it must never reach a reply."""


class Area(NamedTuple):
    """A search area: a circle or a rectangle."""

    centre: Coordinates
    width: float
    """The width in metres, or a circle's diameter."""
    height: float
    is_circle: bool
    trigonometry: Trigonometry = PORTABLE

    def distance_of(self, score: float) -> float:
        """Return the exact distance from the centre, in metres."""
        return distance(self.centre, place_of(score), self.trigonometry)

    def _estimate(self, one: Coordinates, other: Coordinates, limit: float = -math.inf) -> float:
        """Return a distance that is within the tolerance of the exact one, and on the same side of *limit*.

        Portable trigonometry is twenty times slower, so it is used only where the last digits could matter.
        """
        metres = distance(one, other, OF_THE_C_LIBRARY)
        is_certain = metres < _NEAR_ANTIPODE_METRES and abs(metres - limit) > _TOLERANCE_METRES
        return metres if is_certain else distance(one, other, self.trigonometry)

    def _estimate_inside(self, place: Coordinates) -> float | None:
        """Estimate the distance from the centre, or return None if *place* is outside the area."""
        reach = self.width / 2
        if self.is_circle:
            metres = self._estimate(self.centre, place, reach)
            return metres if metres <= reach else None
        if EARTH_RADIUS * abs(place.latitude * _RADIAN - self.centre.latitude * _RADIAN) > self.height / 2:
            return None
        if self._estimate(place, Coordinates(self.centre.longitude, place.latitude), reach) > reach:
            return None
        return self._estimate(self.centre, place)

    def candidates(self, members: SortedSet) -> list[range]:
        """Return the rank ranges that may lie in the search area."""
        return [range(*(members.count_before((float(end), b"")) for end in ends)) for ends in self._ranges()]

    def members(self, members: SortedSet, candidates: list[range]) -> Iterator[Found]:
        """Yield each candidate inside the area."""
        for ranks in candidates:
            for score, member in members.ordered[ranks.start : ranks.stop]:
                if (metres := self._estimate_inside(place_of(score))) is not None:
                    yield metres, member, score

    def nearest_first(self, members: Iterable[Found]) -> list[Found]:
        """Sort by exact distance, and then by name."""
        found = sorted(members)
        close = [at for at in range(1, len(found)) if found[at][0] - found[at - 1][0] <= _TOLERANCE_METRES]
        exact = cache(self.distance_of)  # many members may share a place
        for at in {*close, *(at - 1 for at in close)}:
            found[at] = exact(found[at][2]), *found[at][1:]
        return sorted(found)

    def _ranges(self) -> list[tuple[int, int]]:
        """Return sorted, disjoint score ranges that cover the area."""
        sin, cos, asin = self.trigonometry
        high = degrees(self.height / 2 / EARTH_RADIUS) + _MARGIN
        south, north = self.centre.latitude - high, self.centre.latitude + high
        wide = 180.0
        if max(-south, north) < 90:
            part = sin(min(self.width / 4 / EARTH_RADIUS, pi / 2)) / cos(max(-south, north) * _RADIAN)
            wide = 2 * degrees(asin(part)) + _MARGIN if part < 1 else 180.0
        west, east = self.centre.longitude - wide, self.centre.longitude + wide
        ranges = _ranges_between(west, min(east, 180.0), south, north)
        if west < -180:  # the area lies on both sides of the date line
            ranges |= _ranges_between(west + 360, 180.0, south, north)
        if east > 180:
            ranges |= _ranges_between(-180.0, east - 360, south, north)
        apart: list[tuple[int, int]] = []
        for start, stop in sorted(ranges, key=lambda each: (each[0], -each[1])):
            if not apart or start >= apart[-1][1]:  # else a larger cell holds this one
                apart.append((start, stop))
        return apart


def _ranges_between(west: float, east: float, south: float, north: float) -> set[tuple[int, int]]:
    """Return the score ranges of the cells that cover a rectangle. The cell size is chosen so that four suffice."""
    west, south, north = max(west, -180.0), max(south, -LATITUDE_MAX), min(north, LATITUDE_MAX)
    steps = _STEPS
    while steps and (360 / (1 << steps) < east - west or 2 * LATITUDE_MAX / (1 << steps) < north - south):
        steps -= 1
    columns = {_cell((longitude + 180) / 360, steps) for longitude in (west, east)}
    rows = {_cell((latitude + LATITUDE_MAX) / (2 * LATITUDE_MAX), steps) for latitude in (south, north)}
    unused = 2 * (_STEPS - steps)
    starts = {_interleave(row, column) << unused for row in rows for column in columns}
    return {(start, start + (1 << unused)) for start in starts}


def _cell(share: float, steps: int) -> int:
    return min(max(int(share * (1 << steps)), 0), (1 << steps) - 1)
