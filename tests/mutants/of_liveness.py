"""The mutants of rules without which a group could be halted or kept busy: see catalogue.py.

The first ones are found by a traitor that improvises. Each of the others needs a course of events that seeds rarely
draw. So the rule's own test has to fail with the weakened rule; which one that is stands in test_own_tests.py."""

from __future__ import annotations

from mutants.mutation import Edit, Mutant, mutant

OWN_TEST = "test_the_rules_own_test_notices"


def liveness(name: str, function: str, old: str, new: str, rule: str) -> Mutant:
    """A mutant that its rule's own test notices. One seed is run for the record."""
    return mutant(name, function, old, new, "everything", budget=1, rule=rule, played=OWN_TEST)


OF_LIVENESS = [
    mutant(
        "one NEW-VIEW is looked at for each view",
        "core.admission:accept_new_view",
        "reason = None if refuted(core.log.prepared_claims.values(), message) else LEFT",
        "entered = core.views.new_view_frame and core.auth.open(core.views.new_view_frame).message.view\n"
        "reason = None if message.view > (entered or 0) "
        "and refuted(core.log.prepared_claims.values(), message) else LEFT",
        "missed-views",
        budget=2000,
        rule="NV-8",
    ),
    Mutant(
        "time 0 is never wrong",
        (
            Edit(
                "core.suspicion.timers:watch_clock",
                "is_behind or is_ahead",
                "is_behind and batch.time or is_ahead",
            ),
            Edit(
                "core.agreed_time:is_doubtful",
                "agreed - proposed > AHEAD_MAX and wall - proposed > skew",
                "proposed > 0 and agreed - proposed > AHEAD_MAX and (wall - proposed > skew)",
            ),
        ),
        "slow-clients",
        budget=2000,
        rule="TIMER-4",
    ),
    mutant(
        "the history counts the bytes that are held now",
        "core.log:MessageLog._trim_history",
        "self.history.pop(number).size",
        "self._bytes_of(self.history.pop(number).digest)",
        "slow-clients",
        budget=2000,
        rule="INV-9",
    ),
    liveness(
        "any number of the largest batches is held",
        "core.admission:accept_ahead",
        "FAR_AHEAD",
        "None",
        "PP-6",
    ),
    liveness(
        "requests that come apart from their proposal do not count",
        "core.large_requests:may_hold",
        "reason is None",
        "True",
        "PP-6",
    ),
    liveness(
        "large requests that the primary did not get count against it",
        "core.large_requests:settle",
        "slow_primary.passed_on(core, waiting.request)",
        "pass",
        "SEP-4",
    ),
    liveness(
        "only the primary is asked for what it kept from this replica",
        "core.retransmission:claimants",
        "sorted(holders, key=lambda replica: (replica == core.primary, replica)) if unproposed else []",
        "sorted(holders, key=lambda replica: (replica == core.primary, replica)) if False else []",
        "FETCH-3",
    ),
    liveness(
        "a NEW-VIEW that waits is examined again and again",
        "core.view_change:on_new_view",
        "pending is not None and pending[0].view == message.view",
        "False",
        "NV-4",
    ),
    liveness(
        "nulls that a liar claims are kept",
        "core.new_view:compute_new_view",
        "_is_unclaimed if keeps_claimed_nulls else _allows_null",
        "_is_unclaimed",
        "NV-B",
    ),
    liveness(
        "the first claim of a sender stays",
        "core.retransmission:on_decided",
        "slot.claims[message.replica] = entry.digest",
        "slot.claims.setdefault(message.replica, entry.digest)",
        "DEC-2",
    ),
    liveness(
        "replies are repeated as often as anybody likes",
        "core.allowance:may_repeat",
        "paid_until > core.now + REPEATED_BURST",
        "False",
        "REQ-4",
    ),
    liveness(
        "large results stand in every checkpoint",
        "core.tables:ReplicatedTables.record",
        "self.state_format >= features.LARGE_RESULTS_BY_DIGEST",
        "False",
        "REQ-5",
    ),
    liveness(
        "a newer request starts the timer anew",
        "core.places:Places.take",
        "client not in self._turns",
        "True",
        "TIMER-1",
    ),
    Mutant(
        "a client's newest request finds no place, and is passed on once",
        (
            Edit(
                "core.waiting:WaitingRequests._has_place",
                "self._remove((loser, self._places.first(loser)))",
                "return False",
            ),
            Edit("core.large_requests:receive", "core.waiting.keep_back(waiting.request, core.now)", "pass"),
        ),
        "everything",
        budget=1,
        rule="SEP-4",
        played=OWN_TEST,
    ),
    liveness(
        "who lags gives the primary no more time",
        "core.suspicion.timers:catches_up",
        "since = core.now if timers.lagged_since is None else timers.lagged_since",
        "return False if timers.lagged_since is None else timers.lagged_since",
        "TIMER-8",
    ),
    liveness(
        "a view is left while no quorum is there for the next",
        "core.suspicion.timers:awaits_quorum",
        "return timers.lacked_quorum or was_lacking",
        "return False",
        "TIMER-12",
    ),
    liveness(
        "a backup follows its primary to any view",
        "core.view_change:follow_primary",
        "core.view + 1",
        "core.views.view_changes[core.primary][0].view",
        "VC-7",
    ),
    liveness(
        "a primary is followed whose view has not begun",
        "core.view_change:follow_primary",
        "core.mode is Mode.NORMAL",
        "",
        "VC-7",
    ),
    liveness(
        "a replica that left alone stays out",
        "core.hand_over:heard_status",
        "core.now >= max(since + wait, hand_overs.paused_until)",
        "False",
        "VC-8",
    ),
    liveness(
        "a STATUS without a VIEW-CHANGE gets a hand-over",
        "core.hand_over:waits_alone",
        "message.replica in leavers(core)",
        "True",
        "VC-8",
    ),
    liveness(
        "the pause between hand-overs stays short",
        "core.hand_over:heard_status",
        "(wait << hand_overs.count)",
        "wait",
        "VC-8",
    ),
    liveness(
        "a backup that is asked to stop leaves the view",
        "core.hand_over:step_down",
        "core.is_primary",
        "True",
        "VC-9",
    ),
    liveness(
        "hand-overs of an idle group double the timeout",
        "core.suspicion.timers:on_view_left",
        "not is_handed_over_idle(core)",
        "",
        "TIMER-3",
    ),
    liveness(
        "dead primaries double the timeout",
        "core.suspicion.timers:on_view_left",
        "not excuses_silence(core)",
        "",
        "TIMER-13",
    ),
    liveness(
        "any number of silent primaries is excused",
        "core.suspicion.timers:excuses_silence",
        "timers.silent_primaries += 1",
        "pass",
        "TIMER-13",
    ),
    liveness(
        "the others are given no time for long work",
        "core.suspicion.timers:on_work",
        "core.pace.worked_until = core.now + took",
        "timers.started -= took",
        "TIMER-9",
    ),
    liveness(
        "large requests have no more time than small ones",
        "core.suspicion.timers:rings_at",
        "core.waiting.total_bytes >> 20",
        "0",
        "TIMER-10",
    ),
    liveness(
        "a checkpoint that nobody holds is waited for",
        "core.transfer:Transfer.is_unanswered",
        "now >= self.answer_due",
        "False",
        "ST-1",
    ),
    mutant(
        "large nodes are sent whole",
        "core.pieces:find",
        "node is None and (size <= largest_piece(core) or not may_have_parts(path))",
        "node is None",
        "piles",
        rule="ST-6",
    ),
    mutant(
        "the low watermark moves to what a NEW-VIEW names",
        "core.state_transfer:adopt_checkpoint",
        "sequence_number > core.log.low_watermark and len(vouching) >= core.quorums.quorum",
        "sequence_number > core.log.low_watermark",
        "last-words",
        replicas=7,
        rule="CP-3",
    ),
    liveness(
        "any primary may say that the clocks were set back",
        "core.agreed_time:is_doubtful",
        "wall - proposed > skew",
        "False",
        "TIME-3",
    ),
    liveness(
        "a poison batch is executed again",
        "core.guard:may_execute",
        "objection is None",
        "True",
        "GUARD-4",
    ),
    mutant(
        "a service that raises ends its replica",
        "core.execution:execute_operation",
        "Exception",
        "ZeroDivisionError",
        "defects",
        rule="GUARD-1",
    ),
    mutant(
        "a replica without memory has no result",
        "core.execution:note_failure",
        "raise_local_failure(error)",
        "pass",
        "defects",
        rule="GUARD-2",
    ),
    mutant(
        "a checkpoint that failed is not tried again",
        "core.checkpoints:hash_some",
        "return freeze(core, sequence_number) or is_taken(core)",
        "return False",
        "defects",
        rule="GUARD-3",
    ),
    mutant(
        "a service that fails when a fetch begins ends its replica",
        "core.state_transfer:begin",
        "Exception",
        "ZeroDivisionError",
        "defects",
        rule="GUARD-7",
    ),
    liveness(
        "an early PRE-PREPARE still counts",
        "core.log:MessageLog.is_prepared",
        "matching >= self.quorums.quorum",
        "len(slot.prepared_by(digest) | {0}) >= self.quorums.quorum",
        "EARLY-2",
    ),
    liveness(
        "the primary's PREPARE vouches for its own proposal",
        "core.normal_case:reconsider",
        "{core.primary}",
        "set()",
        "EARLY-1",
    ),
    liveness(
        "a primary that crashed goes on with early proposals",
        "core.restart:restore",
        "core.hand_overs.crashed = core.view",
        "pass",
        "EARLY-3",
    ),
    liveness(
        "a quorum of STUCK is enough", "core.stuck:choose_vote", "core.replica_count", "core.quorums.quorum", "STUCK-3"
    ),
    liveness("f + 1 votes end the vote", "core.stuck:conclude", "core.quorums.quorum", "core.quorums.weak", "STUCK-4"),
    liveness(
        "a replay has a limit",
        "core.stuck:is_limited",
        "core.guard.attempts.is_replay(sequence_number)",
        "False",
        "STUCK-2",
    ),
]
