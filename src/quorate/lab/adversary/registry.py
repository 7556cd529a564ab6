"""All strategies by name. The names are those that plans, commands and reports use."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from random import Random
from typing import Final, TypeVar

from quorate.auth.authenticator import ClientAuthenticator
from quorate.config import ClusterConfiguration
from quorate.core.replica import Replica
from quorate.errors import ConfigurationError
from quorate.lab.adversary.clients.backups_only import BackupsOnly
from quorate.lab.adversary.clients.big_mac import BigMac
from quorate.lab.adversary.clients.crowd import Crowd
from quorate.lab.adversary.clients.false_reads import FalseReads
from quorate.lab.adversary.clients.far_timestamp import FarTimestamp
from quorate.lab.adversary.clients.flood import Flood
from quorate.lab.adversary.clients.garbage import Garbage
from quorate.lab.adversary.clients.pose_as_replica import PoseAsReplica
from quorate.lab.adversary.clients.read_flood import ReadFlood
from quorate.lab.adversary.clients.replay_requests import ReplayRequests
from quorate.lab.adversary.clients.senseless_operations import SenselessOperations
from quorate.lab.adversary.clients.two_faced import TwoFaced
from quorate.lab.adversary.clients.wrong_session import WrongSession
from quorate.lab.adversary.liar import Liar, LiarStrategy, LiarTools
from quorate.lab.adversary.replicas.amnesia import Amnesia
from quorate.lab.adversary.replicas.bad_batches import BadBatches
from quorate.lab.adversary.replicas.collude import Collude
from quorate.lab.adversary.replicas.double_vote import DoubleVote
from quorate.lab.adversary.replicas.duplicate_requests import DuplicateRequests
from quorate.lab.adversary.replicas.duplicate_senders import DuplicateSenders
from quorate.lab.adversary.replicas.equivocate import Equivocate
from quorate.lab.adversary.replicas.forge_certificates import ForgeCertificates
from quorate.lab.adversary.replicas.forge_prepared import ForgePrepared
from quorate.lab.adversary.replicas.forge_requests import ForgeRequests
from quorate.lab.adversary.replicas.heavy_flood import HeavyFlood
from quorate.lab.adversary.replicas.impossible_view_change import ImpossibleViewChange
from quorate.lab.adversary.replicas.improvise import Improvise
from quorate.lab.adversary.replicas.inflate_timeouts import InflateTimeouts
from quorate.lab.adversary.replicas.lying_checkpoint import LyingCheckpoint
from quorate.lab.adversary.replicas.lying_decided import LyingDecided
from quorate.lab.adversary.replicas.lying_status import LyingStatus
from quorate.lab.adversary.replicas.mutate import Mutate
from quorate.lab.adversary.replicas.mute import Mute
from quorate.lab.adversary.replicas.null_for_prepared import NullForPrepared
from quorate.lab.adversary.replicas.omit_f_backups import OmitBackups
from quorate.lab.adversary.replicas.omit_prepared import OmitPrepared
from quorate.lab.adversary.replicas.own_requests import OwnRequests
from quorate.lab.adversary.replicas.partial_macs import PartialMacs
from quorate.lab.adversary.replicas.past_view_changes import PastViewChanges
from quorate.lab.adversary.replicas.phantom_vote import PhantomVote
from quorate.lab.adversary.replicas.recover_often import RecoverOften
from quorate.lab.adversary.replicas.replay import Replay
from quorate.lab.adversary.replicas.replay_signed import ReplaySigned
from quorate.lab.adversary.replicas.silent_primary import SilentPrimary
from quorate.lab.adversary.replicas.slow_primary import SlowPrimary
from quorate.lab.adversary.replicas.stale_answers import StaleAnswers
from quorate.lab.adversary.replicas.stale_new_view import StaleNewView
from quorate.lab.adversary.replicas.starve_client import StarveClient
from quorate.lab.adversary.replicas.steal_sessions import StealSessions
from quorate.lab.adversary.replicas.too_few_senders import TooFewSenders
from quorate.lab.adversary.replicas.twins import Twins
from quorate.lab.adversary.replicas.two_faced_checkpoints import TwoFacedCheckpoints
from quorate.lab.adversary.replicas.view_change_flood import ViewChangeFlood
from quorate.lab.adversary.replicas.withhold_checkpoints import WithholdCheckpoints
from quorate.lab.adversary.replicas.withhold_new_view import WithholdNewView
from quorate.lab.adversary.replicas.withhold_nulls import WithholdNulls
from quorate.lab.adversary.replicas.withhold_replies import WithholdReplies
from quorate.lab.adversary.replicas.wrong_bodies import WrongBodies
from quorate.lab.adversary.replicas.wrong_checkpoint import WrongCheckpoint
from quorate.lab.adversary.replicas.wrong_numbers import WrongNumbers
from quorate.lab.adversary.replicas.wrong_replies import WrongReplies
from quorate.lab.adversary.replicas.wrong_time import WrongTime
from quorate.lab.adversary.traitor import Conspiracy, MakeProcess, Process, Strategy, Tools, Traitor

Kind = TypeVar("Kind")

STRATEGIES: Final[dict[str, type[Strategy]]] = {
    "bad-batches": BadBatches,
    "collude": Collude,
    "double-vote": DoubleVote,
    "duplicate-requests": DuplicateRequests,
    "duplicate-senders": DuplicateSenders,
    "equivocate": Equivocate,
    "forge-certificates": ForgeCertificates,
    "forge-prepared": ForgePrepared,
    "forge-requests": ForgeRequests,
    "heavy-flood": HeavyFlood,
    "impossible-view-change": ImpossibleViewChange,
    "improvise": Improvise,
    "inflate-timeouts": InflateTimeouts,
    "lying-checkpoint": LyingCheckpoint,
    "lying-decided": LyingDecided,
    "lying-status": LyingStatus,
    "mutate": Mutate,
    "mute": Mute,
    "null-for-prepared": NullForPrepared,
    "omit-f-backups": OmitBackups,
    "omit-prepared": OmitPrepared,
    "own-requests": OwnRequests,
    "partial-macs": PartialMacs,
    "past-view-changes": PastViewChanges,
    "phantom-vote": PhantomVote,
    "recover-often": RecoverOften,
    "replay": Replay,
    "replay-signed": ReplaySigned,
    "silent-primary": SilentPrimary,
    "slow-primary": SlowPrimary,
    "stale-answers": StaleAnswers,
    "stale-new-view": StaleNewView,
    "starve-client": StarveClient,
    "steal-sessions": StealSessions,
    "too-few-senders": TooFewSenders,
    "view-change-flood": ViewChangeFlood,
    "two-faced-checkpoints": TwoFacedCheckpoints,
    "withhold-checkpoints": WithholdCheckpoints,
    "withhold-new-view": WithholdNewView,
    "withhold-nulls": WithholdNulls,
    "withhold-replies": WithholdReplies,
    "wrong-bodies": WrongBodies,
    "wrong-checkpoint": WrongCheckpoint,
    "wrong-numbers": WrongNumbers,
    "wrong-replies": WrongReplies,
    "wrong-time": WrongTime,
}
"""Strategies that rewrite a correct replica's incoming and outgoing messages, by name."""
PROCESSES: Final[dict[str, Callable[[MakeProcess, Tools], Process]]] = {
    "amnesia": Amnesia,
    "twins": Twins,
}
"""Strategies that replace the wrapped replica instead of rewriting its messages. At most one applies per replica."""
REPLICA_STRATEGIES: Final = tuple(sorted([*STRATEGIES, *PROCESSES]))
RECOVERY_STRATEGIES: Final = ("past-view-changes", "recover-often", "replay-signed", "steal-sessions", "withhold-nulls")
"""Strategies that target proactive recovery.

Only simulator profiles that compromise replicas during a run choose them, so that existing seeds reproduce the same
runs.
"""
CLIENT_STRATEGIES: Final[dict[str, type[LiarStrategy]]] = {
    "backups-only": BackupsOnly,
    "big-mac": BigMac,
    "crowd": Crowd,
    "false-reads": FalseReads,
    "far-timestamp": FarTimestamp,
    "flood": Flood,
    "garbage": Garbage,
    "pose-as-replica": PoseAsReplica,
    "read-flood": ReadFlood,
    "replay-requests": ReplayRequests,
    "senseless-operations": SenselessOperations,
    "two-faced": TwoFaced,
    "wrong-session": WrongSession,
}
READ_STRATEGIES: Final = ("stale-answers",)
READ_STRATEGIES_OF_CLIENTS: Final = ("false-reads",)
"""Client strategies that target reads.

`sim.reads` adds them separately, so that existing seeds reproduce the same runs.
"""
STRATEGIES_OF_PLOTS: Final = ("crowd", "read-flood")
"""Client strategies used only by scripted scenarios."""
IMPROVISED: Final = ("improvise",)
"""The fuzzing strategy, which follows no known attack. It has its own profiles."""
DRAWN_STRATEGIES: Final = tuple(name for name in REPLICA_STRATEGIES if name not in (*READ_STRATEGIES, *IMPROVISED))
DRAWN_STRATEGIES_OF_CLIENTS: Final = tuple(
    sorted({*CLIENT_STRATEGIES} - {*READ_STRATEGIES_OF_CLIENTS, *STRATEGIES_OF_PLOTS})
)
"""The client strategies from which simulator profiles choose at random."""


