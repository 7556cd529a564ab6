"""CLIENT TRACKING, CACHING, TRACKINGINFO and GETREDIR: the commands for client-side caching."""

from __future__ import annotations

from itertools import permutations
from typing import Final

from quorate.redis.engine.errors import NOT_AN_INTEGER, SYNTAX, CommandError
from quorate.redis.engine.numbers import parse_integer
from quorate.redis.gateway import replies
from quorate.redis.gateway.roster import Roster
from quorate.redis.gateway.session import Session
from quorate.redis.gateway.tracking import Tracking

_SOURCE_BYTES: Final = 8


def turns_on(arguments: list[bytes]) -> bool:
    """Whether this is CLIENT TRACKING ON, which needs a request to the cluster."""
    return len(arguments) > 2 and arguments[1].upper() == b"TRACKING" and arguments[2].upper() == b"ON"


def read_tracking(session: Session, roster: Roster, words: list[bytes]) -> Tracking:
    """Parse the options of CLIENT TRACKING. Raises CommandError."""
    tracking = Tracking(roster.tracker_of(session.user))
    rest = iter(words)
    for word in rest:
        match option := word.upper():
            case b"BCAST":
                tracking.is_broadcast = True
            case b"OPTIN" | b"OPTOUT":
                if tracking.choice not in (b"", option):
                    raise CommandError("ERR You can't specify both OPTIN mode and OPTOUT mode")
                tracking.choice = option
            case b"NOLOOP":
                tracking.source = roster.run_id + session.number.to_bytes(_SOURCE_BYTES, "big")
            case b"PREFIX" if (prefix := next(rest, None)) is not None:
                tracking.prefixes.append(prefix)
            case b"REDIRECT" if (text := next(rest, None)) is not None:
                tracking.redirect = _redirect_in(text, roster)
            case _:
                raise CommandError(SYNTAX)
    _check(tracking, session.tracking)
    return tracking


def _redirect_in(text: bytes, roster: Roster) -> int:
    number = parse_integer(text)
    if number is None:
        raise CommandError(NOT_AN_INTEGER)
    if number not in roster.sessions:
        raise CommandError("ERR The client ID you want redirect to does not exist")
    return number


def _check(tracking: Tracking, present: Tracking | None) -> None:
    """Validate new tracking options against the client's *present* ones, and add those prefixes to *tracking*.

    Raises CommandError on a conflict.
    """
    if tracking.prefixes and not tracking.is_broadcast:
        raise CommandError("ERR PREFIX option requires BCAST mode to be enabled")
    if present is not None and present.is_broadcast != tracking.is_broadcast:
        raise CommandError(
            "ERR You can't switch BCAST mode on/off before disabling tracking for this client, and then re-enabling it "
            "with a different mode."
        )
    if tracking.is_broadcast and tracking.choice:
        raise CommandError("ERR OPTIN and OPTOUT are not compatible with BCAST")
    if present is not None and present.choice and tracking.choice not in (b"", present.choice):
        raise CommandError(
            "ERR You can't switch OPTIN/OPTOUT mode before disabling tracking for this client, and then re-enabling it "
            "with a different mode."
        )
    for old in present.prefixes if present else ():
        for new in tracking.prefixes:
            if old.startswith(new) or new.startswith(old):
                raise CommandError(
                    b"ERR Prefix '%b' overlaps with an existing prefix '%b'. Prefixes for a single client must not "
                    b"overlap." % (new, old)
                )
    for one, other in permutations(tracking.prefixes, 2):
        if other.startswith(one):
            raise CommandError(
                b"ERR Prefix '%b' overlaps with another provided prefix '%b'. Prefixes for a single client must not "
                b"overlap." % (one, other)
            )
    tracking.prefixes[:0] = present.prefixes if present else ()


def answer_tracking(session: Session, roster: Roster, arguments: list[bytes]) -> bytes:
    """Handle CLIENT TRACKING OFF. ON needs a cluster request, so `Connection` handles it, and MULTI refuses it."""
    if turns_on(arguments):
        raise CommandError("ERR quorate: send CLIENT TRACKING ON before MULTI")
    if arguments[2].upper() != b"OFF":
        raise CommandError(SYNTAX)
    read_tracking(session, roster, arguments[3:])  # redis-server validates the options even for OFF
    session.stop_tracking()
    return replies.OK


def answer_caching(session: Session, roster: Roster, arguments: list[bytes]) -> bytes:
    """CLIENT CACHING YES | NO: whether to track the keys of the next command."""
    tracking = session.tracking
    if tracking is None or not tracking.choice:
        raise CommandError(
            "ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT mode "
            "enabled"
        )
    choice = {b"YES": b"OPTIN", b"NO": b"OPTOUT"}.get(arguments[2].upper())
    if choice is None:
        raise CommandError(SYNTAX)
    if choice != tracking.choice:
        raise CommandError(
            b"ERR CLIENT CACHING %b is only valid when tracking is enabled in %b mode." % (arguments[2].upper(), choice)
        )
    tracking.is_next_chosen = True
    return replies.OK


def answer_getredir(session: Session, roster: Roster, arguments: list[bytes]) -> bytes:
    """CLIENT GETREDIR: the REDIRECT target's id, 0 if there is none, or -1 if tracking is off."""
    return replies.integer(-1 if session.tracking is None else session.tracking.redirect)


def answer_trackinginfo(session: Session, roster: Roster, arguments: list[bytes]) -> bytes:
    """CLIENT TRACKINGINFO"""
    tracking = session.tracking
    flags = [b"off"]
    if tracking is not None:
        chosen = {b"OPTIN": b"caching-yes", b"OPTOUT": b"caching-no"}.get(tracking.choice, b"")
        parts = {
            b"on": True,
            b"bcast": tracking.is_broadcast,
            tracking.choice.lower(): bool(tracking.choice),
            chosen: tracking.is_next_chosen,
            b"noloop": bool(tracking.source),
            b"broken_redirect": tracking.is_redirect_broken,
        }
        flags = [flag for flag, is_on in parts.items() if is_on]
    description = {
        b"flags": replies.strings(flags, session.protocol),
        b"redirect": answer_getredir(session, roster, arguments),
        b"prefixes": replies.strings(tracking.prefixes if tracking else (), 2),
    }
    return replies.mapping(description, session.protocol)
