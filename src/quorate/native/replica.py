"""A replica whose normal case runs in the native core.

The native core writes its state back to the same Python objects, so Python can continue wherever it stops. The package
`core` remains the reference implementation.
"""

from __future__ import annotations

import weakref
from collections.abc import Callable
from functools import cache
from typing import TYPE_CHECKING, Any, Final, Protocol

from msgspec.structs import astuple

from quorate import native
from quorate.config import ClientEntry, ClusterConfiguration, Member
from quorate.core import execution
from quorate.core.attestation import Executed
from quorate.core.context import Core
from quorate.core.effects import Effect
from quorate.core.log import MessageLog, OpenBatch
from quorate.core.ports import Authenticator, Context, Opened
from quorate.core.replica import Replica
from quorate.core.report import ReplicaReport
from quorate.core.tables import ClientRow, SessionRow
from quorate.messages.proofs import Attest
from quorate.messages.protocol import Request

if TYPE_CHECKING or native.is_used:
    from quorate_native import NormalCase

SETTING_MAX: Final = 1 << 40
"""Largest setting that cannot overflow the native core's arithmetic: 35 years in milliseconds, or a terabyte. A cluster
with a larger one runs in Python."""


class Keyring(Authenticator, Protocol):
    """An authenticator that exposes its keys to the native core. The key lists are updated in place."""

    @property
    def keys_from_replicas(self) -> list[bytes]:
        """The MAC keys for incoming messages, by replica id."""

    @property
    def keys_to_replicas(self) -> list[bytes]:
        """The MAC keys for outgoing messages, by replica id."""

    def keys_of_client(self, client: bytes) -> tuple[bytes, bytes]:
        """Return the incoming and outgoing MAC keys for a client."""

    @property
    def domain(self) -> bytes:
        """The domain-separation prefix of request signatures."""

    @property
    def requests_have_macs(self) -> bool:
        """Whether clients use MACs; otherwise they sign their requests."""


class LentLog(MessageLog):
    """A message log whose contents stay in the native core until Python first accesses them."""

    rules: NormalCase

    def __getattr__(self, name: str) -> Any:
        if name in ("slots", "batches", "prepared_claims", "pre_prepared_claims", "history"):
            self.rules.give_back_log()
            return self.__dict__[name]
        raise AttributeError(name)

    def move_low_watermark(self, sequence_number: int) -> None:
        """Advance the low watermark, in the native core if that holds the log (GC-1)."""
        if not self.rules.move_low_watermark(sequence_number):
            super().move_low_watermark(sequence_number)

    def end_loan(self) -> None:
        """Revert to a plain `MessageLog`, breaking a reference cycle that the garbage collector cannot see."""
        self.rules.give_back_log()
        del self.rules
        self.__class__ = MessageLog  # type: ignore[assignment]


