"""The gateway's errors, as problem details (RFC 9457)."""

from __future__ import annotations

from typing import Any, Final

from quorate import errors
from quorate.objects.engine.json_calls import describe_error
from quorate.objects.json.integers import quote_large_integers
from quorate.objects.wire.calls import Raised, RaisedWithFrames

MEDIA_TYPE: Final = "application/problem+json"
KINDS: Final = {
    "bad-request": (400, "The request is malformed"),
    "bad-argument": (400, "The method does not take these arguments"),
    "unauthorized": (401, "The token is missing or wrong"),
    "forbidden": (403, "A right is missing"),
    "not-found": (404, "There is no such class or method"),
    "method-not-allowed": (405, "This HTTP method is not supported here"),
    "method-raised": (409, "The call failed, and changed nothing"),
    "too-large": (413, "The request is too large"),
    "not-json": (415, "The body must be JSON"),
    "key-reused": (422, "The idempotency key belongs to another call"),
    "too-many-keys": (429, "Too many idempotency keys are stored"),
    "unavailable": (503, "The call was not executed"),
    "outcome-unknown": (504, "The call may or may not take effect"),
    "disk-full": (507, "The replicas' disks are full"),
}
"""The status and title for each code."""
_BY_ORIGIN: Final = {"arguments": "bad-argument", "method": "method-raised", "read-only": "method-not-allowed"}
_OF_SERVICE: Final = {
    "PermissionError": "forbidden",
    "LookupError": "not-found",
    "KeyReused": "key-reused",
    "TooManyKeys": "too-many-keys",
    "OSError": "disk-full",
}
_OF_CLIENT: Final = {
    errors.OperationTooLarge: "too-large",
    errors.RequestNotSent: "unavailable",
    errors.PermissionDenied: "forbidden",
    errors.OperationFailed: "method-raised",
    errors.RequestFailed: "outcome-unknown",
}


class Problem(Exception):
    """An error response. *members* are added to its body."""

    def __init__(self, code: str, detail: str, **members: Any) -> None:
        self.code = code
        self.status, title = KINDS[code]
        self.body = {"type": f"urn:quorate:{code}", "title": title, "status": self.status, "detail": detail, **members}


def of_answer(answer: Raised | RaisedWithFrames, **members: Any) -> Problem:
    """Classify an exception from the replicas by where it was raised, since a method may raise any class."""
    if isinstance(answer, Raised):
        return Problem("unavailable", f"the replicas could not read the call: {answer.kind}")
    error = describe_error(answer)
    is_of_service = not answer.frames and error["type"] in _OF_SERVICE  # a migration's exception has frames
    code = _BY_ORIGIN.get(error["origin"], _OF_SERVICE[error["type"]] if is_of_service else "method-raised")
    if error["type"] == errors.IndexNotReady.__name__:
        code = "unavailable"
    members |= {name: quote_large_integers(error[name]) for name in ("attributes", "errors") if error[name]}
    return Problem(code, "; ".join([error["message"], *error["notes"]]), exception=error["type"], **members)


def of_failure(error: errors.RequestFailed) -> Problem:
    """Classify a request that got no answer from the service."""
    return Problem(next(code for cls, code in _OF_CLIENT.items() if isinstance(error, cls)), str(error))
