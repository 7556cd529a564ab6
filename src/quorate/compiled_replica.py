"""A replica whose normal case is compiled. The same objects hold its state, so whatever the compiled rules leave to
Python goes on where they stopped, and `core` stays the truth about the protocol."""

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
"""A cluster with a larger setting runs Python's rules. Up to here, which is 35 years in milliseconds or a terabyte, no
sum or product overflows in the native core."""


class Keyring(Authenticator, Protocol):
    """An authenticator whose keys compiled code may use. The lists are always the present ones."""

    @property
    def keys_from_replicas(self) -> list[bytes]:
        """The keys of the MACs of the other replicas, by their ids."""

    @property
    def keys_to_replicas(self) -> list[bytes]:
        """The keys of the MACs to the other replicas, by their ids."""

    def keys_of_client(self, client: bytes) -> tuple[bytes, bytes]:
        """The keys of the MACs of what a client sends here, and of what it is sent."""

    @property
    def domain(self) -> bytes:
        """What stands before a request that is signed."""

    @property
    def requests_have_macs(self) -> bool:
        """Whether clients use MACs; otherwise they sign their requests."""


class LentLog(MessageLog):
    """The log of a `CompiledReplica`. The compiled rules have its contents until somebody misses them here."""

    rules: NormalCase

    def __getattr__(self, name: str) -> Any:
        if name in ("slots", "batches", "prepared_claims", "pre_prepared_claims", "history"):
            self.rules.give_back_log()
            return self.__dict__[name]
        raise AttributeError(name)

    def move_low_watermark(self, sequence_number: int) -> None:
        """h := n (GC-1)."""
        if not self.rules.move_low_watermark(sequence_number):
            super().move_low_watermark(sequence_number)

    def end_loan(self) -> None:
        """Become a plain log. The rules refer to it, and the garbage collector cannot see that cycle."""
        self.rules.give_back_log()
        del self.rules
        self.__class__ = MessageLog  # type: ignore[assignment]


class CompiledReplica(Replica):
    """A `Replica` that does the same in a fraction of the time. It needs the compiled parts, and a cluster whose
    replicas do not sign everything.

    While the view is calm, the compiled rules have what the replica remembers. They give it back as soon as anybody
    asks for `core`, and whatever is unusual is done by the methods of `Replica`."""

    def __init__(self, *arguments: Any, keyring: Keyring, **named: Any) -> None:
        super().__init__(*arguments, **named)
        self.rules: Final = NormalCase(self._core, nesting(), keyring)
        log = self._core.log
        log.__class__ = LentLog
        log.rules = self.rules  # type: ignore[attr-defined]
        weakref.finalize(self, log.end_loan).atexit = False  # type: ignore[attr-defined]

    @property
    def core(self) -> Core:
        """Everything that this replica remembers."""
        self.rules.give_back_log()
        return self._core

    @property
    def last_executed(self) -> int:
        """The highest sequence number that is committed and executed. The compiled rules keep their state."""
        number = self.rules.last_executed()
        return super().last_executed if number is None else number

    def parked_requests(self) -> list[bytes]:
        """The digests of the requests in parked proposals. The compiled rules keep their state."""
        digests = self.rules.parked_requests()
        return super().parked_requests() if digests is None else digests

    def take(self, frame: bytes, peer: int | None, key: bytes, now: int, wall: int) -> bool:
        """Check a frame that came by the link of the replica *peer*, or of the client with this key, and take it in.
        False: nothing has happened, and it has to be opened."""
        return self.rules.take(frame, peer, key, now, wall)

    def receive(self, opened: Opened, now: int, wall: int) -> None:
        """Take in one authentic message."""
        if not self.rules.receive(opened.frame, now, wall):
            super().receive(opened, now, wall)

    def settle(self, now: int, wall: int) -> list[Effect]:
        """Draw all conclusions, and return what is to be done, in order."""
        effects = self.rules.settle(now, wall)
        return super().settle(now, wall) if effects is None else effects

    def next_deadline(self) -> int | None:
        """When `settle` has to be called at the latest."""
        deadline = self.rules.next_deadline()
        return super().next_deadline() if deadline is None else deadline

    def greet(self, replica: int) -> None:
        """A link to another replica opened."""
        self.rules.give_back()
        super().greet(replica)

    def move(self, configuration: ClusterConfiguration) -> None:
        """A later configuration was proved to the caller."""
        self.rules.give_back()
        super().move(configuration)

    def step_down(self, now: int, wall: int) -> None:
        """This replica is about to stop."""
        self.rules.give_back()
        super().step_down(now, wall)

    def look_up(self, question: Attest) -> Executed | int:
        """What may be signed for a receipt."""
        self.rules.give_back()
        return super().look_up(question)

    def worked(self, took: int) -> None:
        """The last turn took so many microseconds, which `now` leaves out."""
        self.rules.give_back()
        super().worked(took)

    def check_invariants(self) -> None:
        """Raise InvariantViolation if something does not hold that must always hold."""
        self.rules.give_back()
        super().check_invariants()

    def report(self) -> ReplicaReport:
        """A snapshot for people and programs."""
        self.rules.give_back()
        return super().report()


def can_be_compiled(configuration: ClusterConfiguration) -> bool:
    """Whether replicas of this cluster can run the compiled rules here."""
    settings = configuration.settings
    fit = all(value <= SETTING_MAX for value in astuple(settings) if isinstance(value, int))
    return native.is_used and settings.replica_authentication == "mac" and fit


def replica_for(configuration: ClusterConfiguration, authenticator: Keyring, **named: Any) -> Replica:
    """A replica with the quickest rules that there are for this cluster. The other arguments are those of `Replica`."""
    if can_be_compiled(configuration):
        named["keyring"] = authenticator
        return CompiledReplica(configuration=configuration, authenticator=authenticator, **named)
    return Replica(configuration=configuration, authenticator=authenticator, **named)


# ----------------------------------------------------------------------------------------- equal nesting (GUARD-5)

_KEY: Final = bytes(32)


class _Probe:
    """A service that nests its calls as deep as it may."""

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
    """How many more calls compiled code has to allow a service, so that it may nest its calls exactly as deep as under
    Python's rules. Both count the calls in progress, and have a different number of their own. So both are tried."""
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
