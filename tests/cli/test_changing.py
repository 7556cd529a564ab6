"""How long a command waits once a configuration has begun."""

import asyncio
from types import SimpleNamespace

import pytest

from core.group import configuration_of
from quorate.cli import changing
from quorate.errors import RequestTimeout


def test_a_member_that_claims_to_be_joining_holds_the_command_up_only_if_it_is_new(monkeypatch, tmp_path, capsys):
    async def standing_of(client, seconds):
        rows = [{"status": status} for status in ("joining", "normal", "normal", "normal")]
        return SimpleNamespace(configuration=configuration, report={"replicas": rows, "faults_left": 0})

    configuration = configuration_of(4)
    keys = [member.public_key for member in configuration.replicas]
    monkeypatch.setattr(changing, "standing_of", standing_of)
    monkeypatch.setattr(changing, "load_requester", lambda folder: (None, configuration))
    watcher = changing.Watcher(changing.Options(tmp_path, timeout=0, wait=0, is_confirmed=True, as_json=False))
    asyncio.run(watcher.until_all_vote(None, keys[3:], keys[:3]))
    assert "replica-0 is joining" in capsys.readouterr().out
    with pytest.raises(RequestTimeout, match="waiting for replica-0"):
        asyncio.run(watcher.until_all_vote(None, keys[:1], keys[1:]))
