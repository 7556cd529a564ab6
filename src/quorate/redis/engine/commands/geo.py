"""Geospatial commands. Positions are stored as sorted set scores (see `places`)."""

from __future__ import annotations

from fractions import Fraction
from typing import Final

from quorate import features
from quorate.redis.engine.arguments import float_argument, integer_argument
from quorate.redis.engine.command import ONE_KEY, TWO_KEYS, Call, Command, Handler, Kind
from quorate.redis.engine.commands.coordinates import (
    LATITUDE_MAX,
    LONGITUDE_MAX,
    OF_THE_C_LIBRARY,
    PORTABLE,
    Area,
    Coordinates,
    Trigonometry,
    distance,
    place_of,
    score_of,
)
from quorate.redis.engine.commands.sorted_set_ranges import store
from quorate.redis.engine.commands.sorted_sets import read, zadd
from quorate.redis.engine.errors import SYNTAX, CommandError
from quorate.redis.engine.numbers import format_long_double
from quorate.redis.engine.reply import array, bulk, integer
from quorate.redis.engine.sorted_set import SortedSet
from quorate.redis.engine.work import A_NEW_BYTE

_UNITS: Final = {b"m": 1.0, b"km": 1000.0, b"ft": 0.3048, b"mi": 1609.34}
_ALPHABET: Final = b"0123456789bcdefghjkmnpqrstuvwxyz"
_UNKNOWN_MEMBER: Final = "ERR could not decode requested zset member"
_A_CANDIDATE: Final = 15_000
_A_PLACE: Final = 20_000
"""Costs of testing whether a member is in an area, and of formatting its coordinates."""


def _place_argument(longitude: bytes, latitude: bytes) -> Coordinates:
    place = Coordinates(float_argument(longitude), float_argument(latitude))
    if abs(place.longitude) > LONGITUDE_MAX or abs(place.latitude) > LATITUDE_MAX:
        raise CommandError(f"ERR invalid longitude,latitude pair {place.longitude:f},{place.latitude:f}")
    return place


def _unit_argument(text: bytes) -> float:
    metres = _UNITS.get(text.lower())
    if metres is None:
        raise CommandError("ERR unsupported unit provided. please use M, KM, FT, MI")
    return metres


def _trigonometry(call: Call) -> Trigonometry:
    return PORTABLE if call.keyspace.clock.state_format >= features.PORTABLE_TRIGONOMETRY else OF_THE_C_LIBRARY


def _coordinates(call: Call, place: Coordinates) -> bytes:
    texts = [format_long_double(Fraction(degrees)) for degrees in place]
    return array(b",%b\r\n" % text if call.dialect.version == 3 else bulk(text) for text in texts)


def geoadd(call: Call, arguments: list[bytes]) -> bytes:
    """GEOADD key [NX | XX] [CH] longitude latitude member [longitude latitude member ...]"""
    start = 2
    while start < len(arguments) and arguments[start].upper() in (b"NX", b"XX", b"CH"):
        start += 1
    options = {option.upper() for option in arguments[2:start]}
    if (len(arguments) - start) % 3 or {b"NX", b"XX"} <= options:
        raise CommandError(SYNTAX)
    pairs: list[bytes] = []
    for place in range(start, len(arguments), 3):
        longitude, latitude, member = arguments[place : place + 3]
        pairs += [b"%d" % score_of(_place_argument(longitude, latitude)), member]
    return zadd(call, [b"ZADD", *arguments[1:start], *pairs])


def geodist(call: Call, arguments: list[bytes]) -> bytes:
    """GEODIST key member1 member2 [M | KM | FT | MI]"""
    if len(arguments) > 5:
        raise CommandError(SYNTAX)
    unit = _unit_argument(arguments[4]) if len(arguments) == 5 else 1.0
    scores = read(call, arguments[1]).scores
    one, other = map(scores.get, arguments[2:4])
    if one is None or other is None:
        return call.dialect.null
    return bulk(b"%.4f" % (distance(place_of(one), place_of(other), _trigonometry(call)) / unit))


def geohash(call: Call, arguments: list[bytes]) -> bytes:
    """GEOHASH key [member [member ...]]"""
    scores = map(read(call, arguments[1]).scores.get, arguments[2:])
    return array(call.dialect.null if score is None else bulk(_geohash(score)) for score in scores)


