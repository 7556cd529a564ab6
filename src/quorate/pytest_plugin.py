"""The fixture `quorate_cluster`. pytest loads this module wherever Quorate is installed, so it imports nothing more."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from quorate.testing import LocalCluster


@pytest.fixture
def quorate_cluster() -> LocalCluster:
    """A new, empty `quorate.testing.LocalCluster`: a cluster inside this process, whose clock the test moves."""
    from quorate.testing import LocalCluster

    return LocalCluster()
