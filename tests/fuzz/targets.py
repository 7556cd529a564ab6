"""All targets by name. Each takes any bytes, and raises where something is wrong with what it tests."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

from fuzz import access, backups, encryption, folders, hostile, increments, nfs, ports, proofs, reading, resp

TARGETS: dict[str, Callable[[bytes], object]] = {
    "codec": reading.codec,
    "decoders": reading.decoders,
    "authentication": reading.authentication,
    "sealed": reading.sealed,
    "framing": reading.framing,
    "links": reading.links,
    "handshake": reading.handshake,
    "edited-handshake": encryption.edited_handshake,
    "records": encryption.records,
    "listener": ports.listener,
    "replica": hostile.replica,
    "padded": hostile.padded,
    "rules": hostile.rules,
    "access": access.access,
    "scanner": resp.scanner,
    "plain-run": resp.plain_run,
    "connection": resp.connection,
    "parser": resp.parser,
    "service": resp.service,
    "nfs-records": nfs.records,
    "nfs-calls": nfs.calls,
    "cluster-file": folders.cluster_file,
    "replica-file": folders.replica_file,
    "key-file": folders.key_file,
    "backup": backups.backup,
    "increment": increments.increment,
    "evidence": proofs.evidence,
    "receipt": proofs.receipt,
}
CORPUS = Path(__file__).parent / "corpus"


def corpus_of(target: str) -> list[Path]:
    """The inputs that are kept for a target."""
    return sorted(path for path in (CORPUS / target).glob("*") if path.is_file())
