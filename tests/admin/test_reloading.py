"""`quorate up` notices edits of the classes, and reads no source while there are none."""

import os
from unittest.mock import Mock

import pytest

from quorate.admin import reloading
from quorate.objects.code.archive import version_of
from quorate.objects.code.sources import whole_source


@pytest.mark.parametrize("edited", ["shop.py", "prices.py", "missing.py"])
def test_sources_are_read_only_after_an_edit(tmp_path, monkeypatch, edited):
    (module := tmp_path / "shop.py").write_text("import prices, missing")
    (tmp_path / "prices.py").write_text("TAX = 1")
    os.utime(tmp_path, (0, 0))  # the edit may come within the resolution of the file system's clock
    watcher = reloading.SourceWatcher(module)
    assert watcher.poll() is None
    monkeypatch.setattr(reloading, "whole_source", read := Mock(wraps=whole_source))
    assert (watcher.poll(), read.call_count) == (None, 0)

    (tmp_path / edited).write_text("TAX = 20")
    assert [watcher.poll() for _ in range(3)] == [None, version_of(whole_source(module)), None]
