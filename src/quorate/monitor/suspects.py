"""Collects signs of replica misbehaviour: evidence, which is verified here, and unproven observations."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

from quorate.client.aio import AsyncClient
from quorate.client.inspection import new_nonce
from quorate.config import ClusterConfiguration
from quorate.core.quorum import quorums_of
from quorate.errors import InvalidProof, RequestFailed
from quorate.folders.folder import replica_folders
from quorate.host.manual import MANUAL
from quorate.messages.proofs import PIECE_BYTES, FetchEvidence
from quorate.monitor.answers import Answer, NoAnswer, Replica
from quorate.proofs import observations
from quorate.proofs.evidence import FRAME_BYTES_MAX, Evidence, verify
from quorate.proofs.store import EvidenceStore
from quorate.runtime.health.agreement import name_replicas

_FILE_BYTES_MAX: Final = 4 * FRAME_BYTES_MAX
_TIMEOUTS_TO_FETCH: Final = 10
"""Time limit for fetching one replica's evidence, in multiples of the timeout. A faulty replica could stall."""
_KEYS_NAMED: Final = 4


class Gathered(NamedTuple):
    """Evidence collected from the replicas."""

    evidence: list[Evidence]
    unproved: list[int]
    """The replicas that claim evidence, and have not delivered it."""


class Observation(NamedTuple):
    """An unproven report of a replica's misbehaviour."""

    replica: int
    is_corroborated: bool
    """Whether the claim cannot stem from one faulty party alone."""
    text: str


def read_local_evidence(directory: Path, configuration: ClusterConfiguration) -> dict[str, Evidence]:
    """Read the evidence in the local replica folders, keyed by name."""
    found: dict[str, Evidence] = {}
    for store in (EvidenceStore(folder, configuration) for folder in replica_folders(directory)):
        for name in store.names():
            if name not in found and (evidence := store.verified(name)) is not None:
                found[evidence.name] = evidence
    return found


async def gather(
    client: AsyncClient, directory: Path, answers: Sequence[Answer | NoAnswer], timeout: float
) -> Gathered:
    """Collect the evidence in *directory*, and fetch the evidence that the replicas list in their *answers*."""
    found = read_local_evidence(directory, client.configuration)
    claims = {replica_id: answer.evidence for replica_id, answer in enumerate(answers) if isinstance(answer, Answer)}

    await asyncio.gather(*(_fetch_all(client, *claim, found, timeout) for claim in claims.items()))
    unproved = [replica_id for replica_id, names in claims.items() if not found.keys() >= set(names)]
    return Gathered([found[name] for name in sorted(found)], unproved)


async def _fetch_all(
    client: AsyncClient, replica_id: int, names: list[str], found: dict[str, Evidence], timeout: float
) -> None:
    """Fetch and verify the evidence files *names* from one replica into *found*, skipping those it has."""
    with suppress(TimeoutError, RequestFailed, InvalidProof):
        async with asyncio.timeout(_TIMEOUTS_TO_FETCH * timeout):
            for name in names:
                data = bytearray()
                while name not in found and len(data) < _FILE_BYTES_MAX:
                    question = FetchEvidence(client.inspections.client_id, new_nonce(), name, len(data))
                    try:
                        piece = await asyncio.wait_for(client.inspections.fetch(replica_id, question), timeout)
                    except TimeoutError:  # the replica's rate limit may have dropped the question
                        continue
                    data += piece
                    if len(piece) < PIECE_BYTES:
                        evidence = verify(bytes(data), client.configuration)
                        found.setdefault(evidence.name, evidence)
                        break


def describe_accused(evidence: Evidence, present: ClusterConfiguration | None = None) -> str:
    """Describe the replica that *evidence* accuses.

    Its name is taken only from the current configuration *present*, as names in evidence files are not signed.
    """
    if present is not None and is_member(evidence, present):
        return present.name_of(present.id_of(bytes.fromhex(evidence.key)))
    place = f"replica {evidence.charge.replica} of configuration {evidence.configuration.number}"
    return place if present is None else f"{place} (no member any more)"


def is_member(evidence: Evidence, present: ClusterConfiguration) -> bool:
    """Whether the accused key is still a replica's."""
    return bytes.fromhex(evidence.key) in present.member_keys()


def refused(replicas: Sequence[Replica]) -> Iterator[Observation]:
    """Yield an observation for each replica of which other replicas have rejected many messages."""
    weak, keys_change = quorums_of(len(replicas)).weak, any(map(observations.changes_keys, replicas))
    for accused in range(len(replicas)):
        accusers = [one.id for one in replicas if observations.refuses(one, accused, keys_change)]
        text = f"many messages of replica {accused} were refused by {name_replicas(accusers or [0])}"
        if len(accusers) >= weak:
            yield Observation(accused, True, f"{text}: it is faulty or compromised; see {MANUAL}/operations/trouble.md")
        elif accusers:
            yield Observation(accused, False, f"{text}: either side may be at fault")


def outvoted(replicas: Sequence[Replica], own_key: str) -> Iterator[Observation]:
    """Yield an observation for each replica whose replies differed from the quorum's, according to clients.

    A complaint counts if f + 1 replicas received it. It is corroborated only if it came from *own_key*: other clients
    may lie, and one liar may hold several keys.
    """
    weak = quorums_of(len(replicas)).weak
    for accused in range(len(replicas)):
        heard = Counter(key for one in replicas for key in observations.complainants(one, accused))
        keys = sorted(key for key, count in heard.items() if count >= weak)
        text = f"the answers of replica {accused} were outvoted"
        if own_key in keys:
            remedy = f"it is faulty or compromised, or its state has diverged; see {MANUAL}/operations/trouble.md"
            yield Observation(accused, True, f"{text} by clients or gateways with this key: {remedy}")
        elif keys:
            named = ", ".join(key[:16] for key in keys[:_KEYS_NAMED])
            remedy = "a client may lie, so run this with its folder, or ask its operator"
            yield Observation(accused, False, f"{text}, say the clients with the keys {named}: {remedy}")
