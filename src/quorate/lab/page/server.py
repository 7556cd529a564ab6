"""The HTTP server of the lab page. It listens on loopback, and requires a token for all data.

It uses the standard library's server, which suffices for a few viewers and needs no extra dependency.
What keeps others out:

- It binds the loopback interface, and there is no option for more.
- Data is for those who send the token. It is in the link that `quorate lab` prints, behind the `#`, where browsers keep
  it to themselves. No cookie is used, since cookies do not tell ports apart.
- The `Host` header has to name this machine, so no foreign page gets in under a name of its own (DNS rebinding).
- The page loads nothing from elsewhere, and runs no script but its own (Content-Security-Policy).
"""

from __future__ import annotations

import secrets
import socket
from collections.abc import Callable, Iterator
from contextlib import suppress
from hmac import compare_digest
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from importlib.resources import files
from pathlib import Path
from threading import BoundedSemaphore
from typing import Any, Final, NamedTuple

import msgspec

from quorate.errors import QuorateError
from quorate.local.addresses import LOOPBACK

NAMES: Final = (LOOPBACK, "localhost")
BODY_BYTES_MAX: Final = 1 << 16
CONNECTIONS_MAX: Final = 64
SECONDS_TO_ASK: Final = 20.0
"""Socket timeout for reading a request, and for writing each part of the response."""
TOKEN_BYTES: Final = 16
TYPES: Final = {
    "html": "text/html",
    "css": "text/css",
    "js": "text/javascript",
    "svg": "image/svg+xml",
    "md": "text/markdown",
}
HEADERS: Final = {
    "Content-Security-Policy": "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; "
    "img-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
    "X-Content-Type-Options": "nosniff",
    "Referrer-Policy": "no-referrer",
    "Cross-Origin-Resource-Policy": "same-origin",
    "Cache-Control": "no-store",
}


class Answer(NamedTuple):
    """An HTTP response: its content type, and a lazily produced body."""

    kind: str
    parts: Iterator[bytes]


def as_json(value: object) -> Answer:
    """Return a JSON response."""
    return Answer("application/json", iter([msgspec.json.encode(value)]))


Route = Callable[[bytes], Answer]
"""A handler that maps a request body to a response. It raises QuorateError for an invalid request."""


class PageServer(ThreadingHTTPServer):
    """Serves the files of the page to everybody on this machine, and the routes to whoever has the token."""

    daemon_threads = True
    request_queue_size = 64

    def __init__(self, port: int, routes: dict[str, Route]) -> None:
        super().__init__((LOOPBACK, port), _Handler)
        self.token = secrets.token_urlsafe(TOKEN_BYTES)
        self.routes = routes
        self.files = dict(static_files())
        self._places = BoundedSemaphore(CONNECTIONS_MAX)

    @property
    def link(self) -> str:
        """The page's URL, including the access token."""
        return f"http://{LOOPBACK}:{self.server_port}/#key={self.token}"

    def process_request(self, request: Any, client_address: Any) -> None:
        """Serve a connection in a thread of its own, unless there are too many."""
        if self._places.acquire(blocking=False):
            super().process_request(request, client_address)
        else:
            self.shutdown_request(request)

    def process_request_thread(self, request: Any, client_address: Any) -> None:
        """Serve a connection, then release its slot."""
        try:
            super().process_request_thread(request, client_address)
        finally:
            self._places.release()

    def handle_error(self, request: Any, client_address: Any) -> None:
        """Ignore errors: browsers disconnect at will."""


def static_files() -> Iterator[tuple[str, bytes]]:
    """Yield (URL path, content) for each static file of the page. No other static file is served."""
    rules = Path(__file__).parents[4] / "docs/internals/protocol.md"
    if rules.is_file():  # in a copy of the repository; a wheel has it beside the page
        yield "/protocol.md", rules.read_bytes()
    for file in files("quorate.lab.page").joinpath("static").iterdir():
        if file.name.rpartition(".")[2] in TYPES:
            yield f"/{file.name}", file.read_bytes()


class _Handler(BaseHTTPRequestHandler):
    server: PageServer
    timeout = SECONDS_TO_ASK
    server_version = "quorate"
    sys_version = ""

    def setup(self) -> None:
        super().setup()
        with suppress(OSError):
            self.connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

    def do_GET(self) -> None:
        if not self._is_for_us():
            return
        path = self.path.partition("?")[0]
        content = self.server.files.get("/index.html" if path == "/" else path)
        if content is None:
            self._refuse(404, "there is no such page")
        else:
            kind = TYPES[path.rpartition(".")[2]] if path != "/" else TYPES["html"]
            self._send(200, f"{kind}; charset=utf-8", iter([content]))

    def do_POST(self) -> None:
        if not self._is_for_us():
            return
        if not compare_digest(self.headers.get("Authorization", "").encode(), f"Bearer {self.server.token}".encode()):
            self._refuse(401, "open the link that `quorate lab` has printed")
            return
        route = self.server.routes.get(self.path)
        length = self.headers.get("Content-Length", "")
        if route is None:
            self._refuse(404, "there is no such route")
        elif not length.isdecimal() or int(length) > BODY_BYTES_MAX:
            self._refuse(413, f"a request has up to {BODY_BYTES_MAX} bytes")
        else:
            self._answer(route, self.rfile.read(int(length)))

    def _is_for_us(self) -> bool:
        """Check that the `Host` header names this machine, and refuse the request otherwise."""
        host = self.headers.get("Host", "")
        is_ours = host in {f"{name}:{self.server.server_port}" for name in NAMES}
        if not is_ours:
            self._refuse(400, "this is not the name of the lab page")
        return is_ours

    def _answer(self, route: Route, body: bytes) -> None:
        try:
            answer = route(body)
        except QuorateError as error:
            self._refuse(400, str(error))
            return
        self._send(200, answer.kind, answer.parts)

    def _refuse(self, status: int, why: str) -> None:
        self._send(status, "text/plain; charset=utf-8", iter([why.encode()]))

    def _send(self, status: int, kind: str, parts: Iterator[bytes]) -> None:
        self.send_response(status)
        for name, value in {"Content-Type": kind, **HEADERS}.items():
            self.send_header(name, value)
        self.end_headers()
        for part in parts:
            self.wfile.write(part)

    def log_message(self, format: str, *args: object) -> None:
        """Suppress the access log, to keep the user's terminal clean."""
