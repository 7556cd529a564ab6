"""Target: the file of an increment. Any change is refused with a short message that names the file."""

from __future__ import annotations

import atexit
import shutil
import tempfile
from functools import cache
from hashlib import sha256
from pathlib import Path

from fuzz.backups import MESSAGE_MAX, edited
from fuzz.source import Source
from quorate.backup.file import TRAILER_BYTES
from quorate.backup.history.archive import anchor_for
from quorate.backup.history.parts import read_part
from quorate.backup.verification import Anchor
from quorate.errors import BackupRefused, ConfigurationError
from support.core.history import Shop


@cache
def template() -> tuple[Path, bytes, Anchor]:
    folder = Path(tempfile.mkdtemp(prefix="quorate-fuzz-"))
    atexit.register(shutil.rmtree, folder, ignore_errors=True)
    shop = Shop(folder)
    shop.back_up()
    for _ in range(6):
        shop.send(b"add 1", b"get")
    path = Path(shop.back_up()["file"])
    return path, path.read_bytes(), anchor_for(shop.folder, shop.keys, None)


def increment(data: bytes) -> None:
    """The bytes; the real file cut off; and the real file with changes, with and without a checksum that fits."""
    path, real, anchor = template()
    changed = edited(real, Source(data))
    body = changed[:-TRAILER_BYTES]
    for content in (data, real[: int.from_bytes(data[:2]) % len(real)], changed, body + sha256(body).digest()):
        path.write_bytes(content)
        try:
            read_part(path, anchor, lambda share: None)
            assert content == real
        except (BackupRefused, ConfigurationError) as error:
            text = str(error)
            assert str(path) in text
            assert len(text) < MESSAGE_MAX
