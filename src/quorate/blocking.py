"""The public names of a lease that a `with` block holds."""

from quorate.batteries.blocking import Held, Leased

__all__ = ["Held", "Leased"]
