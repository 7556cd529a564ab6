"""Correctness checker for arbitrary services, which needs no model of the service.

Every correct replica must execute the agreed order with equal results, and so must a fresh, unreplicated instance. Each
acknowledged request must occur in that order exactly once, after all requests answered before it was submitted.
Together these imply linearizability.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from typing import NamedTuple

from quorate.core.ports import Context, Service
from quorate.lab.sim.checkers import Attempt, Details, ExecutedOperation, Judge
from quorate.lab.sim.defective_services import Shortage


class Answered(NamedTuple):
    """A request that has got its results."""

    attempt: Attempt
    returned: int
    results: tuple[bytes | None, ...]


class ServiceJudge(Judge):
    """The correctness checker for a user's service."""

    def __init__(
        self,
        name: str,
        make: Callable[[], Service],
        correct_replicas: set[int],
        correct_clients: set[bytes],
        faults: int,
        calls_hooks: bool = False,
    ) -> None:
        super().__init__(correct_replicas, correct_clients, faults)
        self._name = name
        self._make = make
        self._calls_hooks = calls_hooks
        """Whether hooks such as `fit_to_disks` may change the state.

        If so, replaying only the operations cannot reproduce the history, and that check is left to the restore.
        """
        self._asked_times: Counter[tuple[bytes, bytes]] = Counter()
        self._executed_times: Counter[tuple[bytes, bytes]] = Counter()
        self._answered: list[Answered] = []

    def is_said_once(self, client: bytes, operation: bytes) -> bool:
        """Return False: a client may repeat an operation, so `_check_new` counts executions instead."""
        return False

    def see_asked(self, attempt: Attempt) -> None:
        """Record a request submitted by a correct client."""
        super().see_asked(attempt)
        self._asked_times.update((attempt.public_key, operation) for operation in attempt.operations)

    def see_completed(self, attempt: Attempt, results: tuple[bytes | None, ...], now: int) -> None:
        """Record the results that a correct client accepted."""
        self.see_promised(attempt)
        self._answered.append(Answered(attempt, now, results))

    def see_lost(self, attempt: Attempt) -> None:
        """Ignore a request with an unknown outcome: it may or may not have been executed."""

    def check_histories(self) -> None:
        """Check the whole history: deterministic replay, the results that clients accepted, and real-time order."""
        for promise in self.promised():
            self.accuse("reply without execution", promise)
        if not self._calls_hooks:
            self._check_alone()
        for answered in self._answered:
            self._check_answer(answered)
        self._check_real_time()

    def _check_new(self, replica: int, number: int, execution: ExecutedOperation) -> None:
        super()._check_new(replica, number, execution)
        if execution.client in self._clients:
            said = (execution.client, execution.operation)
            self._executed_times[said] += 1
            if self._executed_times[said] > self._asked_times[said] > 0:
                self.accuse("exactly once", f"{execution.operation!r} is executed at {number} once more than asked for")

    def _is_executed(self, attempt: Attempt) -> bool:
        """Whether a request was executed. It is identified by session and timestamp, since operations may repeat."""
        return (attempt.public_key, *attempt.request) in self._executed_requests

    def _differs(self, replica: int, place: str, execution: ExecutedOperation, known: ExecutedOperation) -> None:
        if execution._replace(result=known.result) != known:
            super()._differs(replica, place, execution, known)
            return
        self.accuse(
            "determinism",
            f"service {self._name}: at {place} replica {replica} answers {execution.operation!r} with "
            f"{execution.result!r}, another replica with {known.result!r}",
        )

    def _hear_checkpoint(self, replica: int, details: Details) -> None:
        number = details["sequence_number"]
        if self.checkpoints.setdefault(number, details["digest"]) != details["digest"]:
            self.accuse(
                "equal checkpoints", f"service {self._name}: replica {replica} has another state at checkpoint {number}"
            )

    def see_raised(self, replica: int, operation: bytes, error: Exception) -> None:
        """Report an exception in a correct replica's service as a violation, unless the service sets `may_raise`."""
        if getattr(self._make(), "may_raise", False):
            return
        self.accuse(
            "service raises",
            f"service {self._name}: at replica {replica} {operation!r} raised {type(error).__name__}: {error}; "
            "bad input gets a result that says so",
        )

    # The agreed order

    def _check_alone(self) -> None:
        """Check that replaying the agreed order on a fresh instance gives the same results."""
        service = self._make()
        for number, executions in sorted(self._executions.items()):
            for index, execution in enumerate(executions):
                context = Context(execution.client, execution.time, execution.seed, number)
                result = _run(service, execution, context)
                if result != execution.result:
                    self.accuse(
                        "determinism",
                        f"service {self._name}: at {number}.{index} the replicas answered {execution.operation!r} with "
                        f"{execution.result!r}; an instance that runs the same operations alone says {result!r}",
                    )
                    return

    def _check_answer(self, answered: Answered) -> None:
        """Check that a client's operations were executed contiguously, in order, with the results that it accepted."""
        attempt = answered.attempt
        number = self._number_of(attempt)
        executions = [execution for execution in self._executions[number] if execution.client == attempt.public_key]
        count = len(attempt.operations)
        if not any(_matches(answered, executions[at : at + count]) for at in range(len(executions) - count + 1)):
            self.accuse(
                "reply of the agreed order",
                f"service {self._name}: client {attempt.client} got {answered.results} for {attempt.operations}, "
                f"which is not what the replicas executed at {number}",
            )

    def _check_real_time(self) -> None:
        """Check real-time order: a request executes after all that were answered before it was submitted."""
        by_return = sorted(self._answered, key=lambda answered: answered.returned)
        latest, returned = 0, 0
        for answered in sorted(self._answered, key=lambda answered: answered.attempt.invoked):
            attempt = answered.attempt
            while returned < len(by_return) and by_return[returned].returned < attempt.invoked:
                latest = max(latest, self._number_of(by_return[returned].attempt))
                returned += 1
            number = self._number_of(attempt)
            if number <= latest:
                self.accuse(
                    "linearizability",
                    f"client {attempt.client} asked {attempt.operations} at {attempt.invoked / 1e6:.6f}, when what "
                    f"stands at {latest} was answered; it was executed at {number}",
                )
                return

    def _number_of(self, attempt: Attempt) -> int:
        """Return the request's sequence number, or 0 if no correct replica executed it."""
        return self._executed_requests.get((attempt.public_key, *attempt.request), 0)


def _run(service: Service, execution: ExecutedOperation, context: Context) -> bytes | None:
    """Replay one execution on *service*, handling errors as a replica would."""
    while True:
        try:
            if not execution.is_tick:
                return service.execute(execution.operation, context)
            service.tick(context)
        except (MemoryError, Shortage):
            continue
        except Exception:  # noqa: BLE001 - as at a replica
            return b"" if execution.is_tick else None
        return b""


def _matches(answered: Answered, executions: list[ExecutedOperation]) -> bool:
    """Whether a client's results match the executions. A result of None was too large to send, and always matches."""
    return all(
        operation == execution.operation and result in (None, execution.result)
        for operation, result, execution in zip(answered.attempt.operations, answered.results, executions, strict=True)
    )
