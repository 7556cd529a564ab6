"""When a replica with a new folder warns."""

import asyncio

import pytest

from quorate.core.quorum import quorums_of
from quorate.runtime.health.first_start import warn_if_late
from quorate.runtime.telemetry import Telemetry


@pytest.mark.parametrize(
    ("executed", "warns"), [((0, 0), False), ((9, 0, 0), False), ((9, 9), True), ((0, 8, 9), True)]
)
def test_one_liar_neither_raises_nor_hides_the_warning(
    executed: tuple[int, ...], warns: bool, caplog: pytest.LogCaptureFixture
) -> None:
    asyncio.run(warn_if_late(lambda: dict(enumerate(executed)), quorums_of(4), Telemetry(3, int, dict)))
    assert ("new-folder-in-used-cluster" in caplog.messages) == warns
