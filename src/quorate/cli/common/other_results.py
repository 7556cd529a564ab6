"""How `backup`, `restore` and `repair` report results that differ from the acknowledged ones."""

from __future__ import annotations

import sys
from collections.abc import Sequence

from quorate.backup.differences import Difference, other_results
from quorate.cli.common.output import say
from quorate.exit_codes import ExitCode


def differences_as_json(differences: Sequence[Difference]) -> dict[str, object]:
    """Return the `--json` fields that list the batches and calls whose replayed results differ."""
    return {
        "other_results": [one.sequence_number for one in differences],
        "other_results_calls": {str(one.sequence_number): one.calls for one in differences},
    }


def exit_if_different(differences: Sequence[Difference], as_json: bool) -> None:
    """Warn and exit with `ExitCode.OTHER_RESULTS` if replayed results differ from the acknowledged ones."""
    if differences:
        if not as_json:
            say(f"WARNING: {other_results(differences)}")
        sys.exit(ExitCode.OTHER_RESULTS)
