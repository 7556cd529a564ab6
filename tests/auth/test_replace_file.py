"""Settings and the list of skipped batches are replaced as whole files. A power cut must not undo that."""

import os

from quorate.auth.files import replace_file


def test_the_folder_is_synced_after_the_rename(tmp_path, monkeypatch):
    path, synced = tmp_path / "skipped", []
    monkeypatch.setattr(os, "fsync", lambda descriptor: synced.append((os.fstat(descriptor).st_ino, path.exists())))
    replace_file(path, "7\n", 0o600)
    assert synced == [(path.stat().st_ino, False), (tmp_path.stat().st_ino, True)]
