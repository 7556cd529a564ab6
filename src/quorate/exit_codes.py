"""The exit codes of `quorate`. Its help and the manual's table are made from them."""

from enum import IntEnum
from typing import Self


class ExitCode(IntEnum):
    """An exit code and its meaning. Scripts and service units rely on the numbers."""

    meaning: str

    OK = 0, "all is well"
    FAILED = 1, "the cluster is unhealthy, or what was asked of it failed"
    BAD_INPUT = 2, "the command line, a file or a folder is wrong"
    DEFECT = 3, "a replica stopped because of a defect or its storage; `doctor`: act soon; `evidence`: some was found"
    ACT_SOON = EVIDENCE_FOUND = DEFECT
    LEFT = 4, "the replica has left the cluster; `attack`: some attacks were skipped"
    ATTACKS_SKIPPED = LEFT
    AWAITS_APPROVAL = 5, "a change is proposed, and awaits approvals"
    NO_RECEIPT = 6, "an operation was executed, and has no receipt"
    OTHER_RESULTS = 7, "data were restored, but some results differ from the acknowledged ones"
    GAP = 8, "the history in a folder of backups has a gap"
    INCOMPLETE = 9, "a backup from folders may lack acknowledged operations"

    def __new__(cls, number: int, meaning: str) -> Self:
        """Keep the meaning out of the value."""
        code = int.__new__(cls, number)
        code._value_, code.meaning = number, meaning
        return code