def _geohash(score: float) -> bytes:
    """Return the 11-character geohash.org string. Redis has no bits for the last character, so it is always 0."""
    bits = score_of(place_of(score), latitude_max=90.0)
    return bytes(_ALPHABET[bits >> shift & 31] for shift in range(47, -1, -5)) + _ALPHABET[:1]


def geopos(call: Call, arguments: list[bytes]) -> bytes:
    """GEOPOS key [member [member ...]]"""
    scores = map(read(call, arguments[1]).scores.get, arguments[2:])
    return array(call.dialect.null_array if score is None else _coordinates(call, place_of(score)) for score in scores)


class _Search:
    """The parameters of a geospatial search, filled in as its options are parsed."""

    def __init__(self, members: SortedSet | None) -> None:
        self.members = members
        """The searched set, or None if absent."""
        self.centre: Coordinates | None = None
        self.size: tuple[float, float, bool] | None = None
        """Width and height in metres, and whether it is a circle."""
        self.unit = 1.0
        self.shown: set[bytes] = set()
        self.most = 0
        self.is_any = False
        self.order = b""
        self.target: bytes | None = None
        self.stores_distances = False

    def set_member(self, member: bytes) -> None:
        """Search around a member."""
        if self.members is None:
            self.centre = Coordinates(0.0, 0.0)  # the result is empty, but other argument errors are still reported
            return
        score = self.members.scores.get(member)
        if score is None:
            raise CommandError(_UNKNOWN_MEMBER)
        self.centre = place_of(score)

    def set_circle(self, radius: bytes, unit: bytes) -> None:
        """Search in a circle."""
        length = float_argument(radius, "ERR need numeric radius")
        if length < 0:
            raise CommandError("ERR radius cannot be negative")
        self.unit = _unit_argument(unit)
        self.size = 2 * length * self.unit, 2 * length * self.unit, True

    def set_box(self, width: bytes, height: bytes, unit: bytes) -> None:
        """Search in a rectangle."""
        across = float_argument(width, "ERR need numeric width")
        along = float_argument(height, "ERR need numeric height")
        if across < 0 or along < 0:
            raise CommandError("ERR height or width cannot be negative")
        self.unit = _unit_argument(unit)
        self.size = across * self.unit, along * self.unit, False

    def set_count(self, text: bytes) -> None:
        """Set the maximum number of results (COUNT)."""
        self.most = integer_argument(text)
        if self.most <= 0:
            raise CommandError("ERR COUNT must be > 0")


def _common_option(search: _Search, name: bytes, values: list[bytes]) -> int | None:
    """Apply an option shared by all searches. Return the number of values consumed, or None if it is unknown."""
    if name in (b"WITHDIST", b"WITHHASH", b"WITHCOORD"):
        search.shown.add(name)
    elif name == b"ANY":
        search.is_any = True
    elif name in (b"ASC", b"DESC"):
        search.order = name
    elif name == b"COUNT" and values:
        search.set_count(values[0])
        return 1
    else:
        return None
    return 0


def _own_option(search: _Search, name: bytes, values: list[bytes], may_store_distances: bool) -> int | None:
    """Like `_common_option`, for the options specific to GEOSEARCH and GEOSEARCHSTORE."""
    if name == b"FROMMEMBER" and search.centre is None and values:
        search.set_member(values[0])
        return 1
    if name == b"FROMLONLAT" and search.centre is None and len(values) >= 2:
        search.centre = _place_argument(*values[:2])
        return 2
    if name == b"BYRADIUS" and search.size is None and len(values) >= 2:
        search.set_circle(*values[:2])
        return 2
    if name == b"BYBOX" and search.size is None and len(values) >= 3:
        search.set_box(*values[:3])
        return 3
    if name == b"STOREDIST" and may_store_distances:
        search.stores_distances = True
        return 0
    return None


def _search(may_store: bool) -> Handler:
    def search_area(call: Call, arguments: list[bytes]) -> bytes:
        """Find members in a circle or a rectangle."""
        source, *options = arguments[1 + may_store :]
        search = _Search(call.database.read(source, SortedSet))
        search.target = arguments[1] if may_store else None
        place = 0
        while place < len(options):
            name, values = options[place].upper(), options[place + 1 : place + 4]
            taken = _common_option(search, name, values)
            if taken is None:
                taken = _own_option(search, name, values, may_store)
            if taken is None:
                raise CommandError(SYNTAX)
            place += 1 + taken
        command = arguments[0]
        if search.target is None or not search.shown:  # report errors in the same order as redis-server
            if search.centre is None:
                raise CommandError(b"ERR exactly one of FROMMEMBER or FROMLONLAT can be specified for " + command)
            if search.size is None:
                raise CommandError(b"ERR exactly one of BYRADIUS and BYBOX can be specified for " + command)
        return _answer(call, search, "GEOSEARCHSTORE")

    return search_area


