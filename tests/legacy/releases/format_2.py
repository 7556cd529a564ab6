"""What the clusters and backups in `format-2.tar.xz` hold.

The archive was written by commit af37676: configuration 2, state 2, storage 2 and backup 1. Both clusters have four
replicas and `checkpoint_interval = 16`. Their replicas were killed at the end, with requests that no checkpoint covers.

`redis` and `redis.backup` hold what `format_1` describes, made in the same steps. Besides, the primary was killed and
started again after the backup, so the cluster is in view 1.

`bank` replicates the classes of `bank.py`; `bank.versions` has both of its versions.

1. The first version credits a deposit in full. 100 was deposited 20 times, and the lock `job` was acquired 3 times.
2. `quorate backup` wrote `bank.backup`.
3. 100 was deposited. `quorate upgrade` put the second version into force, which keeps a fee of 1. Then 100 was
   deposited twice, and the lock was acquired once.

`fingerprints.json` has what `quorate backup` printed.
"""

from __future__ import annotations

from pathlib import Path
from typing import Final

from legacy.releases.archives import unpack_archive

ARCHIVE: Final = Path(__file__).with_name("format-2.tar.xz")
BALANCE_IN_THE_BACKUP: Final = 2000
BALANCE_IN_THE_CLUSTER: Final = 2298
LAST_TOKEN: Final = 4


def unpack(folder: Path) -> None:
    """Put all of it into *folder*."""
    unpack_archive(ARCHIVE, folder)
