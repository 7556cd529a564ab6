"""The errors that `quorate` exports, and internal ones that several packages share. More specific errors are defined
where they are raised.

The docstring of each public error ends with two paragraphs, "Executed:" and "Safe to retry:". They hold for every
place that raises the error to a client's caller. `tools/api_reference.py` makes the manual's table from them.
"""

from typing import Any


class QuorateError(Exception):
    """The base class of Quorate's errors.

    Executed: Possibly. The subclass says more.

    Safe to retry: Only if the operation is idempotent."""


class ConfigurationError(QuorateError):
    """A setting, a file or a folder is missing, malformed or contradicts another.

    Executed: No. A client raises it before it connects.

    Safe to retry: Yes, once the cause is corrected."""


class ClusterUnreachable(QuorateError):
    """Too few replicas could be reached while connecting. The message says which are missing, and why.

    Executed: No. Connecting sends no operation.

    Safe to retry: Yes."""


class NotReady(QuorateError):
    """This replica cannot execute an operation yet, because something is missing locally. It retries later."""


class StorageDamaged(QuorateError):
    """A file of a replica's storage is incomplete, damaged, missing, or belongs to somebody else. The message names
    the file and what is wrong."""


class BackupRefused(QuorateError):
    """A backup file was modified, or its contents are not certified. The message names the file and the problem."""


class MalformedMessage(QuorateError):
    """The bytes do not decode to a valid message. Decoding raises no other error."""


class AuthenticationFailed(QuorateError):
    """A signature or a MAC does not match the bytes, or names an unknown sender."""


class InvariantViolation(QuorateError):
    """An internal invariant does not hold. That is a bug in Quorate, and the replica stops."""


class UnknownStateFormat(QuorateError):
    """The cluster's state has a newer format than this version of Quorate reads."""

    def __init__(self, found: int, known: int) -> None:
        super().__init__(
            f"the cluster's state has format {found}; this version of Quorate reads formats 1 to {known}: "
            "install the version that the other replicas run"
        )


class RequestFailed(QuorateError):
    """A request ended without a result that enough replicas agree on. This is the base class of all errors of a call,
    and is raised directly if the client is closed before the result arrives.

    Executed: Possibly, at most once.

    Safe to retry: Only if the operation is idempotent. Connect again first."""


class RequestTimeout(RequestFailed):
    """Not enough replicas answered in time. Until then the client has retransmitted the request by itself.

    Executed: Possibly, at most once. It may still be executed later, even after your next call.

    Safe to retry: Only if the operation is idempotent. A retry is a new request, so both may be executed."""


class WatchTimeout(RequestTimeout, TimeoutError):
    """A watch has seen no change within its timeout. It stays usable.

    Executed: No. A watch only reads.

    Safe to retry: Yes. The next step of the same watch goes on waiting, and misses nothing."""


class RequestRefused(RequestFailed):
    """The client or the replicas refused the request.

    Executed: Possibly, at most once, if the replicas closed the session or revoked the client while the request was on
    its way. Yes, if the message says that they no longer have its result. Not if it is a `RequestNotSent`, a
    `PermissionDenied` or a `DiskFull`, or the client was closed before the call.

    Safe to retry: Only if the operation is idempotent, or was not executed."""


class RequestNotSent(RequestRefused):
    """The client did not send the operation: it is too large, the client's queue is full, its chunks were not stored,
    or the cluster cannot issue the requested receipt.

    Executed: No.

    Safe to retry: Yes."""


class OperationTooLarge(RequestNotSent):
    """The operation does not fit into a request, perhaps since `request_bytes_max` was lowered while it waited.

    Executed: No.

    Safe to retry: Yes, but it fails again until it is divided or the limit is raised."""

    def __init__(self, text: str, bytes_max: int = 0) -> None:
        super().__init__(text)
        self.bytes_max = bytes_max
        """The size of the largest operation that fits now."""


class PermissionDenied(RequestRefused):
    """The client is not permitted to do this: its key is unknown or revoked, it is read-only, it is not an
    administrator, or the access table is full.

    Executed: No.

    Safe to retry: Yes, but it fails again until the client has the permission."""


