"""Checks an HTTP request, and turns it into an operation. Every refusal is a `Problem`."""

from __future__ import annotations

import json
import re
from collections.abc import Container
from contextlib import suppress
from decimal import Decimal
from hmac import compare_digest
from typing import Any, Final
from urllib.parse import unquote_to_bytes

from starlette.types import Scope

from quorate.gateways.strangers import describe_refusal, is_own_user
from quorate.http.problems import Problem
from quorate.objects.engine.json_calls import READ_ONLY, encode_call
from quorate.objects.engine.words import WORDS, parse_word, unique_members
from quorate.objects.proxy.idempotency import KEEP_SECONDS_MAX, KEY_LENGTH_MAX, encode_retention, with_key
from quorate.objects.wire.calls import JSON_SUFFIX
from quorate.text.address import is_loopback

Headers = dict[str, str]
"""A request's headers, by their names in lower case."""

EVENTS: Final = "text/event-stream"
BODY_BYTES_MAX: Final = 1 << 20
HEADERS: Final = {
    "idempotency-key": (f"[ -~]{{1,{KEY_LENGTH_MAX}}}", f"1 to {KEY_LENGTH_MAX} ASCII characters"),
    "quorate-keep": ("[1-9][0-9]{0,6}", "a number of seconds"),
    "quorate-receipt": ("true|false", "true or false"),
}
"""The optional headers of a POST, each with its pattern and a description of that."""
_FORWARDING: Final = ("forwarded", "via", "x-forwarded-", "x-real-ip")
"""How the names of the headers begin with which a proxy marks a request."""
_STRAY_PERCENT: Final = re.compile(b"%(?![0-9A-Fa-f]{2})")
_WEIGHT: Final = re.compile(r";\s*q=([01](\.[0-9]*)?|\.[0-9]+)")
# `int` refuses NaN, which is no JSON.
_parse: Final = json.JSONDecoder(parse_float=Decimal, parse_constant=int, object_pairs_hook=unique_members).decode


def headers_of(scope: Scope) -> Headers:
    """Return the headers. Of a repeated one the last counts, but `Accept` is a list."""
    headers = {name.decode("latin-1"): value.decode("latin-1") for name, value in scope["headers"]}
    if len(headers) < len(scope["headers"]):
        headers["accept"] = ",".join(value.decode("latin-1") for name, value in scope["headers"] if name == b"accept")
    return headers


def path_of(scope: Scope) -> str:
    """Return the path below the gateway's root. Servers replace what they cannot decode, which would merge names."""
    path: str = scope["path"]
    if "\ufffd" in path or "%" in path:
        _unquote(scope.get("raw_path") or (b"\xff" if "\ufffd" in path else b""))  # `raw_path` is optional in ASGI
    return path.removeprefix(scope.get("root_path", "") + "/").removeprefix("/")


def _unquote(quoted: bytes) -> str:
    with suppress(UnicodeError):
        if not _STRAY_PERCENT.search(quoted):
            return unquote_to_bytes(quoted).decode()
    raise Problem("bad-request", "the URL must be percent-encoded UTF-8, with %25 for a percent sign")


def prefers_events(headers: Headers) -> bool:
    """Whether `Accept` ranks an event stream above JSON (RFC 9110, 12.5.1). Of equal weights, a named type wins over a
    wildcard, and then JSON."""
    weights = {}
    for item in headers.get("accept", "").lower().split(","):
        weight = _WEIGHT.search(item)
        weights[item.partition(";")[0].strip()] = float(weight[1]) if weight else 1.0

    def rank(media_type: str) -> tuple[float, int]:
        ranges = "*/*", media_type.partition("/")[0] + "/*", media_type
        return [(0.0, 0), *((weights[one], precision) for precision, one in enumerate(ranges) if one in weights)][-1]

    return rank(EVENTS)[0] > 0 and rank(EVENTS) > rank("application/json")


def refuse_foreign_pages(headers: Headers, origins: Container[str]) -> None:
    """Refuse what a browser sends on behalf of a page from another origin than *origins*.

    A proxy may rewrite `Host`, so that is compared only if the browser does not say `same-origin`.
    """
    site, origin = headers.get("sec-fetch-site", "none"), headers.get("origin")
    if site == "same-origin" or (origin is not None and origin in origins):
        return
    if site != "none" or (origin is not None and origin.partition("://")[2] != headers.get("host")):
        remedy = "call it from your server. For the site's own page without TLS, let the proxy pass on `Host`"
        raise Problem("forbidden", f"pages of other origins may not call this gateway: {remedy}")


def authenticate(scope: Scope, headers: Headers, token: bytes | None, remedy: str) -> None:
    """Require the token, or else a direct request of the own user. Checking the Host header prevents DNS rebinding."""
    if token is not None:
        scheme, _, given = headers.get("authorization", "").partition(" ")
        if scheme.lower() != "bearer" or not compare_digest(given.encode("latin-1"), token):
            raise Problem("unauthorized", "send the header `Authorization: Bearer TOKEN`")
        return
    host = headers.get("host", "")
    host = host[1:].partition("]")[0] if host.startswith("[") else host.partition(":")[0]
    if not is_loopback(host) or any(name.startswith(_FORWARDING) for name in headers):
        raise Problem("forbidden", f"this gateway has no token, so it serves only localhost, and no proxy. {remedy}")
    if not is_own_user(scope.get("client"), scope.get("server")):
        raise Problem("forbidden", describe_refusal("token", remedy))


def read_get(scope: Scope, headers: Headers, path: str) -> bytes:
    """Return an operation that cannot write. The replicas choose between each parameter's text and its JSON value."""
    if "transfer-encoding" in headers or headers.get("content-length", "0") != "0":
        raise Problem("bad-request", "a GET takes its arguments in the query, not in a body")
    query: dict[str, list[str]] = {}
    for pair in filter(None, scope["query_string"].replace(b"+", b" ").split(b"&")):
        name, _, text = pair.partition(b"=")
        query.setdefault(_unquote(name), []).append(_unquote(text))
    words = [
        (name, texts, list(map(parse_word, texts))) if len(texts) > 1 else (name, texts[0], parse_word(texts[0]))
        for name, texts in query.items()
    ]
    return _operation(path, {WORDS: words, READ_ONLY: True})


def read_post(scope: Scope, headers: Headers, path: str, body: bytearray) -> bytes:
    """Return the operation, with its idempotency key if there is one."""
    for name, (pattern, description) in HEADERS.items():
        if name in headers and not re.fullmatch(pattern, headers[name]):
            raise Problem("bad-request", f"the header {name} must be {description}")
    if scope["query_string"]:
        raise Problem("bad-request", "a POST takes its arguments in the body, not in the query")
    operation = _operation(path, _arguments(body, headers))
    if (key := headers.get("idempotency-key")) is None:
        return operation
    seconds = encode_retention(int(headers["quorate-keep"]) if "quorate-keep" in headers else None)
    if seconds > KEEP_SECONDS_MAX:
        raise Problem("bad-request", f"the header quorate-keep must be at most {KEEP_SECONDS_MAX}")
    return with_key(operation, key[1:-1] if len(key) > 2 and key[0] == key[-1] == '"' else key, seconds)


def _arguments(body: bytearray, headers: Headers) -> dict[str, Any]:
    if body and headers.get("content-type", "").partition(";")[0].strip().lower() != "application/json":
        raise Problem("not-json", "send the header `Content-Type: application/json`, as `curl --json` does")
    try:
        arguments = _parse(body.decode().removeprefix("\ufeff") or "{}")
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
