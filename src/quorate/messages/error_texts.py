"""Maps the texts of frozen results to error codes.

Replicas keep these words in every state format. Do not add to the table: give a new cause a field or a type.
"""

from __future__ import annotations

import re
from typing import Final

from quorate.messages.reasons import Code

RESEND_SUFFIX: Final = ", ask for less at once"
"""Suffix of the results that the native gateway leaves to Python."""

_PATTERNS: Final = {
    Code.REPLY_TOO_LARGE: rf"ERR the replies of one operation exceed the limit of this service{RESEND_SUFFIX}\Z",
    Code.POSTPONED: (
        rf"TRYAGAIN not executed: the commands before this one have used up operation_work_ms{RESEND_SUFFIX}\Z"
    ),
    Code.TOO_MUCH_WORK: "ERR the command needs more work than operation_work_ms = ",
    Code.UNKNOWN_COMMAND: "(?i:ERR unknown command)",  # Redis' own words
    Code.UNKNOWN_OPERATION: "not an operation on the access table",
}
_match: Final = re.compile("|".join(f"(?P<{code}>{pattern})" for code, pattern in _PATTERNS.items())).match


def code_of_text(text: str) -> Code:
    """The cause that a text describes, or `Code.OTHER`."""
    found = _match(text)
    return Code(found.lastgroup) if found and found.lastgroup else Code.OTHER
