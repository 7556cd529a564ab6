"""A real redis-server beside the service, and ways to ask both."""

from __future__ import annotations

import socket
import subprocess
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager

import pytest

from quorate.local.addresses import free_ports
from support.needs import need_newer_server, need_program
from support.redis.subjects import Oracle, Subject


@pytest.fixture(scope="session")
def redis_port(tmp_path_factory: pytest.TempPathFactory) -> Iterator[int]:
    """A redis-server for the session, on a port of its own."""
    with _running(need_program("redis-server", "redis-server"), tmp_path_factory.mktemp("redis")) as port:
        yield port


@pytest.fixture
def newer_server(tmp_path):
    """Starts "redis" 8.8 or "valkey" 9.1 in `tmp_path`, and returns a connection to it."""

    def start(name="redis"):
        port = stack.enter_context(_running(need_newer_server(name), tmp_path, "--enable-debug-command", "local"))
        return stack.enter_context(closing(Oracle(port)))

    with ExitStack() as stack:
        yield start


@contextmanager
def _running(binary, folder, *more):
    port = free_ports(1)[0]
    options = ["--port", str(port), "--bind", "127.0.0.1", "--save", "", "--appendonly", "no", "--dir", str(folder)]
    with (
        (folder / "log").open("wb") as log,
        subprocess.Popen([binary, *options, *more], stdout=log, stderr=log) as server,
    ):
        try:
            _wait_for(port)
            yield port
        finally:
            server.terminate()


def _wait_for(port: int) -> None:
    for _ in range(200):
        try:
            socket.create_connection(("127.0.0.1", port)).close()
        except ConnectionRefusedError:
            time.sleep(0.05)
        else:
            return
    pytest.fail("redis-server did not start")


@pytest.fixture
def oracle(redis_port: int) -> Iterator[Oracle]:
    """A connection to an empty real server."""
    connection = Oracle(redis_port)
    connection.start_over(2)
    yield connection
    connection.close()


@pytest.fixture
def subject() -> Subject:
    """A new service that answers in RESP2."""
    return Subject()


@pytest.fixture
def new_subject() -> type[Subject]:
    """For tests that need several services, or RESP3."""
    return Subject