class CompiledReplica(Replica):
    """A faster `Replica` with the same behaviour. It needs the native extension, and MACs between replicas.

    In the normal case the native core owns the protocol state. It returns the state whenever `core` is accessed, and
    leaves everything unusual to the methods of `Replica`.
    """

    def __init__(self, *arguments: Any, keyring: Keyring, **named: Any) -> None:
        super().__init__(*arguments, **named)
        self.rules: Final = NormalCase(self._core, nesting(), keyring)
        log = self._core.log
        log.__class__ = LentLog
        log.rules = self.rules  # type: ignore[attr-defined]
        weakref.finalize(self, log.end_loan).atexit = False  # type: ignore[attr-defined]

    @property
    def core(self) -> Core:
        """The complete protocol state, taken back from the native core."""
        self.rules.give_back_log()
        return self._core

    @property
    def last_executed(self) -> int:
        """The highest committed and executed sequence number. Reading it leaves the state in the native core."""
        number = self.rules.last_executed()
        return super().last_executed if number is None else number

    def parked_requests(self) -> list[bytes]:
        """Return the request digests of PRE-PREPAREs waiting for their requests. The state stays in the native core."""
        digests = self.rules.parked_requests()
        return super().parked_requests() if digests is None else digests

    def take(self, frame: bytes, peer: int | None, key: bytes, now: int, wall: int) -> bool:
        """Authenticate and handle a raw frame from the replica *peer*, or from the client *key*, in the native core.
        Return False, with no effect, if the caller must open the frame itself."""
        return self.rules.take(frame, peer, key, now, wall)

    def receive(self, opened: Opened, now: int, wall: int) -> None:
        """Handle one authenticated message."""
        if not self.rules.receive(opened.frame, now, wall):
            super().receive(opened, now, wall)

    def settle(self, now: int, wall: int) -> list[Effect]:
        """Advance the protocol after a round of received messages, and return the effects to perform, in order."""
        effects = self.rules.settle(now, wall)
        return super().settle(now, wall) if effects is None else effects

    def next_deadline(self) -> int | None:
        """The deadline for the next call of `settle`."""
        deadline = self.rules.next_deadline()
        return super().next_deadline() if deadline is None else deadline

    def greet(self, replica: int) -> None:
        """Handle a newly opened link to another replica."""
        self.rules.give_back()
        super().greet(replica)

    def move(self, configuration: ClusterConfiguration) -> None:
        """Switch to a later configuration that the caller has verified."""
        self.rules.give_back()
        super().move(configuration)

    def step_down(self, now: int, wall: int) -> None:
        """Prepare for shutdown, handing over if this replica is the primary."""
        self.rules.give_back()
        super().step_down(now, wall)

    def look_up(self, question: Attest) -> Executed | int:
        """Return the executed request to sign for a receipt, or a `Declined` code."""
        self.rules.give_back()
        return super().look_up(question)

    def worked(self, took: int) -> None:
        """Record that the last round of processing lasted *took* microseconds, which the clock `now` excludes."""
        self.rules.give_back()
        super().worked(took)

    def check_invariants(self) -> None:
        """Raise InvariantViolation if an invariant does not hold."""
        self.rules.give_back()
        super().check_invariants()

    def report(self) -> ReplicaReport:
        """Return a snapshot of the protocol state."""
        self.rules.give_back()
        return super().report()


def can_be_compiled(configuration: ClusterConfiguration) -> bool:
    """Whether the native core is available, and supports this cluster's settings."""
    settings = configuration.settings
    fit = all(value <= SETTING_MAX for value in astuple(settings) if isinstance(value, int))
    return native.is_used and settings.replica_authentication == "mac" and fit


def replica_for(configuration: ClusterConfiguration, authenticator: Keyring, **named: Any) -> Replica:
    """Create a `CompiledReplica` if possible, or else a `Replica`. Other arguments are passed to the constructor."""
    if can_be_compiled(configuration):
        named["keyring"] = authenticator
        return CompiledReplica(configuration=configuration, authenticator=authenticator, **named)
    return Replica(configuration=configuration, authenticator=authenticator, **named)


# ----------------------------------------------------------------------------------------- equal nesting (GUARD-5)

_KEY: Final = bytes(32)


class _Probe:
    """A service that measures the available recursion depth."""

    depth = 0

    def execute(self, operation: bytes, context: Context) -> bytes:
        self.depth = 0
        try:
            self._nest()
        except RecursionError:
            return b""
        raise AssertionError("calls can be nested without end")

    def _nest(self) -> None:
        self.depth += 1
        self._nest()

    def next_deadline(self) -> None:
        return None


@cache
def nesting() -> int:
    """Return the recursion limit offset that gives a service the same depth under the native core as under Python.

    The two use different numbers of stack frames themselves, so both are measured.
    """
    return _depth_under(lambda core: execution.try_batch) - _depth_under(lambda core: NormalCase(core).run_batch)


def _depth_under(rules: Callable[[Core], Callable[[Core, int, OpenBatch], object]]) -> int:
    probe = _Probe()
    configuration = ClusterConfiguration(
        cluster_id="00" * 16,
        incarnation="00" * 16,
        service="",
        replicas=(Member("", 1, "01" * 32),),
        clients=(ClientEntry("probe", _KEY.hex()),),
    )
    core = Core(0, configuration, probe, None, tracing=False)  # type: ignore[arg-type]
    core.tables._rows[_KEY] = ClientRow(SessionRow(0, 0, ()), {1: SessionRow(0, 0, ())})
    batch = OpenBatch(bytes(32), 1, (b"",), (bytes(32),), 0, (Request(_KEY, 1, 1, (b"",)),))
    rules(core)(core, 1, batch)
    return probe.depth
