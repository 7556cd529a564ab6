"""The mutants of changes of members (docs/internals/protocol.md): see catalogue.py."""

from __future__ import annotations

from mutants.mutation import mutant

PLAYED = "test_the_world_of_a_rule_of_members_fails_without_it"

OF_MEMBERS = [
    mutant(
        "the border is the next checkpoint",
        "core.members:border_after",
        "2 * interval",
        "interval",
        "members",
        budget=12,
        played=PLAYED,
    ),
    mutant(
        "the window does not end at the border",
        "core.log:MessageLog.high_watermark",
        "highest if self.border is None else min(highest, self.border)",
        "highest",
        "members",
        rule="MEMBER-4",
        budget=12,
        played=PLAYED,
    ),
    mutant(
        "votes count in every configuration",
        "config:ClusterConfiguration.voting_domain",
        "(transition := self.transition) is None",
        "(transition := None) is None",
        "members",
        budget=12,
        played=PLAYED,
    ),
    mutant(
        "reads are answered at the border",
        "core.reads:settle",
        "core.is_at_border",
        "",
        "members",
        budget=12,
        rule="MEMBER-10",
        reads=True,
        played=PLAYED,
    ),
    mutant(
        "a replica that has left ends at once",
        "auth.chain:is_handed_over",
        "len(informed) >= quorums_of(configuration.replica_count).quorum",
        "True",
        "members",
        budget=12,
        played=PLAYED,
    ),
    mutant(
        "a newcomer with an empty folder has never voted",
        "core.reconfiguration:end",
        "core.succession.has_lost_votes = True",
        "pass",
        "members",
        budget=12,
        played=PLAYED,
    ),
    mutant(
        "a new configuration ends a recovery",
        "core.restart:succeed",
        "old.succession.has_lost_votes",
        "False",
        "members",
        budget=12,
        rule="MEMBER-11",
        played=PLAYED,
    ),
]
