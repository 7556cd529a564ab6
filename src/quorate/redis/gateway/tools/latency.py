"""LATENCY: latency spikes and per-command histograms."""

from __future__ import annotations

from typing import Final

from quorate.redis.engine.command import subcommand_of
from quorate.redis.gateway import replies
from quorate.redis.gateway.roster import Roster
from quorate.redis.gateway.session import Session

_EVENT: Final = b"command"
"""The only event that a gateway can see: a command that took longer than `latency-monitor-threshold` milliseconds."""
_ARITIES: Final = {b"doctor": 2, b"graph": 3, b"help": 2, b"histogram": -2, b"history": 3, b"latest": 2, b"reset": -2}
_HELP: Final = (
    b"LATENCY <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
    b"DOCTOR",
    b"    Return a human readable latency analysis report.",
    b"GRAPH <event>",
    b"    Return the samples of an event as lines of text.",
    b"HISTORY <event>",
    b"    Return time-latency samples for the <event> class. There is one event: command.",
    b"LATEST",
    b"    Return the latest latency samples for all events.",
    b"RESET [<event> ...]",
    b"    Reset latency data of one or more <event> classes.",
    b"    (default: reset all data for all event classes)",
    b"HISTOGRAM [COMMAND ...]",
    b"    Return a cumulative distribution of commands latency in histogram format.",
    b"HELP",
    b"    Prints this help.",
)


def answer_latency(session: Session, roster: Roster, arguments: list[bytes]) -> bytes:
    """The reply to LATENCY."""
    log = roster.journal.slow_log
    events = [argument.lower() for argument in arguments[2:]]
    samples = log.samples if not events or _EVENT in events else {}
    match subcommand_of(arguments, _ARITIES):
        case b"latest":
            if not samples:
                return replies.array([])
            second, milliseconds = list(samples.items())[-1]
            numbers = map(replies.integer, (second, milliseconds, log.slowest))
            return replies.array([replies.array([replies.bulk(_EVENT), *numbers])])
        case b"history":
            pairs = [replies.array([replies.integer(number) for number in pair]) for pair in samples.items()]
            return replies.array(pairs)
        case b"reset":
            is_there = bool(samples)
            if is_there:
                log.forget_samples()
            return replies.integer(is_there)
        case b"histogram":
            return _histogram(session, roster, events)
        case b"graph":
            return replies.verbatim(_graph(samples), session.protocol)
        case b"doctor":
            return replies.verbatim(_advice(roster, samples), session.protocol)
    return replies.lines(_HELP)


def _histogram(session: Session, roster: Roster, names: list[bytes]) -> bytes:
    usage = roster.journal.statistics.usage
    described = {}
    for name in names or sorted(usage):
        if name in usage:
            bars = usage[name].histogram()
            facts = {
                b"calls": replies.integer(usage[name].calls),
                b"histogram_usec": replies.pairs(
                    [(replies.integer(most), replies.integer(count)) for most, count in bars.items()], session.protocol
                ),
            }
            described[name] = replies.mapping(facts, session.protocol)
    return replies.mapping(described, session.protocol)


def _graph(samples: dict[int, int]) -> bytes:
    """Render LATENCY GRAPH: one line per sampled second, with a bar for its highest latency."""
    if not samples:
        return b"No samples available for event 'command'\n"
    most = max(samples.values()) or 1
    lines = [f"{second} {'#' * (1 + 59 * value // most)} {value} ms" for second, value in samples.items()]
    return "\n".join(["command - slowest of each second", *lines, ""]).encode()


def _advice(roster: Roster, samples: dict[int, int]) -> bytes:
    threshold = roster.settings.numbers[b"latency-monitor-threshold"]
    if not threshold:
        return (
            b"Slow commands are not noted. To note those that take longer than 100 ms, run: "
            b"CONFIG SET latency-monitor-threshold 100\n"
        )
    if not samples:
        return b"No command took %d ms or longer.\n" % threshold
    return (
        b"In %d seconds there was a command that took %d ms or longer; the slowest took %d ms. SLOWLOG GET names the "
        b"slow commands, and `quorate status` tells how the replicas are.\n"
        % (len(samples), threshold, roster.journal.slow_log.slowest)
    )
