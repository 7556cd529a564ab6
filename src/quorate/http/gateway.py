"""The ASGI application. It caches nothing about the classes, so it follows their upgrades at once."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator
from time import perf_counter
from typing import Any, Final

from starlette.requests import Request
from starlette.responses import Response, StreamingResponse
from starlette.types import Receive, Scope, Send

from quorate.client.aio import AsyncClient
from quorate.errors import NoReceipt, RequestFailed
from quorate.gateways.traffic import Traffic
from quorate.http import openapi, problems, requests
from quorate.http.problems import Problem
from quorate.objects.calls import Returned, decode_answer
from quorate.objects.inspection import SCHEMAS
from quorate.objects.json_calls import NO_CLASSES, encode_call
from quorate.objects.values import codec

_HEARTBEAT_SECONDS: Final = 15.0
_SAFE_INTEGER_MAX: Final = (1 << 53) - 1
_HEADERS: Final = {"cache-control": "no-store", "x-content-type-options": "nosniff"}
_DESCRIBE: Final = encode_call("", "", SCHEMAS.name, {})


class Gateway:
    """An ASGI application that calls replicated classes with the rights of *client*.

    Callers must send *token* as a bearer token. Without one, only localhost is served, unless *authenticate* is False
    because your application does that. *timeout* is the number of seconds that a call waits for the cluster.

    Example: `app.mount("/bank", Gateway(cluster, token=secret))`
    """

    def __init__(
        self, client: AsyncClient, *, token: str | bytes | None = None, authenticate: bool = True, timeout: float = 30.0
    ) -> None:
        if token is not None and not (token and authenticate):
            raise ValueError("a token cannot be empty, or be combined with `authenticate=False`")
        self.token = token.encode() if isinstance(token, str) else token
        self.traffic: Final = Traffic(errors=0)
        self._client, self._authenticates, self._timeout = client, authenticate, timeout
        self._watches: set[asyncio.Task[bytes]] = set()

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] != "http":
            return
        began = perf_counter()
        try:
            response = await self._respond(Request(scope, receive))
        except (Problem, RequestFailed) as error:
            problem = self._count(error)
            extra = {401: {"www-authenticate": "Bearer"}, 405: {"allow": "POST"}}.get(problem.status, {})
            response = Response(json.dumps(problem.body), problem.status, _HEADERS | extra, problems.MEDIA_TYPE)
        self.traffic.note(perf_counter() - began)
        await response(scope, receive, send)

    def end_watches(self) -> None:
        """End the open event streams, for which a server's shutdown would wait."""
        for watch in self._watches:
            watch.cancel()

    def _count(self, error: Problem | RequestFailed) -> Problem:
        problem = error if isinstance(error, Problem) else problems.of_failure(error)
        self.traffic.errors = (self.traffic.errors or 0) + 1
        self.traffic.timeouts += problem.code == "outcome-unknown"
        return problem

    async def _respond(self, request: Request) -> Response:
        headers, root = dict(request.headers.items()), request.scope.get("root_path", "")
        path = request.scope["path"].removeprefix(root + "/").removeprefix("/")
        requests.refuse_foreign_pages(headers)
        if self._authenticates:
            requests.authenticate(request, headers, self.token)
        if request.method == "POST":
            operation = await requests.read_post(request, headers, path)
            if headers.get("quorate-receipt") == "true":
                return _response(await self._with_receipt(operation))
            return _response(await self._body_of(await self._client.submit(operation, self._timeout)))
        if request.method != "GET":
            raise Problem("method-not-allowed", "use POST, or GET for a method that only reads")
        if path == "openapi.json":
            title = self._client.configuration.service
            return _response(openapi.document(await self._describe(), title, root, has_token=bool(self.token)))
        operation = requests.read_get(request, path)
        body = await self._body_of(answer := await self._client.query(operation, self._timeout))
        if "text/event-stream" not in headers.get("accept", ""):
            return _response(body)
        return StreamingResponse(self._events(operation, answer), 200, _HEADERS, "text/event-stream")

    async def _describe(self) -> Any:
        answer = decode_answer(await self._client.query(_DESCRIBE, self._timeout))
        if not isinstance(answer, Returned):
            raise problems.outdated_cluster()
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
            return {"result": _quote_large_integers(codec.read(told.values[0], NO_CLASSES)), **members}
        problem = problems.of_answer(told, **members)
        if problem.code == "not-found":
            await self._describe()  # an older state format finds no method at all
        raise problem

    async def _events(self, operation: bytes, answer: bytes) -> AsyncIterator[str]:
        try:
            while True:
                yield f"data: {json.dumps(await self._body_of(answer))}\n\n"
                self._watches.add(watch := asyncio.create_task(self._client.next_answer(operation, answer)))
                try:
                    while not (await asyncio.wait([watch], timeout=_HEARTBEAT_SECONDS))[0]:
                        yield ":\n\n"
                finally:
                    self._watches.remove(watch)
                    watch.cancel()
                if watch.cancelled():
                    return
                answer = watch.result()
        except (Problem, RequestFailed) as error:
            yield f"event: problem\ndata: {json.dumps(self._count(error).body)}\n\n"


def _response(body: dict[str, Any]) -> Response:
    return Response(json.dumps(body), 200, _HEADERS, "application/json")


def _quote_large_integers(value: Any) -> Any:
    """Replace the integers that JavaScript would round with strings."""
    if type(value) is list:
        return list(map(_quote_large_integers, value))
    if type(value) is dict:
        return {name: _quote_large_integers(item) for name, item in value.items()}
    return str(value) if type(value) is int and abs(value) > _SAFE_INTEGER_MAX else value
