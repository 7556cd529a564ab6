"""Members of a cluster, and what stands at the ends of links."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
import uvloop

from quorate.auth.certificates import Authority, write_certificate
from quorate.config import Settings
from support.net.members import Members, Recorder, members_of
from support.net.parties import Party


@pytest.fixture(scope="session")
def make_members() -> Callable[..., Members]:
    return members_of


@pytest.fixture(scope="session")
def members() -> Members:
    return members_of()


@pytest.fixture
def authority() -> Authority:
    return Authority(b"\x07" * 32)


@pytest.fixture
def parties(tmp_path: Path, make_members: Any, authority: Authority) -> list[Party]:
    """Four replicas and a client."""
    members = make_members(settings=Settings(transport="tls"))
    made = []
    for number, key_pair in enumerate(members.keys[:5]):
        folder = tmp_path / str(number)
        folder.mkdir()
        write_certificate(folder, authority, f"member {number}", "127.0.0.1", key_pair)
        made.append(Party(folder, key_pair, members.configuration))
    return made


@pytest.fixture(scope="session")
def make_recorder() -> Callable[[], Recorder]:
    return Recorder


@pytest.fixture(params=[uvloop.new_event_loop, asyncio.new_event_loop], ids=["uvloop", "asyncio"])
def new_loop(request: pytest.FixtureRequest) -> Callable[[], asyncio.AbstractEventLoop]:
    """Here `run` uses each kind of event loop."""
    return request.param
