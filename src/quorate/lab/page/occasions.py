"""For each Byzantine strategy, a hint on when its effect is visible, and an experiment that triggers it.

A hint names one such situation; there may be others.
"""

from __future__ import annotations

from typing import Final

from quorate.lab.attack.catalogue import ATTACKS, Kind, Role, Trigger
from quorate.lab.page.experiment import Experiment, Injection

BEGIN: Final = 63_000
"""When the lie begins: after three ordinary requests, and just before the fourth."""
PRIMARY, NEXT_PRIMARY, BACKUP, SECOND_CLIENT = 0, 1, 2, 5
PRIMARY_STANDS_STILL: Final = Injection(BEGIN, "pause", PRIMARY, until=BEGIN + 170_000)
BACKUP_FALLS_BEHIND: Final = Injection(BEGIN, "cut", BACKUP, until=BEGIN + 37_000)
AT_CHECKPOINTS: Final = ("lying-checkpoint", "two-faced-checkpoints", "withhold-checkpoints", "replay-signed")

NEED_RECOVERIES: Final = {
    "withhold-nulls": (
        "Hint: look for it when a replica recovers while the liar leads and no client asks.",
        # Seven replicas, since the one that recovers counts as faulty too.
        Experiment(
            replicas=7,
            variant="quiet",
            deeds=(Injection(BEGIN, "recover", BACKUP), Injection(BEGIN, "lie", PRIMARY, how="withhold-nulls")),
        ),
    ),
    "steal-sessions": (
        "Hint: look for it after an earlier liar has recovered, whose old keys it can use.",
        Experiment(
            deeds=(
                Injection(BEGIN // 2, "lie", 3, how="mute"),
                Injection(BEGIN, "recover", 3),
                Injection(255_000, "lie", BACKUP, how="steal-sessions"),
            )
        ),
    ),
    "past-view-changes": (
        "Hint: look for it in a view change, after an earlier liar has taken part in one and has recovered.",
        # The first liar is the primary of view 1, so its recovery leads to view 2. The second one begins view 3.
        Experiment(
            deeds=(
                Injection(BEGIN // 2, "lie", NEXT_PRIMARY, how="past-view-changes"),
                Injection(BEGIN // 2, "pause", PRIMARY, until=200_000),
                Injection(220_000, "recover", NEXT_PRIMARY),
                Injection(639_000, "lie", 3, how="past-view-changes"),
                Injection(639_000, "pause", BACKUP, until=900_000),
            )
        ),
    ),
}


def occasion_of(name: str, is_of_primary: bool) -> tuple[str, Experiment]:
    """Return an attack's viewing hint, if any, and an experiment that demonstrates it."""
    attack = ATTACKS[name]

    def lie(who: int) -> Injection:
        return Injection(BEGIN, "lie", who, how=name)

    if name in NEED_RECOVERIES:
        return NEED_RECOVERIES[name]
    if name == "stale-answers":
        reads = Experiment(deeds=(lie(BACKUP),), variant="reads")
        return "Hint: look for it when clients read without ordering.", reads
    if name == "forge-certificates":
        early = Injection(BEGIN // 2, "lie", BACKUP, how=name)  # it collects the votes that it will misuse
        signed = Experiment(deeds=(early, PRIMARY_STANDS_STILL), variant="signed")
        return "Hint: look for it in a view change, in a cluster that signs all messages.", signed
    if attack.nudge is Trigger.VIEW_CHANGE and attack.role is Role.NEXT_PRIMARY:
        deeds = (lie(NEXT_PRIMARY), PRIMARY_STANDS_STILL)
        if name == "inflate-timeouts":
            return "Hint: look for it when another replica asks for a view change.", Experiment(deeds=deeds)
        return "Hint: look for it when a view change makes the liar the primary.", Experiment(deeds=deeds)
    if attack.nudge is Trigger.VIEW_CHANGE:
        return "Hint: look for it in a view change.", Experiment(deeds=(lie(BACKUP), PRIMARY_STANDS_STILL))
    hint = "Hint: look for it when the replicas take a checkpoint." if name in AT_CHECKPOINTS else ""
    if attack.nudge is Trigger.LAG:
        lag = Experiment(deeds=(lie(NEXT_PRIMARY), BACKUP_FALLS_BEHIND))
        return hint or "Hint: look for it when a replica has fallen behind.", lag
    if is_of_primary:
        return "Hint: look for it while the liar is the primary.", Experiment(deeds=(lie(PRIMARY),))
    who = SECOND_CLIENT if attack.kind is Kind.CLIENT else BACKUP
    return hint, Experiment(deeds=(lie(who),))
