"""A service's view of the replicated access and approvals tables (ACCESS-9 to ACCESS-11)."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field

from quorate.messages.access import Grant
from quorate.messages.approvals import DIGITS


@dataclass(slots=True)
class Authority:
    """The core sets the fields of a service's attribute `authority`. The defaults describe a single owner.

    Unlike a `Context`, it knows all keys, such as the one that set a timer, and is complete in queries too.
    """

    is_multi_party: bool = False
    find: Callable[[bytes], Grant | None] = field(default=lambda client: None)
    """Look up a key, even a revoked one."""
    has_permit: Callable[[bytes, str, int], bool] = field(default=lambda client, action, time: False)
    use_permit: Callable[[bytes, str, int], bool] = field(default=lambda client, action, time: False)
    save_permits: Callable[[], Callable[[], None]] = field(default=lambda: lambda: None)
    """Return a function that restores the current permits, for a rollback within one operation."""
    lift_penalties: Callable[[], None] = field(default=lambda: None)
    """End all suspensions (STUCK-9), as the code that has caused them was replaced."""

    def owner_of(self, client: bytes) -> str:
        """Return the organisation of a key, or an empty string."""
        grant = self.find(client)
        return "" if grant is None else grant.owner

    def party_of(self, client: bytes) -> str | bytes:
        """Return whose quota a key uses. With `multi_party` that is its organisation, which can add keys at will."""
        return (self.owner_of(client) or client) if self.is_multi_party else client

    def is_auditor(self, client: bytes) -> bool:
        """Whether a key is an auditor's."""
        grant = self.find(client)
        return grant is not None and grant.is_auditor

    def authorise(self, client: bytes, action: str, time: int) -> bool:
        """Return whether a restricted action may proceed. This consumes its permit, so check all else first."""
        return not self.is_multi_party or self.use_permit(client, action, time)


def how_to_permit(client: bytes, action: str) -> str:
    """Return the refusal of a restricted action. It enters replicated results, so its text is part of the format."""
    command = f"quorate proposal permit DIRECTORY {client.hex()[:DIGITS]} '{action}'"
    return f"with multi_party this needs the administrators' approvals: they run `{command}`"
