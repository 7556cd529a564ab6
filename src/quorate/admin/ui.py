"""How administration talks to its caller. The command line overrides these methods to use the terminal."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext
from pathlib import Path

from quorate.auth.keyfile import passphrase_of_environment


class UI:
    """Prints nothing and asks nothing. Passphrases come from the environment."""

    def tell(self, line: str) -> None:
        """Report progress or a result."""

    def warn(self, line: str) -> None:
        """Report a possible mistake."""

    def confirm(self, question: str) -> bool:
        """Raise an exception to stop. Returns whether anybody was asked: if so, the cluster is checked again."""
        return False

    def passphrase(self, path: Path) -> str:
        """The passphrase of an encrypted key file."""
        return passphrase_of_environment(path)

    def progress(self, what: str, total: int) -> AbstractContextManager[Callable[..., None]]:
        """Gives a function that is called with the number of bytes read so far."""
        return nullcontext(lambda *_: None)
