"""The operations of administrators that need a permit under `multi_party`."""

from __future__ import annotations

from msgspec.structs import asdict

from quorate.files.protocol.operations import RemoveVolume, SetDelegations, SetQuota, SetQuotaLimit, SetVolume

Restricted = SetVolume | RemoveVolume | SetQuota | SetQuotaLimit | SetDelegations


def action_of(operation: Restricted, volume: bytes) -> str:
    """Name an operation on a volume for its permit: `RemoveVolume photos`."""
    values = (f"{name}={value}" for name, value in asdict(operation).items() if name not in ("volume", "inode"))
    return " ".join([type(operation).__name__, volume.decode(errors="replace"), *values])
