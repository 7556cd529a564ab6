"""Selects the Python or the native core for simulated replicas, and compares the two.

A comparison runs a plan twice. The first run records every turn of the Python core. In the second, the native core must
send the same bytes, write the same records and set the same deadlines.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Sequence
from itertools import zip_longest
from typing import Final, Literal, get_args

from quorate import native
from quorate.config import ClusterConfiguration
from quorate.core.effects import Effect
from quorate.core.ports import Entropy, Service
from quorate.core.replica import Replica
from quorate.errors import ConfigurationError, InvariantViolation
from quorate.lab.sim.frozen_state import state_of
from quorate.lab.sim.signature_cache import CachingAuthenticator
from quorate.messages.records import Record
from quorate.native.replica import CompiledReplica, can_be_compiled

RulesName = Literal["python", "compiled", "mixed", "compared"]
RULES: Final[tuple[str, ...]] = get_args(RulesName)
RULES_HELP: Final = (
    "The core that replicas run: python, compiled (the native core), mixed (the native core at every second replica), "
    "or compared (both, turn by turn).  [default: python]"
)

STATE_EVERY: Final = 251
"""Number of event loop iterations between comparisons of a replica's whole state.

A comparison makes the native core hand its state to Python and drop its caches, so frequent ones would hide bugs.
"""
SHOWN_MAX: Final = 400
"""How many characters of a differing value are shown."""


class Rules:
    """Factory for the replica cores of one run. *is_compiled* selects the native core by replica id."""

    def __init__(self, is_compiled: Callable[[int], bool]) -> None:
        self._is_compiled = is_compiled

    def start(
        self,
        configuration: ClusterConfiguration,
        service: Service,
        authenticator: CachingAuthenticator,
        records: Iterable[Record] = (),
        lost_votes: bool = False,
        entropy: Entropy | None = None,
        predecessor: Replica | None = None,
    ) -> Replica:
        """Create a core for the replica that *authenticator* belongs to."""
        life = (authenticator.replica_id, configuration, service, authenticator, records, lost_votes)
        if self._is_compiled(authenticator.replica_id) and can_be_compiled(configuration):
            return CompiledReplica(*life, entropy=entropy, predecessor=predecessor, keyring=authenticator.inner)
        return Replica(*life, entropy=entropy, predecessor=predecessor)

    def see_turn(self, replica: Replica, effects: Sequence[Effect]) -> None:
        """Hook called with a replica's effects after each event loop iteration."""


class Observed(Rules):
    """A factory of replica cores that passes the outcome of each event loop iteration to *report*."""

    def __init__(self, is_compiled: bool, report: Callable[[object], None]) -> None:
        super().__init__(lambda replica: is_compiled)
        self._report = report
        self._turns = 0

    def see_turn(self, replica: Replica, effects: Sequence[Effect]) -> None:
        """Report the effects and the next deadline, and now and then the whole state."""
        self._report(("effects", *effects))
        self._report(("deadline", replica.next_deadline()))
        self._turns += 1
        if self._turns % STATE_EVERY == 0:
            self._report(("state", state_of(replica.core)))


def check_rules(name: RulesName) -> None:
    """Raise ConfigurationError if *name* needs the native extension and it is unavailable."""
    if name != "python" and not native.is_used:
        raise ConfigurationError(f"--rules {name} needs the native extension (`make native`), and {native.why_not}")


def rules_named(name: RulesName, seed: int, run_with: Callable[[Rules], object]) -> Rules:
    """Return the core factory for one run. For `compared`, first record a Python run by calling *run_with*."""
    check_rules(name)
    if name == "mixed":
        return Rules(lambda replica: (replica + seed) % 2 == 0)
    if name != "compared":
        return Rules(lambda replica: name == "compiled")
    noted: deque[object] = deque()
    run_with(Observed(False, noted.append))

    def compare(compiled: object) -> None:
        python = noted.popleft() if noted else None
        if compiled != python:
            raise InvariantViolation(f"the compiled rules differ from Python's: {_first_difference(python, compiled)}")

    return Observed(True, compare)


def _first_difference(python: object, compiled: object) -> str:
    """Where two nested tuples differ, and how. For example `deadline: Python 20, compiled 30`."""
    if type(python) is tuple and type(compiled) is tuple:
        name = f"{python[0]}: " if python and isinstance(python[0], str) else ""
        for one, other in zip_longest(python, compiled, fillvalue="nothing"):
            if one != other:
                return name + _first_difference(one, other)
    return f"Python {repr(python)[:SHOWN_MAX]}, compiled {repr(compiled)[:SHOWN_MAX]}"
