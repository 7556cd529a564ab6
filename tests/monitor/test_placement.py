"""Where the primary should be, and whether it can get there."""

import pytest

from quorate.admin.primary import obstacle, why_not_begun
from quorate.monitor.placement import note_on_primary
from support.answers import SILENT, answers_of, health_of


def advice_for(configuration, primary, ping):
    answers = answers_of(4)
    for own, answer in enumerate(answers):
        for peer, heard in answer["peers"].items():
            heard["ping_seconds"] = ping(own, int(peer))
    return note_on_primary(health_of(configuration, answers).replicas, primary)


def test_only_a_large_gain_is_advised(cluster_folder):
    def ping(own, peer):
        return 0.2 if 3 in (own, peer) else 0.02

    configuration = cluster_folder.configuration
    assert "run `quorate primary DIR 0`" in advice_for(configuration, 3, ping)
    assert advice_for(configuration, 1, ping) is None
    assert advice_for(configuration, 3, lambda own, peer: ping(own, peer) / 100) is None
    assert "DIR 0`" in advice_for(configuration, 3, lambda own, peer: 0 if own == 3 else ping(own, peer))  # 3 lies


def test_without_measurements_there_is_no_advice(cluster_folder):
    configuration = cluster_folder.configuration
    assert "is unknown" in note_on_primary(health_of(configuration, [*answers_of(4)[:3], SILENT]).replicas, 0)
    assert "is unknown" in advice_for(configuration, 0, lambda own, peer: None if (own, peer) == (1, 2) else 0.2)
    assert advice_for(configuration, 0, lambda own, peer: None if (own, peer) == (1, 2) else 0.001) is None


@pytest.mark.parametrize(
    ("changed", "wanted", "words"),
    [
        ({3: SILENT}, 2, None),
        ({1: SILENT}, 2, "replica 1, which would have to lead"),
        ({2: SILENT}, 2, "replica 2, which would have to lead"),
        ({2: SILENT, 3: SILENT}, 1, "it has stopped"),
    ],
)
def test_what_keeps_the_primary_from_moving(cluster_folder, changed, wanted, words):
    answers = [changed.get(replica, answer) for replica, answer in enumerate(answers_of(4))]
    why = obstacle(health_of(cluster_folder.configuration, answers), wanted)
    assert why is None if words is None else words in why


@pytest.mark.parametrize(
    ("changing", "why"),
    [((), None), ((3,), None), ((0,), "replica 0 has not begun view 0"), ((2, 3), "no quorum has entered view 0")],
)
def test_a_view_has_begun_once_its_primary_and_a_quorum_are_in_it(cluster_folder, changing, why):
    """Until then its primary would refuse to step down."""
    answers = answers_of(4)
    for replica in changing:
        answers[replica]["status"] = "view-change"
    assert why_not_begun(health_of(cluster_folder.configuration, answers)) == why
