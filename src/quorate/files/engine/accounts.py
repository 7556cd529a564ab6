"""Usage and quota accounting for volumes and users. It depends only on the replicated state."""

from __future__ import annotations

from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from quorate.files.engine.transaction import Table, Transaction
from quorate.files.protocol.errors import Errno, need


class Account(Struct, frozen=True, array_like=True):
    """Usage and limits. None means unlimited."""

    bytes_used: int = 0
    files_used: int = 0
    bytes_max: int | None = None
    files_max: int | None = None


OF_VOLUMES: Final = Table("volume account", Account, Account())
"""Usage account of each volume, keyed by root inode."""
OF_USERS: Final = Table("user account", Account, Account())
"""Usage account of each user, keyed by volume root and uid."""


def charge_volume(tx: Transaction, volume: int, size: int, files: int) -> None:
    """Add *size* bytes and *files* files to a volume's usage. Fails with ENOSPC if that exceeds its limits."""
    _charge(tx, OF_VOLUMES, (volume,), size, files, Errno.ENOSPC)


def charge_user(tx: Transaction, volume: int, uid: int, size: int, files: int) -> None:
    """Add *size* bytes and *files* files to a user's usage. Fails with EDQUOT if that exceeds the quota."""
    _charge(tx, OF_USERS, (volume, uid), size, files, Errno.EDQUOT)


def clear_limits(tx: Transaction, table: Table[Account], *key: int) -> None:
    """Remove an account's limits, so that its row is deleted along with its last file."""
    table.put(tx, replace(table.get(tx, *key), bytes_max=None, files_max=None), *key)


def _charge(tx: Transaction, table: Table[Account], key: tuple[int, ...], size: int, files: int, errno: Errno) -> None:
    if not size and not files:
        return
    account = table.get(tx, *key)
    account = replace(account, bytes_used=account.bytes_used + size, files_used=account.files_used + files)
    is_full = tx.is_disk_full and table is OF_VOLUMES
    has_too_many_bytes = is_full or (account.bytes_max is not None and account.bytes_used > account.bytes_max)
    has_too_many_files = is_full or (account.files_max is not None and account.files_used > account.files_max)
    if has_too_many_bytes or has_too_many_files:
        # A limit may have been lowered. Then calls that use no more than before still work.
        before_the_call = table.get(Transaction(tx.store), *key)
        need(not has_too_many_bytes or account.bytes_used <= before_the_call.bytes_used, errno)
        need(not has_too_many_files or account.files_used <= before_the_call.files_used, errno)
    table.put(tx, account, *key)
