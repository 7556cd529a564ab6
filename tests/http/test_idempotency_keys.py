"""The header `Idempotency-Key`."""

import pytest

import quorate
from quorate.core.ports import Context
from quorate.http.requests import read_post
from quorate.objects.wire.calls import decode_answer
from support.objects.replica import Replica

DAY = 24 * 3600


@pytest.mark.parametrize(("headers", "later"), [({}, [b"\x01"]), ({"quorate-keep": str(DAY)}, [b"\x02"])])
def test_an_http_key_lasts_as_long_as_one_from_python(headers, later):
    replica = Replica(quorate.Counter)
    operation = read_post({"query_string": b""}, headers | {"idempotency-key": "k"}, "quorate.Counter/n/add", b"")
    replica.ask(operation, False)
    replica.time += 3 * DAY * 10**6
    replica.service.tick(Context(b"", replica.time, b"", 9))
    assert list(map(bytes, decode_answer(replica.ask(operation, False)).values)) == later
