"""A module's classes are analysed for its first test only. The later ones still start afresh."""

from unittest.mock import patch

import quorate
from quorate.testing import LocalCluster


@quorate.replicated
class Tally:
    count: int = 0

    def add(self) -> int:
        self.count += self._step()
        return self.count

    def _step(self) -> int:
        return 1


def test_a_later_cluster_repeats_no_analysis_and_keeps_no_patch():
    with patch.object(Tally, "_step", lambda self: 5):
        assert LocalCluster().open(Tally, "a").add() == 5
    with (
        patch("quorate.testing.service_of", side_effect=AssertionError),
        patch("quorate.objects.engine.active_version.updated", side_effect=AssertionError),
        patch("quorate.objects.engine.class_registry.agree_on_time", side_effect=AssertionError),
        patch("quorate.objects.engine.service.plans_of", side_effect=AssertionError),
    ):
        assert LocalCluster().open(Tally, "a").add() == 1
