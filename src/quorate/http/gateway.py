"""The ASGI application. It caches nothing about the classes, so it follows their upgrades at once."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator, Callable, Container
from functools import partial
from time import perf_counter
from typing import Any, Final
from weakref import WeakSet

from starlette.responses import Response, StreamingResponse
from starlette.types import Receive, Scope, Send

from quorate.client.aio import AsyncClient
from quorate.errors import NoReceipt, RequestFailed
from quorate.gateways.traffic import Traffic
from quorate.http import openapi, problems, requests
from quorate.http.bodies import Bodies
from quorate.http.problems import Problem
from quorate.http.shutdown import cancel_at_shutdown
from quorate.objects.engine.inspection import SCHEMAS
from quorate.objects.engine.json_calls import NO_CLASSES, encode_call
from quorate.objects.json.integers import quote_large_integers
from quorate.objects.values import codec
from quorate.objects.wire.calls import Returned, decode_answer

_HEARTBEAT_SECONDS: Final = 15.0
_HEADERS: Final = {"cache-control": "no-store", "x-content-type-options": "nosniff"}
_STREAM_HEADERS: Final = _HEADERS | {"x-accel-buffering": "no"}  # or nginx would hold the events back
_REMEDY: Final = "Pass `token=` to `Gateway`, or `authenticate=False` if your application checks its callers"
_READS: Final = ("GET", "HEAD")
_DESCRIBE: Final = encode_call("", "", SCHEMAS.name, {})


class Gateway:
    """An ASGI application that calls replicated classes with the rights of *client*.

    Callers must send *token* as a bearer token. Without one, only direct connections of this process's user are
    served, unless *authenticate* is False because your application does that. *timeout* is the number of seconds that
    a call waits for the cluster. *remedy* tells a refused caller how the gateway gets a token.
    Pages of other origins are refused, except those in *origins*. Your application's CORS rules must allow them too.

    Example: `app.mount("/bank", Gateway(cluster, token=secret))`
    """

    def __init__(
        self,
        client: AsyncClient,
        *,
        token: str | bytes | None = None,
        authenticate: bool = True,
        timeout: float = 30.0,
        origins: Container[str] = (),
        remedy: str = _REMEDY,
    ) -> None:
        if isinstance(origins, str) or "*" in origins or "null" in origins:
            raise ValueError('name each origin in a list, as in `origins=["https://shop.example"]`')
        self.traffic: Final = Traffic(errors=0)
        self._client, self._authenticates, self._timeout, self._origins = client, authenticate, timeout, origins
        self._remedy: Final = remedy
        self._bodies: Final = Bodies()
        self._watches: Final[WeakSet[asyncio.Future[None]]] = WeakSet()
        """A future for each watch, which is cancelled to end it."""
        self._token: bytes | None = None
        self.token = token

    @property
    def token(self) -> bytes | None:
        """The bearer token. Setting another one ends the open watches."""
        return self._token

    @token.setter
    def token(self, token: str | bytes | None) -> None:
        if token is not None and not (token and self._authenticates):
            raise ValueError("a token cannot be empty, or be combined with `authenticate=False`")
        before, self._token = self._token, token.encode() if isinstance(token, str) else token
        if self._token != before:
            self.end_watches()

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] != "http":
            return
        began = perf_counter()
        try:
            response = await self._respond(scope, receive)
        except (Problem, RequestFailed) as error:
            problem, allowed = self._count(error), "POST" if scope["method"] in _READS else "GET, HEAD, POST"
            extra = {401: {"www-authenticate": "Bearer"}, 405: {"allow": allowed}}.get(problem.status, {})
            response = Response(json.dumps(problem.body), problem.status, _HEADERS | extra, problems.MEDIA_TYPE)
        self.traffic.note(perf_counter() - began)
        await response(scope, receive, send)

    def end_watches(self) -> None:
        """End the open event streams, for which a server's shutdown would wait. SIGINT and SIGTERM do that too."""
        for ended in list(self._watches):
            if not ended.get_loop().is_closed():
                ended.get_loop().call_soon_threadsafe(ended.cancel)

    def admits(self, scope: Scope) -> bool:
        """Whether the caller of a request may use the gateway. It lets a server limit the connections of the others."""
        try:
            self._admit(scope, requests.headers_of(scope))
        except Problem:
            return False
        return True

    def _count(self, error: Problem | RequestFailed) -> Problem:
        problem = error if isinstance(error, Problem) else problems.of_failure(error)
        self.traffic.errors = (self.traffic.errors or 0) + 1
        self.traffic.timeouts += problem.code == "outcome-unknown"
        return problem

    def _admit(self, scope: Scope, headers: requests.Headers) -> None:
        requests.refuse_foreign_pages(headers, self._origins)
        if self._authenticates:
            requests.authenticate(scope, headers, self._token, self._remedy)

    async def _respond(self, scope: Scope, receive: Receive) -> Response:
        self._admit(scope, headers := requests.headers_of(scope))
        path = requests.path_of(scope)
        if scope["method"] == "POST":
            return _response(await self._post(scope, receive, headers, path))
        if scope["method"] not in _READS:
            raise Problem("method-not-allowed", "use POST, or GET for a method that only reads")
        if path == "openapi.json":
            title, root = self._client.configuration.service, scope.get("root_path", "")
            document = openapi.document(await self._describe(), title, root, has_token=bool(self._token))
            return Response(json.dumps(document), 200, _HEADERS, "application/json")
        operation = requests.read_get(scope, headers, path)
        if scope["method"] == "HEAD" or not requests.prefers_events(headers):
            return _response(await self._body_of(await self._client.query(operation, self._timeout)))
        self._watches.add(ended := asyncio.get_running_loop().create_future())
        cancel_at_shutdown(ended)
        await self._body_of(answer := await self._client.query(operation, self._timeout))
        events = self._events(operation, answer, ended, partial(self._admit, scope, headers))
        return StreamingResponse(events, 200, _STREAM_HEADERS, requests.EVENTS)

    async def _post(self, scope: Scope, receive: Receive, headers: requests.Headers, path: str) -> dict[str, Any]:
        body = bytearray()
        try:
            await self._bodies.receive(body, receive, headers)
            operation = requests.read_post(scope, headers, path, body)
            if headers.get("quorate-receipt") == "true":
                return await self._with_receipt(operation)
            return await self._body_of(await self._client.submit(operation, self._timeout))
        finally:
            self._bodies.release(body)

    async def _describe(self) -> Any:
        answer = decode_answer(await self._client.query(_DESCRIBE, self._timeout))
        if not isinstance(answer, Returned):
            raise problems.of_answer(answer)
        return codec.read(answer.values[0], NO_CLASSES)

    async def _with_receipt(self, operation: bytes) -> dict[str, Any]:
        try:
            answer, receipt = await self._client.with_receipt(operation, timeout=self._timeout)
        except NoReceipt as error:
            return await self._body_of(error.result, receipt=None)
        return await self._body_of(answer, receipt=json.loads(receipt.to_bytes()))

    async def _body_of(self, answer: bytes, **members: Any) -> dict[str, Any]:
        told = decode_answer(answer)
        if isinstance(told, Returned):
            return {"result": quote_large_integers(codec.read(told.values[0], NO_CLASSES)), **members}
        raise problems.of_answer(told, **members)

    async def _events(
        self, operation: bytes, answer: bytes, ended: asyncio.Future[None], admit: Callable[[], None]
    ) -> AsyncIterator[str]:
        try:
            while True:
                admit()  # the token may have changed
                if ended.done():
                    return
                yield f"data: {json.dumps(await self._body_of(answer))}\n\n"
                watch = asyncio.create_task(self._client.next_answer(operation, answer))
                try:
                    while not await _is_any_done(watch, ended, within=_HEARTBEAT_SECONDS):
                        yield ":\n\n"
                    answer = watch.result() if watch.done() else answer
                finally:
                    watch.cancel()
        except (Problem, RequestFailed) as error:
            yield f"event: problem\ndata: {json.dumps(self._count(error).body)}\n\n"


async def _is_any_done(*futures: asyncio.Future[Any], within: float) -> bool:
    done, _ = await asyncio.wait(futures, timeout=within, return_when=asyncio.FIRST_COMPLETED)
    return bool(done)


def _response(body: dict[str, Any]) -> Response:
    return Response(json.dumps(body), 200, _HEADERS, "application/json")
