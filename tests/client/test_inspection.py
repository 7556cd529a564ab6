"""What a replica says of itself is checked before anybody reads it: it may lie."""

from __future__ import annotations

from typing import Any

import pytest

from quorate.client.from_folder import connect
from quorate.errors import RequestFailed


@pytest.mark.parametrize(
    "report",
    [
        b'{"incidents": [1]}',
        b'{"transfer": "x"}',
        b'{"refused": 5}',
        b'{"incidents": {"a": "b"}}',
        b'{"view": -1}',
        b'{"certificate_refused": {"a": 1}}',
        b'{"codes": null}',
    ],
)
def test_a_report_with_a_field_of_another_type_is_an_error(fake_cluster: Any, run: Any, report: bytes) -> None:
    async def scenario() -> None:
        async with fake_cluster() as cluster, connect(cluster.path) as client:
            cluster.replicas[1].report = report
            with pytest.raises(RequestFailed, match="replica 1 sent a report with a wrong field"):
                await client.inspect(1)

    run(scenario())


def test_a_report_may_lack_fields_and_have_others(fake_cluster: Any, run: Any) -> None:
    """Replicas of other versions are asked too."""

    async def scenario() -> None:
        async with fake_cluster() as cluster, connect(cluster.path) as client:
            cluster.replicas[1].report = b'{"view": 3, "new": [1]}'
            assert await client.inspect(1) == {"view": 3, "new": [1]}

    run(scenario())
