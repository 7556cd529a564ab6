"""The invariants: each is checked, and names itself when it does not hold."""

from __future__ import annotations

import pytest

from quorate.config import Settings
from quorate.errors import InvariantViolation
from support.core.broken_states import (
    BROKEN,
)
from support.core.group import Group


@pytest.mark.parametrize("name", BROKEN)
def test_each_invariant_is_checked(name: str) -> None:
    """A violation stops the replica and says which rule it was."""
    group = Group(4, Settings(checkpoint_interval=4))
    group.open_session()
    replica = group.replicas[1]
    replica.check_invariants()
    BROKEN[name](replica.core)
    with pytest.raises(InvariantViolation, match=name):
        replica.check_invariants()
