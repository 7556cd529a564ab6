"""One redis-server without persistence."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from benchmarks.processes import LOOPBACK, free_ports, is_listening, temporary_processes
from benchmarks.systems.system import need_command

_START_SECONDS: Final = 10.0


@contextmanager
def redis_server() -> Iterator[tuple[int, int]]:
    """Start a server, and yield its port and process id."""
    port = free_ports(1)
    command = [need_command("redis-server", "apt-get install redis-server"), "--bind", LOOPBACK, "--port", str(port)]
    with temporary_processes() as processes:
        server = processes.start("redis-server", [*command, "--save", "", "--dir", str(processes.folder)])
        processes.wait_until(lambda: is_listening(port), _START_SECONDS, "starting redis-server")
        yield port, server.pid
