"""Uses the client that openapi-python-client has generated."""

import json
import ssl
import sys
import threading
import time
from contextlib import suppress
from datetime import UTC, date, datetime
from decimal import Decimal
from pathlib import Path
from uuid import UUID

import httpx
from till_client import AuthenticatedClient, models
from till_client.api.till import (
    get_till_order,
    get_till_search,
    get_till_total,
    post_till_keep,
    post_till_pay,
    post_till_place,
    post_till_tender,
)

trust = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
trust.load_verify_locations("ca.pem")
client = AuthenticatedClient(*sys.argv[1:], verify_ssl=trust, timeout=httpx.Timeout(120))
seen = set()


def call(endpoint, **arguments):
    return endpoint.sync("main", client=client, **arguments)


def watch():
    while True:
        request = client.get_httpx_client().stream("GET", "/Till/main/total", headers={"accept": "text/event-stream"})
        with suppress(httpx.TransportError), request as response:
            for line in (line for line in response.iter_lines() if line.startswith("data:")):
                seen.add(models.TillTotalResponse.from_dict(json.loads(line[5:])).result)
        time.sleep(0.1)


noon = datetime(2030, 1, 31, 12, tzinfo=UTC)
order = models.Order(7, noon, [models.Line("tea", "1.10", 2)], models.State.PAID)
assert call(post_till_place, body=models.TillPlaceRequest(order, models.Priority.HIGH)).result is None
assert call(post_till_place, body=models.TillPlaceRequest(order)).exception == "KeyError"
assert call(get_till_order, number=7).result == models.OrderOutput(
    7, noon, [models.LineOutput("tea", "1.10", 2)], models.State.PAID, None
)
assert call(get_till_order, number=8).result is None
search = {"text": '"a&b" é', "after": "null", "limit": 3, "since": noon, "least": "1.10", "tags": ["1", "x,y"]}
search |= {"states": [models.State.OPEN], "priority": models.Priority.HIGH, "is_exact": True}
assert call(get_till_search, **search).result == models.SearchOutput(**search)
assert call(get_till_search, text="").result.after is None
voucher = models.TaggedVoucher("2.50", models.TaggedVoucherType.VOUCHER)
tendered = call(post_till_tender, body=models.TillTenderRequest(voucher)).result
assert list(map(type, tendered)) == [models.TaggedVoucherOutput, models.TaggedCashOutput]
oddments = models.Oddments(
    UUID(int=5), date(2030, 1, 31), "12:30:00", "PT30S", 0.5, models.Base64Bytes("/w=="), ["2030-01-31", 2]
)
oddments.sums, oddments.names, oddments.parts = models.OddmentsSums.from_dict({"a": "1.10"}), [[1, "one"]], []
assert call(post_till_keep, body=models.TillKeepRequest(oddments)).result.to_dict() == oddments.to_dict()
assert call(get_till_total).result == "0"

threading.Thread(target=watch, daemon=True).start()
payments = retries = 0
while not Path("stop").exists():
    payments += 1
    for _ in range(2):  # as if the first answer had been lost
        while True:
            with suppress(httpx.TransportError, json.JSONDecodeError):  # nginx answers 502 in HTML
                answer = call(post_till_pay, body=models.TillPayRequest("1.10"), idempotency_key=f"invoice-{payments}")
                if not isinstance(answer, models.Problem) or answer.status not in (503, 504):
                    break
            retries += 1
            time.sleep(0.1)
        assert answer.result == payments
while str(Decimal("1.10") * payments) not in seen:
    time.sleep(0.1)
print(payments, retries)
