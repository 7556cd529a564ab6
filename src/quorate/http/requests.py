"""Checks an HTTP request, and turns it into an operation. Every refusal is a `Problem`."""

from __future__ import annotations

import json
import re
from decimal import Decimal
from hmac import compare_digest
from typing import Any, Final

from starlette.requests import ClientDisconnect, Request

from quorate.address import is_loopback
from quorate.http.problems import Problem
from quorate.objects.calls import JSON_SUFFIX
from quorate.objects.idempotency import KEEP_SECONDS, KEEP_SECONDS_MAX, KEY_LENGTH_MAX, with_key
from quorate.objects.json_calls import READ_ONLY, encode_call
from quorate.objects.words import WORDS, parse_word

Headers = dict[str, str]
"""A request's headers, by their names in lower case."""

BODY_BYTES_MAX: Final = 1 << 20
HEADERS: Final = {
    "idempotency-key": (f"[ -~]{{1,{KEY_LENGTH_MAX}}}", f"1 to {KEY_LENGTH_MAX} ASCII characters"),
    "quorate-keep": ("[1-9][0-9]{0,6}", "a number of seconds"),
    "quorate-receipt": ("true|false", "true or false"),
}
"""The optional headers of a POST, each with its pattern and a description of that."""
_LOST_BODY: Final = (
    "a body was announced, and did not arrive. Some servers drop it if the client offers HTTP/2 with `Upgrade`: "
    "let the client use HTTP/1.1, or run uvicorn with `--http h11`"
)
_parse: Final = json.JSONDecoder(parse_float=Decimal, parse_constant=int).decode  # `int` refuses NaN, which is no JSON


def refuse_foreign_pages(headers: Headers) -> None:
    """Refuse what a browser sends on behalf of a page from another origin."""
    is_foreign = "origin" in headers and headers["origin"].partition("://")[2] != headers.get("host")
    if is_foreign or headers.get("sec-fetch-site", "none") not in ("none", "same-origin"):
        raise Problem("forbidden", "pages of other origins may not call this gateway: call it from your server")


def authenticate(request: Request, headers: Headers, token: bytes | None) -> None:
    """Require the token, or else a local peer. Checking the Host header prevents DNS rebinding."""
    if token is not None:
        scheme, _, given = headers.get("authorization", "").partition(" ")
        if scheme.lower() != "bearer" or not compare_digest(given.encode("latin-1"), token):
            raise Problem("unauthorized", "send the header `Authorization: Bearer TOKEN`")
        return
    host, peer = headers.get("host", ""), request.scope.get("client")
    host = host[1:].partition("]")[0] if host.startswith("[") else host.partition(":")[0]
    if not (peer and is_loopback(peer[0]) and is_loopback(host)):
        raise Problem("forbidden", "this gateway has no token, so it serves only localhost: give it one")


def read_get(request: Request, path: str) -> bytes:
    """Return an operation that cannot write. Query parameters are read like the words of `quorate objects call`."""
    words = [(name, text, parse_word(text)) for name, text in request.query_params.multi_items()]
    if len(words) > len(request.query_params):
        raise Problem("bad-argument", "a parameter is repeated: write a list as a JSON array")
    return _operation(path, {WORDS: words, READ_ONLY: True})


async def read_post(request: Request, headers: Headers, path: str) -> bytes:
    """Return the operation, with its idempotency key if there is one."""
    for name, (pattern, description) in HEADERS.items():
        if name in headers and not re.fullmatch(pattern, headers[name]):
            raise Problem("bad-request", f"the header {name} must be {description}")
    if request.scope["query_string"]:
        raise Problem("bad-request", "a POST takes its arguments in the body, not in the query")
    operation = _operation(path, _arguments(await _body(request, headers), headers))
    if (key := headers.get("idempotency-key")) is None:
        return operation
    if (seconds := int(headers.get("quorate-keep", KEEP_SECONDS))) > KEEP_SECONDS_MAX:
        raise Problem("bad-request", f"the header quorate-keep must be at most {KEEP_SECONDS_MAX}")
    return with_key(operation, key[1:-1] if len(key) > 2 and key[0] == key[-1] == '"' else key, seconds)


async def _body(request: Request, headers: Headers) -> bytearray:
    body = bytearray()
    try:
        async for chunk in request.stream():
            body += chunk
            if len(body) > BODY_BYTES_MAX:
                raise Problem("too-large", f"a body has at most {BODY_BYTES_MAX:,} bytes: make several calls")
    except ClientDisconnect:
        raise Problem("bad-request", "the body is incomplete") from None
    if _is_cut_short(body, headers):
        raise Problem("bad-request", _LOST_BODY)
    return body


def _is_cut_short(body: bytearray, headers: Headers) -> bool:
    """Whether less arrived than was announced. The method would run with its defaults instead of the arguments."""
    if "transfer-encoding" in headers:  # some clients send a POST without a body as zero chunks
        return not body and ("upgrade" in headers or "content-type" in headers)
    length = headers.get("content-length", "0")
    return not re.fullmatch("[0-9]{1,18}", length) or len(body) < int(length)


def _arguments(body: bytearray, headers: Headers) -> dict[str, Any]:
    if body and headers.get("content-type", "").partition(";")[0].strip().lower() != "application/json":
        raise Problem("not-json", "send the header `Content-Type: application/json`, as `curl --json` does")
    try:
        arguments = _parse(body.decode() or "{}")
    except (ValueError, ArithmeticError, RecursionError) as error:
        raise Problem("bad-request", f"the body cannot be read as JSON: {error}") from None
    if type(arguments) is not dict or not all(map(str.isidentifier, arguments)):
        raise Problem("bad-argument", "the body must be a JSON object with the names of the parameters")
    return dict(sorted(arguments.items()))  # a retry may order them differently


def _operation(path: str, arguments: dict[str, Any]) -> bytes:
    kind, _, rest = path.partition("/")
    name, _, method = rest.rpartition("/")
    if not (kind and name and method):
        raise Problem("not-found", "a path is /Class/name/method: /openapi.json lists them")
    try:
        return encode_call(kind, name, method + JSON_SUFFIX, arguments)
    except (TypeError, UnicodeError) as error:
        raise Problem("bad-argument", str(error)) from None
