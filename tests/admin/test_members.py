"""What the administration library does before it asks a cluster."""

import asyncio
from unittest.mock import Mock

import pytest

from quorate.admin.members import change_members
from quorate.admin.watching import Options
from quorate.config import Settings
from quorate.errors import ConfigurationError
from quorate.folders.creation import create_cluster


@pytest.mark.parametrize("leaving", ["12", [2]])
def test_leavers_are_a_list_of_strings(tmp_path, leaving):
    with pytest.raises(ConfigurationError, match="a list of strings"):
        asyncio.run(change_members(Options(tmp_path), leaving=leaving))


def test_the_passphrase_of_the_caller_opens_the_key(tmp_path, monkeypatch):
    cluster = create_cluster(tmp_path / "shop", [("127.0.0.1", 1)], "counter", Settings(), passphrase="open sesame")
    monkeypatch.setattr("quorate.client.from_folder.AsyncClient", Mock(side_effect=ConnectionError("the key is open")))
    options = Options(cluster.path, ui=Mock(passphrase=lambda path: "open sesame"))
    with pytest.raises(ConnectionError, match="the key is open"):
        asyncio.run(change_members(options, count=1))
