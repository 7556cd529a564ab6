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
        "auth.chain:Departure.is_complete",
        "len(self.informed) >= quorums_of(self._configuration.replica_count).quorum",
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
    mutant(
        "a transition is judged by the reader's epochs",
        "core.reconfiguration:end",
        "core.mode = Mode.ENDED",
        "from quorate.messages.codec import decode, decode_envelope\n"
        "signed = [decode(decode_envelope(frame).payload) for frame in successor.transition.certificate]\n"
        "is_next = successor.number == core.configuration.number + 1\n"
        "if is_next and any(one.epoch < core.tables.recoveries.epoch_of(one.replica) for one in signed): return\n"
        "core.mode = Mode.ENDED",
        "members",
        replicas=7,
        budget=200,
        rule="MEMBER-7",
    ),
    mutant(
        "a backup counts the votes of earlier configurations",
        "backup.witnesses:Log.__init__",
        "configuration.border",
        "0",
        "members",
        budget=400,
        rule="MEMBER-8",
    ),
    mutant(
        "a replica that has left believes in a later configuration",
        "auth.chain:Departure.on_chain",
        "follow(self._configuration, chain).number > self._configuration.number",
        "True",
        "members",
        budget=200,
        rule="MEMBER-12",
    ),
    mutant(
        "a transition needs a signature less",
        "auth.chain:_is_certified",
        "len(signers)",
        "len(signers) + 1",
        "members",
        rule="MEMBER-7",
    ),
]
