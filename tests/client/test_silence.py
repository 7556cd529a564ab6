"""What a caller is told whose operation has no result."""

from __future__ import annotations

import pytest

from quorate.client.silence import Reach, explain

ALL = Reach(4, 4, 2)
FEW = Reach(1, 4, 2, "replica 3 at b:3: Connection refused")


@pytest.mark.parametrize(
    ("reach", "answered", "are_alike", "text"),
    [
        (ALL, 0, True, "4 of 4 replicas are connected, none answered; `quorate status` says what each of them does"),
        (ALL, None, True, "4 of 4 replicas are connected; `quorate status` says what each of them does"),
        (FEW, 1, True, f"1 of 4 replicas is connected ({FEW.failures}), 1 answered; start the replicas"),
        (FEW._replace(remedy="ask to be let in"), 0, True, f"({FEW.failures}), none answered; ask to be let in"),
        (ALL, 4, False, "connected, 4 answered; their answers differ: is the service deterministic?"),
    ],
)
def test_it_names_who_was_reached_and_what_to_do(
    reach: Reach, answered: int | None, are_alike: bool, text: str
) -> None:
    assert text in explain(reach, answered, are_alike)


def test_a_throttled_client_does_not_blame_the_cluster():
    assert "fewer calls at once" in explain(Reach(4, 4, 3, is_throttled=True), 0)
    assert "start the replicas" in explain(Reach(2, 4, 3, is_throttled=True), 0)
