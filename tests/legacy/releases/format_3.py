"""What the clusters and backups in `format-3.tar.xz` hold.

The archive was written by commit 49bf786, release 0.3.0, with its native extension: state 3, storage 3 and backup 2.
All clusters have four replicas and `checkpoint_interval = 16`. Their replicas were killed at the end, with requests
that no checkpoint covers.

`redis` and `redis.backup` hold what `format_1` describes. Just before the backup, `quorate member replace` replaced
`replica-2` by `replica-4`, so `cluster.toml` has format 3. The folder of `reader` has not seen that change.

`bank`, `bank.backup` and `fingerprints.json` were made in the steps that `format_2` describes.

`files` is a file system, kept in `store.mdb`. It also has `link`, a symbolic link to `todo`.
"""

from __future__ import annotations

from pathlib import Path
from typing import Final

from legacy.releases.archives import unpack_archive

ARCHIVE: Final = Path(__file__).with_name("format-3.tar.xz")
_UNCHANGED: Final = {"large": bytes(range(256)) * 600, **{f"notes/{n}": b"note %d" % n for n in range(1, 10)}}
FILES_IN_THE_BACKUP: Final = {**_UNCHANGED, "todo": b"milk\n", "notes/0": b"note 0"}
FILES_IN_THE_CLUSTER: Final = {**_UNCHANGED, "todo": b"milk\nbread\n"}


def unpack(folder: Path) -> None:
    """Put all of it into *folder*."""
    unpack_archive(ARCHIVE, folder)
