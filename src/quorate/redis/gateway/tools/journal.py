"""Records answered commands for statistics, SLOWLOG, LATENCY, ACL LOG and MONITOR."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Mapping
from typing import Final

from quorate.redis.gateway import replies
from quorate.redis.gateway.session import Session
from quorate.redis.gateway.tools.access_log import AccessLog
from quorate.redis.gateway.tools.monitoring import lines_for
from quorate.redis.gateway.tools.slow_log import SlowLog
from quorate.redis.gateway.tools.statistics import Statistics, names_of, results_of, words_of

WITHOUT_TIME: Final = 1e9
"""A duration that no command reaches, used to disable a threshold."""


class Journal:
    """Passes each answered command to the gateway's statistics, logs and monitors."""

    def __init__(self, clock: Callable[[], float], names: Iterable[bytes]) -> None:
        self.statistics = Statistics(clock, names)
        self.slow_log = SlowLog()
        self.access_log = AccessLog(clock)
        self.slow_log_length = 0
        """How many slow commands are kept."""
        self.slow_seconds = WITHOUT_TIME
        """Minimum duration of a command in the slow log."""
        self.sampled_seconds = WITHOUT_TIME
        """Minimum duration of a command that LATENCY samples."""
        self.monitors: dict[int, Callable[[bytes], None]] = {}
        """The send functions of MONITOR clients, by session number."""

    def apply(self, settings: Mapping[bytes, int]) -> None:
        """Use these settings from now on."""
        slower_than, sampled = settings[b"slowlog-log-slower-than"], settings[b"latency-monitor-threshold"]
        self.slow_seconds = slower_than / 1e6 if slower_than >= 0 else WITHOUT_TIME
        self.sampled_seconds = sampled / 1e3 if sampled else WITHOUT_TIME
        self.slow_log_length = settings[b"slowlog-max-len"]
        self.slow_log.shorten(self.slow_log_length)

    def note(self, session: Session, commands: bytes, result: bytes) -> None:
        """Record RESP-encoded *commands* and their replies in the statistics and logs, and send them to monitors."""
        seconds = time.perf_counter() - session.asked_at
        names = names_of(commands)
        session.last_command = names[-1]
        self.statistics.note(names, seconds)
        if result.startswith(b"-") or b"\r\n-" in result:
            results = list(results_of(result))
            self.statistics.note_errors(names, results)
            self.access_log.note(session, words_of(commands), results)
        seconds /= len(names)
        if seconds >= self.slow_seconds or seconds >= self.sampled_seconds or self.monitors:
            self._note_words(session, commands, seconds)

    def note_transaction(self, session: Session, commands: bytes, result: bytes) -> None:
        """Record an EXEC and the commands in it."""
        exec_ = b"*1\r\n$4\r\nEXEC\r\n"
        parts = replies.split_array(result) if result.startswith(b"*") else None
        self.note(session, commands + exec_, b"".join(parts) if parts is not None else b"")

    def note_own(self, session: Session, command: bytes, reply: bytes) -> None:
        """Record a command that the gateway answered itself."""
        session.asked_at = time.perf_counter()
        self.note(session, command, reply)

    def note_refusal(self, session: Session, command: bytes, reply: bytes) -> None:
        """Record a command that the gateway rejected."""
        self.statistics.note_errors(names_of(command), [reply])
        self.access_log.note(session, words_of(command), [reply])

    def _note_words(self, session: Session, commands: bytes, seconds: float) -> None:
        now = time.time()
        if seconds >= self.sampled_seconds:
            self.slow_log.sample(now, seconds)
        words = list(words_of(commands))
        if seconds >= self.slow_seconds and self.slow_log_length:
            for each in words:
                self.slow_log.add(each, now, seconds, session.address, session.name)
            self.slow_log.shorten(self.slow_log_length)
        if self.monitors and (lines := lines_for(session, words, now)):
            for send in list(self.monitors.values()):
                send(lines)
