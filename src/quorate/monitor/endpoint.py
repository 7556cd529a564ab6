"""Serves `/metrics`, `/livez` and `/readyz` over HTTP.

It has threads of its own, so it answers while a replica reads its state, and while its event loop is stuck.
"""

from __future__ import annotations

import logging
import socket
import sys
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler
from socketserver import ThreadingTCPServer
from threading import BoundedSemaphore, Thread
from typing import Any, Final, Protocol

from prometheus_client import CollectorRegistry, ProcessCollector, generate_latest
from prometheus_client.metrics_core import Metric

from quorate.errors import ConfigurationError
from quorate.monitor.pulse import Pulse
from quorate.text.address import Address

CONNECTIONS_MAX: Final = 64
_SECONDS_TO_ASK: Final = 5.0
_METRICS_TYPE: Final = "text/plain; version=0.0.4; charset=utf-8"
_TEXT_TYPE: Final = "text/plain; charset=utf-8"


class Subject(Protocol):
    """A monitored replica or gateway. The server's threads call it."""

    @property
    def pulse(self) -> Pulse[Any]:
        """The heartbeat of the monitored process's event loop."""

    def collect(self) -> Iterable[Metric]:
        """Return the metrics."""

    def why_not_ready(self) -> str | None:
        """Return why the process is not ready, or None if it is."""


class Idle:
    """The monitoring stand-in for a replica that was removed from the cluster: no metrics, and always ready."""

    def __init__(self) -> None:
        self.pulse: Final[Pulse[None]] = Pulse()

    def collect(self) -> Iterable[Metric]:
        """Return no metrics."""
        return ()

    def why_not_ready(self) -> None:
        """Always report ready. An unready Kubernetes pod would block rollouts and use up the disruption budget."""


@contextmanager
def serving(subject: Subject, host: str, port: int) -> Iterator[int]:
    """Serve on *host*:*port*, and yield the bound port. Raises ConfigurationError if binding fails."""
    try:
        server = _Server(subject, host, port)
    except (OSError, UnicodeError) as error:
        reason = getattr(error, "strerror", None) or error
        raise ConfigurationError(f"--metrics {Address(host, port)}: {reason}; name another address") from error
    with server:
        Thread(target=server.serve_forever, name="metrics", daemon=True).start()
        try:
            yield server.server_address[1]
        finally:
            with suppress(OSError):
                server.socket.shutdown(socket.SHUT_RDWR)  # wakes the thread, which otherwise polls
            server.shutdown()


class _Server(ThreadingTCPServer):
    allow_reuse_address = True
    daemon_threads = True
    request_queue_size = CONNECTIONS_MAX

    def __init__(self, subject: Subject, host: str, port: int) -> None:
        self.address_family = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)[0][0]
        super().__init__((host, port), _Handler)
        self.subject = subject
        self.registry = CollectorRegistry()
        self.registry.register(subject)  # type: ignore[arg-type, unused-ignore]
        ProcessCollector(registry=self.registry)
        self._places = BoundedSemaphore(CONNECTIONS_MAX)

    def process_request(self, request: Any, client_address: Any) -> None:
        if self._places.acquire(blocking=False):
            super().process_request(request, client_address)
        else:
            self.shutdown_request(request)

    def process_request_thread(self, request: Any, client_address: Any) -> None:
        try:
            super().process_request_thread(request, client_address)
        finally:
            self._places.release()

    def handle_error(self, request: Any, client_address: Any) -> None:
        if not isinstance(sys.exception(), OSError):  # a scraper that goes away is no error
            logging.getLogger("quorate").exception("metrics-failed")


class _Handler(BaseHTTPRequestHandler):
    server: _Server
    timeout = _SECONDS_TO_ASK
    server_version = "quorate"
    sys_version = ""

    def do_GET(self) -> None:
        subject = self.server.subject
        checks: dict[str, Callable[[], str | None]] = {"/livez": self._why_not_live, "/readyz": subject.why_not_ready}
        path = self.path.partition("?")[0]
        if path == "/metrics":
            self._send(HTTPStatus.OK, generate_latest(self.server.registry), _METRICS_TYPE)
        elif path not in checks:
            self._send(HTTPStatus.NOT_FOUND, b"there are /metrics, /livez and /readyz\n")
        elif (reason := checks[path]()) is None:
            self._send(HTTPStatus.OK, b"ok\n")
        else:
            self._send(HTTPStatus.SERVICE_UNAVAILABLE, f"{reason}\n".encode())

    do_HEAD = do_GET

    def _why_not_live(self) -> str | None:
        pulse = self.server.subject.pulse
        return None if pulse.is_live else f"it has stood still for {pulse.standstill:.0f} seconds"

    def _send(self, status: HTTPStatus, body: bytes, kind: str = _TEXT_TYPE) -> None:
        self.send_response(status)
        self.send_header("Content-Type", kind)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)

    def log_message(self, format: str, *args: object) -> None:
        """Suppress the access log: a line per scrape would bury other messages."""