class ClusterReplaced(RequestRefused):
    """A quorum of the replicas belongs to another cluster or incarnation than this client, as after a restore or a
    repair. What the client has read may no longer be part of the history.

    Executed: Possibly, at most once, if it was sent before the old cluster stopped.

    Safe to retry: Only if the operation is idempotent. Connect again first, with the new `cluster.toml`."""


class DiskFull(RequestRefused):
    """The replicas' disks are nearly full, and the operation may grow the state of a service of bytes. Replicated
    classes and files raise `OSError` with `ENOSPC` instead.

    Executed: No.

    Safe to retry: Yes, but it fails again until data is deleted or the disks are enlarged."""


class KeyReused(RequestRefused):
    """An earlier call with this key of `quorate.once` was executed, and had another object, method or arguments.

    Executed: No. The earlier call was, and the message says whether it has taken effect.

    Safe to retry: Yes, but it fails again until the key expires."""


class TooManyKeys(RequestRefused):
    """The stored outcomes of `quorate.once` have reached the limit for this client, `once_bytes_per_client_max`.

    Executed: No.

    Safe to retry: Yes, but it fails again until older keys expire or the setting is raised."""


class IndexNotReady(RequestRefused):
    """The call needs an `Index`, or the order of a `SortedMap` that was a `Map`, which the replicas have not built yet.

    Executed: No.

    Safe to retry: Yes, also with the same idempotency key."""


class DuplicateKey(RequestRefused, ValueError):
    """At the end of the call, two records would have had the same key in a unique `Index`.

    Executed: No.

    Safe to retry: Yes, but it fails again while the other record has that key."""


class CursorExpired(RequestRefused):
    """A `Log` or an `Index` cannot go on from this cursor without a gap or a repetition. Rebuild what was made from it.

    Executed: No.

    Safe to retry: Yes, but it fails again."""


class AwaitsApproval(RequestFailed):
    """The cluster requires several administrators for this change. It is proposed, and has this client's approval.

    Executed: No. It will be with the last approval.

    Safe to retry: Yes. An administrator counts once."""

    proposal: int = 0
    """The number of the proposal, as `quorate proposal approve` takes it."""
    approvals: int = 0
    """How many administrators have approved it."""
    needed: int = 0
    """How many approvals the cluster requires."""


class OperationFailed(RequestFailed):
    """The service raised while it executed the operation, which is a defect of the service. Or its result was above
    `reply_bytes_max`.

    Executed: Yes. What a service of bytes changed before it raised stays. If the result did not fit, its changes stay
    too. Those of a replicated class are undone.

    Safe to retry: Only if the operation is idempotent. It will probably fail again."""


class CallAborted(OperationFailed):
    """The replicas dropped the operation: at all of them it exceeded `call_cpu_ms`, ran out of memory or crashed the
    process. Or an operator skipped it. Or this key is suspended from its method, after repeated drops.

    Executed: No. Whatever it had changed was rolled back.

    Safe to retry: Yes, but each attempt pauses the cluster, and fails again until the cause is removed."""


class MethodFailed(OperationFailed):
    """A replicated method raised an exception whose class this program has not imported. The message contains the class
    name and the original message. Exceptions of imported classes are re-raised as they are.

    Executed: It ran, but was rolled back: a method that raises changes nothing.

    Safe to retry: Yes. The same holds for any other exception that the method raised."""


class NoReceipt(RequestFailed):
    """The operation was executed, but no quorum signed a receipt before the timeout, or before its session was closed.
    The receipt cannot be obtained later.

    Executed: Yes. `result` is what the call would have returned.

    Safe to retry: Only if the operation is idempotent."""

    result: Any = None
    """The result of the operation."""


class InvalidProof(QuorateError):
    """A receipt or an evidence file is damaged, was modified, or is not signed by the trusted keys.

    Executed: Unknown. The file proves nothing.

    Safe to retry: Yes. A check changes nothing.
    """


class LeaseLost(QuorateError):
    """The lease of a `with lock:` block has ended before the block did, or may have. Somebody else may have held the
    lock meanwhile.

    Executed: The block has run, in part without the lock. A resource that checks the fencing token has rejected its
    writes since the next holder's first.

    Safe to retry: Only if the block is idempotent."""


def require(condition: bool, rule: str) -> None:
    """Raise InvariantViolation(*rule*) unless *condition* holds. Unlike `assert`, this also works with `python -O`."""
    if not condition:
        raise InvariantViolation(rule)