def _radius(from_member: bool, may_store: bool) -> Handler:
    def search_radius(call: Call, arguments: list[bytes]) -> bytes:
        """Find members in a circle."""
        search = _Search(call.database.read(arguments[1], SortedSet))
        if from_member:
            search.set_member(arguments[2])
        else:
            search.centre = _place_argument(*arguments[2:4])
        start = 3 if from_member else 4
        search.set_circle(*arguments[start : start + 2])
        place = start + 2
        while place < len(arguments):
            name, values = arguments[place].upper(), arguments[place + 1 : place + 2]
            taken = _common_option(search, name, values)
            if taken is None and name in (b"STORE", b"STOREDIST") and values and may_store:
                search.target, search.stores_distances, taken = values[0], name == b"STOREDIST", 1
            if taken is None:
                raise CommandError(SYNTAX)
            place += 1 + taken
        return _answer(call, search, "STORE option in GEORADIUS")

    return search_radius


def _answer(call: Call, search: _Search, storing: str) -> bytes:
    if search.target is not None and search.shown:
        raise CommandError(f"ERR {storing} is not compatible with WITHDIST, WITHHASH and WITHCOORD options")
    if search.is_any and not search.most:
        raise CommandError("ERR the ANY argument requires COUNT argument")
    assert search.centre is not None
    assert search.size is not None
    area, members = Area(search.centre, *search.size, _trigonometry(call)), search.members or SortedSet()
    candidates = area.candidates(members)
    call.work.spend(_A_CANDIDATE * sum(map(len, candidates)))
    found = list(area.members(members, candidates))
    if search.order or (search.most and not search.is_any):
        found = area.nearest_first(found)[:: -1 if search.order == b"DESC" else 1]
    found = found[: search.most or None]
    call.work.spend(_A_PLACE * len(found) * (b"WITHCOORD" in search.shown))
    if search.target is not None:
        call.work.spend(A_NEW_BYTE * sum(len(name) for _, name, _ in found))
        in_units = search.stores_distances
        scored = [(name, area.distance_of(score) / search.unit if in_units else score) for _, name, score in found]
        store(call, search.target, scored)
        return integer(len(scored))
    if not search.shown:
        return array(bulk(member) for _, member, _ in found)
    return array(_describe(call, search, area, score, member) for _, member, score in found)


def _describe(call: Call, search: _Search, area: Area, score: float, member: bytes) -> bytes:
    parts = [bulk(member)]
    if b"WITHDIST" in search.shown:
        parts.append(bulk(b"%.4f" % (area.distance_of(score) / search.unit)))
    if b"WITHHASH" in search.shown:
        parts.append(integer(int(score)))
    if b"WITHCOORD" in search.shown:
        parts.append(_coordinates(call, place_of(score)))
    return array(parts)


COMMANDS: list[Command] = [
    Command("geoadd", geoadd, -5, Kind.WRITE, ONE_KEY, 2),
    Command("geodist", geodist, -4, Kind.READ, ONE_KEY, 2),
    Command("geohash", geohash, -2, Kind.READ, ONE_KEY, 2),
    Command("geopos", geopos, -2, Kind.READ, ONE_KEY, 2),
    Command("georadius", _radius(from_member=False, may_store=True), -6, Kind.WRITE, ONE_KEY, 2),
    Command("georadius_ro", _radius(from_member=False, may_store=False), -6, Kind.READ, ONE_KEY, 2),
    Command("georadiusbymember", _radius(from_member=True, may_store=True), -5, Kind.WRITE, ONE_KEY, 2),
    Command("georadiusbymember_ro", _radius(from_member=True, may_store=False), -5, Kind.READ, ONE_KEY, 2),
    Command("geosearch", _search(may_store=False), -7, Kind.READ, ONE_KEY, 2),
    Command("geosearchstore", _search(may_store=True), -8, Kind.WRITE, TWO_KEYS, 2),
]