def make_traitor(names: Sequence[str], tools: Tools, make: MakeProcess) -> Process:
    """Create a Byzantine replica with the named strategies. The first one is innermost."""

    def corrupt() -> Process:
        """A correct replica would step down or suspect a fellow traitor, and so end the attack."""
        if isinstance(process := make(), Replica):
            process.core.accomplices = tools.conspiracy.authenticators
        return process

    inner = next((PROCESSES[name](corrupt, tools) for name in names if name in PROCESSES), None)
    strategies = [_find(STRATEGIES, name)(tools) for name in names if name not in PROCESSES]
    return Traitor(corrupt() if inner is None else inner, strategies)


def make_liar(
    names: Sequence[str],
    authenticator: ClientAuthenticator,
    configuration: ClusterConfiguration,
    random: Random,
    conspiracy: Conspiracy,
) -> Liar:
    """Create a Byzantine client with the named strategies."""
    tools = LiarTools(authenticator, configuration, random, conspiracy)
    return Liar([_find(CLIENT_STRATEGIES, name)(tools) for name in names])


def _find(strategies: dict[str, Kind], name: str) -> Kind:
    try:
        return strategies[name]
    except KeyError:
        raise ConfigurationError(f"there is no strategy {name!r}; there are {', '.join(sorted(strategies))}") from None
