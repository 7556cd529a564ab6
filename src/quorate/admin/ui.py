"""User interaction for administrative operations. The command line overrides these methods to use the terminal."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager, nullcontext
from pathlib import Path

from quorate.auth.keyfile import passphrase_of_environment
from quorate.errors import QuorateError


class NotConfirmed(QuorateError):
    """A change needs the user's yes, and nobody could be asked."""


class UI:
    """The default, non-interactive interface. It prints nothing, and reads passphrases from the environment."""

    def tell(self, line: str) -> None:
        """Report progress or a result."""

    def warn(self, line: str) -> None:
        """Report a possible mistake."""

    def confirm(self, question: str) -> bool:
        """Ask for confirmation, and raise unless the user gives it. A program that calls the library has decided.

        Return whether a prompt was shown, in which case the caller polls the cluster's status again.
        """
        return False

    def accept(self, harms: Sequence[str]) -> None:
        """Raise unless there are no *harms*, or the user accepts them all.

        There is one question: the refusal of an earlier one would recommend a `--yes` for harms that nobody has seen.
        """
        for line in harms:
            self.warn(line)
        if harms:
            self.confirm("Go on nonetheless?")

    def passphrase(self, path: Path) -> str:
        """The passphrase of an encrypted key file."""
        return passphrase_of_environment(path)

    def progress(self, what: str, total: int) -> AbstractContextManager[Callable[..., None]]:
        """Return a context manager that yields a progress callback, which takes the number of bytes read so far."""
        return nullcontext(lambda *_: None)
