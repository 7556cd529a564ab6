"""A group in this process that keeps history, and the commands that use it."""

from __future__ import annotations

import json
from contextlib import nullcontext
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock, patch

from click.testing import CliRunner, Result

from quorate.admin import backups
from quorate.cli.main import cli
from quorate.config import Settings
from quorate.core.ports import Context
from quorate.folders.folder import load_replica, render_configuration
from quorate.messages.access import Accepted, AccessOperation
from quorate.persistence.history import HistoryLog
from quorate.runtime.disk.durability import find
from quorate.services.loading import load_service
from support.core.backup_client import FakeClient
from support.core.group import Group, key_pair


class Shop:
    """Four replicas of a service. Only the connection to them is replaced."""

    def __init__(self, path: Path, limit: int = 1 << 20, service: str = "counter") -> None:
        self.folder, self.keys = path / "backups", path / "cluster.toml"
        settings = Settings(checkpoint_interval=4, durability="sync", history_bytes=limit)
        self.group = Group(4, settings, service=partial(load_service, service), service_name=service)
        self.keys.write_text(render_configuration(self.group.configuration))
        self.logs = [HistoryLog(path / f"history-{replica}") for replica in range(4)]
        for replica, log in enumerate(self.logs):
            self.group.core(replica).history = SimpleNamespace(keep=partial(log.append, limit=limit), read=log.read)
        self.client, self._session, self._timestamp = FakeClient(self.group), self.group.open_session(1), 0

    def send(self, *operations: bytes) -> int:
        """Execute a request, and return its sequence number."""
        self._timestamp += 1
        self.group.submit(self.group.request(operations, self._session, self._timestamp, 1))
        return self.group.core(0).last_executed

    def administer(self, operation: AccessOperation) -> None:
        """Execute an operation as the administrator."""
        assert isinstance(self.client.access.execute(operation), Accepted)

    def back_up(self, *options: str, code: int = 0) -> Any:
        for replica in range(4):  # as if time had passed
            self.group.core(replica).pins.clear()
            self.group.core(replica).answered_bytes.clear()
        with patch.multiple(
            backups,
            connect=lambda folder, timeout: nullcontext(self.client),
            class_versions_of=AsyncMock(
                return_value=(getattr(self.group.services[0], "version_in_force", None), [], {})
            ),
            load_requester=lambda *_: (key_pair(200), self.group.configuration),
        ):
            words = ("backup", self.keys.parent, self.folder, *(options or ["--incremental"]), "--json")
            result = _invoke(words, code)
        return json.loads(result.stdout) if result.stdout else result.stderr

    def run(self, command: str, *options: object, code: int = 0) -> Result:
        return _invoke((command, self.folder, *options, "--keys", self.keys), code)

    def history(self, *options: object, code: int = 0) -> list[Any]:
        return list(map(json.loads, self.run("history", "--json", *options, code=code).stdout.splitlines()))

    def spans(self, code: int = 0) -> list[tuple[int, int]]:
        return [
            (one["first"], one["last"]) for one in json.loads(self.run("verify", "--json", code=code).stdout)["spans"]
        ]

    def restored_total(self, name: str, *options: object) -> int:
        """Restore a counter into a new folder, and return its value."""
        self.run("restore", past := self.folder.with_name(name), *options, "--yes")
        found = find(load_replica(past / "replica-0"))
        found.keeper.close()
        return int(found.service.execute(b"get", Context(b"", 0, b"", 0)))


def _invoke(words: tuple[object, ...], code: int) -> Result:
    result = CliRunner().invoke(cli, list(map(str, words)), catch_exceptions=False)
    assert result.exit_code == code, result.output
    return result
