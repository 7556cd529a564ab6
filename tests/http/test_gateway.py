"""The HTTP gateway, on one real cluster."""

import asyncio
import json
import resource
import shutil
import signal
import socket
import ssl
import subprocess
import sys
from contextlib import ExitStack, closing, contextmanager, suppress
from functools import partial
from http.client import HTTPConnection
from pathlib import Path

import httpx
import pytest
import uvicorn
from fastapi import FastAPI
from fastapi.middleware.cors import CORSMiddleware

import quorate
from quorate.host.system import allow_open_files
from quorate.http import Gateway, admission, bodies, server
from quorate.local.addresses import LOOPBACK, free_ports
from support import scraping
from support.certificates import Authority
from support.clusters import RunningCluster, create_for_up, eventually
from support.deadlines import scaled
from support.members import done

pytestmark = [pytest.mark.processes, pytest.mark.xdist_group("http")]

JSON = {"content-type": "application/json"}
EVENTS = {"accept": "text/event-stream"}
PURSE = """
from decimal import Decimal
import quorate

@quorate.replicated
class Purse:
    total: Decimal = Decimal(0)

    def add(self, amount: Decimal, times: int = 1) -> Decimal:
        if amount < 0:
            raise PermissionError("negative")
        self.total += amount * times
        return self.total

    @quorate.reads
    def echo(self, number: int = 0, text: str = "") -> tuple[Decimal, int, str]:
        return self.total, number, text
"""


@pytest.fixture(scope="module")
def web(tmp_path_factory):
    """A client of the gateway that `quorate up` has started. The cluster is in the folder `data`."""
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(tmp_path_factory.mktemp("http"))
        Path("purse.py").write_text(PURSE)
        address = f"{LOOPBACK}:{free_ports(1)[0]}"
        cluster = RunningCluster(Path("data").absolute(), "--service", "purse", "--http", address)
        try:
            cluster.wait_until_up()
            with httpx.Client(base_url=f"http://{address}", timeout=120, trust_env=False) as client:
                yield client
        finally:
            cluster.destroy()


def problem(response):
    assert response.headers["content-type"] == "application/problem+json"
    assert response.json()["status"] == response.status_code
    return response.json()["type"].removeprefix("urn:quorate:")


@contextmanager
def watch(client, path):
    with client.stream("GET", path, headers={"accept": "text/event-stream, */*"}) as response:
        yield (json.loads(line[5:])["result"] for line in response.iter_lines() if line.startswith("data:"))


def test_calls_reads_and_watches_lose_no_digits(web):
    with watch(web, f"/Purse/a/b/echo?number={2**53 + 1}&text=1.10") as events:
        assert next(events) == ["0", str(2**53 + 1), "1.10"]
        added = web.post("/Purse/a/b/add", content='{"amount": 1.12345678901234567890}', headers=JSON)
        assert added.json()["result"] == next(events)[0] == "1.12345678901234567890"
    assert web.post("/quorate.Counter/n/add").json() == web.get("/quorate.Counter/n/value").json() == {"result": 1}


def test_a_repeat_counts_once_and_can_have_a_receipt(web):
    headers = {"idempotency-key": "k", "quorate-receipt": "true"}
    web.post("/Purse/k/add", json={"amount": 2, "times": 3}, headers={"idempotency-key": '"k"'})
    again = web.post("/Purse/k/add", json={"times": 3, "amount": 2}, headers=headers).json()
    proved = quorate.verify_receipt(json.dumps(again["receipt"]).encode(), keys="data")
    assert (again["result"], proved.call) == ("6", "once('k'): Purse('k').add(amount=json(2), times=json(3))")
    assert problem(web.post("/Purse/k/add", json={"amount": 1}, headers=headers)) == "key-reused"
    with quorate.connect_sync("data", wait_seconds=60) as client, quorate.once("from Python"):
        counter = client.open(quorate.Counter, "k")
        assert counter.add() == client.with_receipt(quorate.call(counter.add))[0] == 1


def test_errors_can_be_told_apart_and_change_nothing(web):
    one = '{"amount": 1}'
    for expected, body, headers in [
        ("method-raised", '{"amount": -1}', {}),
        ("bad-argument", '{"amount": "many"}', {}),
        ("bad-argument", "[]", {}),
        ("bad-argument", '{"amount": %s}' % ("[" * 300 + "]" * 300), {}),
        ("bad-request", "[" * 100_000, {}),
        ("bad-request", '{"amount": NaN}', {}),
        ("bad-request", '{"amount": 1, "amount": 50}', {}),
        ("bad-request", r'{"amount": [{"\ud800a": 1, "\ud800\u0061": 1}]}', {}),
        ("bad-request", one, {"idempotency-key": "k" * 256}),
        ("bad-request", one, {"idempotency-key": "k", "quorate-keep": "9999999"}),
        ("too-large", one + " " * (1 << 20), {}),
        ("not-json", one, {"content-type": "text/plain"}),
        ("forbidden", one, {"origin": "https://other.example"}),
        ("forbidden", one, {"sec-fetch-site": "cross-site"}),
        ("forbidden", one, {"host": "other.example", "origin": "http://other.example"}),
    ]:
        assert problem(web.post("/Purse/e/add", content=body, headers=JSON | headers)) == expected
    assert problem(web.get("/Purse/e/add?amount=1")) == "method-not-allowed"
    assert problem(web.post("/Purse/e/add?amount=1", json={"amount": 1})) == "bad-request"
    for path in ("/", "/Bag/e/add", "/Purse/e/steal", "/Purse/e/*delete"):
        assert problem(web.post(path)) == "not-found"
    assert web.get("/Purse/e/echo").json()["result"][0] == "0"


def test_a_body_may_begin_with_a_byte_order_mark(web):
    saved = '{"amount": 2}\r\n'.encode("utf-8-sig")
    assert web.post("/quorate.Counter/marked/add", content=saved, headers=JSON).json() == {"result": 2}


def test_a_returned_tuple_is_described_without_prefix_items(web):
    result = web.get("/openapi.json").json()["components"]["schemas"]["PurseEchoResponse"]["properties"]["result"]
    assert "prefixItems" not in result
    assert (len(result["items"]["anyOf"]), result["minItems"], result["maxItems"]) == (2, 3, 3)


def test_the_document_follows_an_upgrade(web):
    assert list(web.get("/openapi.json").json()["paths"]["/Purse/{object-name}/add"]) == ["post"]
    Path("purse.py").write_text(PURSE + "\n    def is_new(self) -> bool:\n        return True\n")
    done("upgrade", "data", "purse", "--timeout", "120")
    assert "/Purse/{object-name}/is_new" in web.get("/openapi.json").json()["paths"]
    assert web.post("/Purse/a/is_new").json() == {"result": True}


def test_a_gateway_with_few_rights_a_token_tls_and_metrics(web, helpers, tmp_path):
    done("client", "add", "data", "app", "--out", "app", "--read-only", "--prefix", "Purse/mine", "--timeout", "60")
    (port, metrics), authority = free_ports(2), Authority(tmp_path, "ca")
    assert "http.token" in done("gateway", "http", "app", "--listen", f"0.0.0.0:{port}", code=2)
    Path("app/http.token").touch(0o600)
    Path("app/http.token").write_text("first\n")
    certificate, key = authority.issue("gateway")
    options = f"--listen {LOOPBACK}:{port} --metrics {LOOPBACK}:{metrics} --tls-cert {certificate} --tls-key {key}"
    gateway = helpers.quorate_in_background("gateway", "http", "app", *options.split())

    def is_ready():
        with suppress(OSError):
            return scraping.get(metrics, "/readyz")[0] == 200

    eventually(is_ready, "readiness")
    trust = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    trust.load_verify_locations(authority.path)
    with httpx.Client(base_url=f"https://{LOOPBACK}:{port}", verify=trust, timeout=120, trust_env=False) as client:
        client.headers["authorization"] = "Bearer second"
        assert problem(client.get("/openapi.json")) == "unauthorized"
        Path("app/http.token").write_text("second\n")
        eventually(lambda: client.get("/Purse/mine/echo").is_success, "the new token")
        assert problem(client.get("/Purse/other/echo")) == "forbidden"
        for headers in ({}, {"idempotency-key": "k"}):
            assert problem(client.post("/Purse/mine/add", json={"amount": 1}, headers=headers)) == "forbidden"
        eventually(lambda: scraping.value(metrics, "quorate_gateway_errors_total"), "the count of errors")
        with client.stream("GET", "/Purse/mine/echo", headers=EVENTS) as response:
            Path("app/http.token").write_text("third\n")
            assert json.loads(response.read().rpartition(b"event: problem\ndata:")[2])["status"] == 401
        client.headers["authorization"] = "Bearer third"
        with watch(client, "/Purse/mine/echo") as events:
            next(events)
            gateway.send_signal(signal.SIGTERM)
            assert list(events) == []
    assert gateway.wait(120) == 0


def test_it_can_be_mounted_and_reports_an_unknown_outcome(web):
    create_for_up(Path("stopped"), ("--service", "objects"))

    async def run():
        app = FastAPI()
        async with (
            quorate.connect("data", wait_seconds=0) as cluster,
            quorate.connect("stopped", wait_seconds=0) as stopped,
            httpx.AsyncClient(transport=httpx.ASGITransport(app), base_url="http://app.example") as client,
        ):
            app.mount("/bank", Gateway(cluster, authenticate=False))
            app.mount("/stopped", Gateway(stopped, authenticate=False, timeout=0.05))
            assert (await client.post("/bank/Purse/m/add", json={"amount": 1})).json() == {"result": "1"}
            assert (await client.get("/bank/openapi.json")).json()["servers"] == [{"url": "/bank"}]
            assert problem(await client.post("/stopped/quorate.Counter/n/add")) == "outcome-unknown"

    asyncio.run(run())


@pytest.mark.parametrize("limit", ["CONNECTIONS_MAX", "HEAD_BYTES_MAX", "REQUEST_SECONDS", "UNAUTHENTICATED_SECONDS"])
def test_a_connection_beyond_a_limit_is_closed(web, monkeypatch, limit):
    monkeypatch.setattr(server, "REQUEST_SECONDS", 3600)
    monkeypatch.setattr(admission, "UNAUTHENTICATED_SECONDS", 3600)
    monkeypatch.setattr(server if hasattr(server, limit) else admission, limit, 0)

    def send_half_a_request(address):
        with suppress(ConnectionResetError, BrokenPipeError), socket.create_connection(address, 60) as connection:
            connection.sendall(b"GET / HTTP/1.1\r\nHost: local")
            assert connection.recv(1) == b""

    async def run():
        async with quorate.connect("data", wait_seconds=0) as cluster, asyncio.TaskGroup() as tasks:
            running, listener = server.Server(Gateway(cluster), None), socket.create_server((LOOPBACK, 0))
            tasks.create_task(running.serve([listener]))
            await asyncio.to_thread(send_half_a_request, listener.getsockname())
            running.should_exit = True

    asyncio.run(run())


@pytest.mark.parametrize(
    "sent",
    [
        b"\x16\x03\x01 no HTTP\r\n\r\n",
        b"CONNECT localhost:1 HTTP/1.1\r\nHost: localhost\r\n\r\n",
        b"GET /openapi.json HTTP/1.1\r\nHost: localhost\r\n" + b"A: b\r\n" * server.HEADERS_MAX + b"\r\n",
        b"GET /openapi.json HTTP/1.1\r\nHost: other.example\r\n\r\n" * 2,
    ],
    ids=["no HTTP", "CONNECT", "many headers", "a stranger's pipeline"],
)
def test_what_the_parser_refuses_ends_the_connection(web, sent):
    with socket.create_connection((web.base_url.host, web.base_url.port), 60) as connection:
        connection.sendall(sent)
        with connection.makefile("rb") as answer:
            assert answer.read().startswith(b"HTTP/1.1 400 ")
    assert web.get("/openapi.json").is_success


def test_a_caller_that_leaves_during_its_body_calls_nothing(web):
    async def run():
        async with quorate.connect("data", wait_seconds=0) as cluster:
            await Gateway(cluster, authenticate=False)(scope, received.get, sent.put)
        return (await sent.get())["status"]

    scope = {"type": "http", "method": "POST", "path": "/quorate.Counter/left/add", "query_string": b"", "headers": []}
    received, sent = asyncio.Queue(), asyncio.Queue()
    received.put_nowait({"type": "http.request", "more_body": True})
    received.put_nowait({"type": "http.disconnect"})
    assert asyncio.run(run()) == 400
    assert web.get("/quorate.Counter/left/value").json() == {"result": 0}


@pytest.mark.parametrize("options", [{"token": ""}, {"token": "secret", "authenticate": False}], ids=str)
def test_a_token_that_would_protect_nothing_is_refused(options):
    with pytest.raises(ValueError, match="a token cannot be empty, or be combined"):
        Gateway(None, **options)


H2C = {"connection": "Upgrade, HTTP2-Settings", "upgrade": "h2c", "http2-settings": "AAMAAABk"}


@pytest.mark.parametrize("frame", [bytes, lambda body: iter([body])], ids=["length", "chunks"])
def test_a_client_that_offers_http_2_is_served(web, frame, request):
    for total, padding in ((5, 0), (10, 500_000)):  # on one connection
        body = frame(b'{"amount": 5%b}' % (b" " * padding))
        added = web.post(f"/quorate.Counter/{request.node.name}/add", content=body, headers=JSON | H2C)
        assert added.json() == {"result": total}


@pytest.mark.parametrize("framing", [{"content-length": "13"}, {"transfer-encoding": "chunked"}], ids=str)
def test_a_body_that_another_server_has_lost_is_not_taken_for_no_arguments(web, framing):
    def add(address):
        with closing(HTTPConnection(*address, timeout=120)) as connection:
            connection.request("POST", "/quorate.Counter/lost/add", headers=JSON | H2C | framing)
            return json.load(connection.getresponse())  # uvicorn does not even wait for the body

    async def run():
        async with quorate.connect("data", wait_seconds=0) as cluster, asyncio.TaskGroup() as tasks:
            config = uvicorn.Config(Gateway(cluster), http="httptools", lifespan="off", log_config=None)
            running, listener = uvicorn.Server(config), socket.create_server((LOOPBACK, 0))
            tasks.create_task(running.serve([listener]))
            response = await asyncio.to_thread(add, listener.getsockname())
            running.should_exit = True
        return response

    assert asyncio.run(run())["type"] == "urn:quorate:bad-request"
    assert web.get("/quorate.Counter/lost/value").json() == {"result": 0}


@pytest.mark.parametrize(
    ("accept", "is_stream"),
    [
        ("application/json, text/event-stream, application/problem+json", False),  # a generated Java client
        ("text/event-stream;q=0", False),
        ("text/event-stream; q=0.5, */*", False),
        ("text/html, image/gif, *; q=.2, */*; q=.2", False),  # Java's HttpURLConnection
        ("text/*;q=0.9, text/event-stream;q=0, application/json;q=0.1", False),
        ("application/json;q=0.5, Text/Event-Stream;charset=utf-8", True),
        ("text/event-stream, */*", True),
    ],
)
def test_accept_is_weighed(web, accept, is_stream):
    with web.stream("GET", "/Purse/a/echo", headers=[("accept", one) for one in accept.split(", ", 1)]) as response:
        assert response.headers["content-type"].startswith("text/event-stream" if is_stream else "application/json")
        assert response.headers.get("x-accel-buffering") == ("no" if is_stream else None)


def test_a_url_is_decoded_exactly_or_refused(web):
    def send(verb, target, body=None):
        with closing(HTTPConnection(web.base_url.host, web.base_url.port, timeout=120)) as connection:
            connection.request(verb, target, body)
            return connection.getresponse().status

    for name in ("M%FChle", "100%", "%ED%A0%80"):
        assert send("POST", f"/quorate.Counter/{name}/add") == send("GET", f"/Purse/a/echo?text={name}") == 400
    assert send("GET", "/Purse/a/echo", '{"number": 1}') == 400
    assert send("POST", "/quorate.Counter/%EF%BF%BD%25/add") == 200
    assert web.get("/Purse/a/echo", params={"text": '"ü +%"'}).json()["result"][2] == '"ü +%"'


def test_head_and_allow(web):
    assert web.head("/openapi.json").status_code == web.head("/Purse/a/echo", headers=EVENTS).status_code == 200
    assert (web.put("/Purse/a/echo").headers["allow"], web.get("/Purse/a/add").headers["allow"]) == (
        "GET, HEAD, POST",
        "POST",
    )


def test_a_problem_names_the_place_of_a_bad_argument(web):
    assert [one["place"] for one in web.post("/Purse/a/add", json={"amount": "x"}).json()["errors"]] == ["amount"]


def test_the_sites_own_page_is_served_although_a_proxy_has_rewritten_the_host(web):
    for site, status in (("same-origin", 200), ("same-site", 403), ("none", 403)):
        headers = {"origin": "https://shop.example", "sec-fetch-site": site}
        assert web.post("/Purse/a/echo", headers=headers).status_code == status


def test_only_the_origins_of_the_applications_cors_rules_are_served(web):
    async def run():
        app, origins = FastAPI(), ["https://shop.example"]
        app.add_middleware(CORSMiddleware, allow_origins=origins, allow_methods=["*"], allow_headers=["*"])
        async with (
            quorate.connect("data", wait_seconds=0) as cluster,
            httpx.AsyncClient(transport=httpx.ASGITransport(app), base_url="http://api.example") as client,
        ):
            app.mount("/bank", Gateway(cluster, authenticate=False, origins=origins))
            for origin, status in (("https://other.example", 403), ("https://shop.example", 200)):
                headers = {"origin": origin, "sec-fetch-site": "cross-site"}
                response = await client.post("/bank/quorate.Counter/cors/add", headers=headers)
                assert response.status_code == status
            assert (response.json(), response.headers["access-control-allow-origin"]) == ({"result": 1}, origin)
            for wrong in ("https://shop.example", ["*"]):
                with pytest.raises(ValueError, match="name each origin"):
                    Gateway(cluster, origins=wrong)

    asyncio.run(run())


APPLICATION = """
from contextlib import asynccontextmanager
from fastapi import FastAPI
import quorate
from quorate.http import Gateway

@asynccontextmanager
async def lifespan(app):
    async with quorate.connect("data", wait_seconds=60) as cluster:
        app.mount("/bank", Gateway(cluster))
        yield
    print("closed")

app = FastAPI(lifespan=lifespan)
"""


def listens(port):
    with socket.socket() as probe:
        return probe.connect_ex((LOOPBACK, port)) == 0


def test_an_application_stops_although_a_watch_is_open(web):
    Path("application.py").write_text(APPLICATION)
    (port,) = free_ports(1)
    command = [sys.executable, "-m", "uvicorn", "application:app", f"--port={port}", "--log-level=error"]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as application, ExitStack() as stack:
        stack.callback(application.kill)
        eventually(lambda: listens(port), "the application", 60)
        with watch(web, f"http://{LOOPBACK}:{port}/bank/Purse/a/echo") as events:
            next(events)
            application.terminate()
            assert application.communicate(timeout=120)[0] == b"closed\n"
            assert list(events) == []


def test_a_stalled_upload_gives_its_share_back(web, monkeypatch):
    monkeypatch.setattr(bodies, "TOTAL_BYTES_MAX", 100)
    monkeypatch.setattr(bodies, "UPLOAD_SECONDS", 0.01)

    async def stall():
        yield b" " * 80
        await asyncio.Event().wait()

    async def run():
        async with (
            quorate.connect("data", wait_seconds=0) as cluster,
            httpx.AsyncClient(
                transport=httpx.ASGITransport(Gateway(cluster, authenticate=False)), base_url="http://localhost"
            ) as client,
        ):
            for body, status in ((stall(), 400), (b"{}".ljust(101), 503), (b"{}".ljust(100), 200)):
                assert (await client.post("/Purse/a/echo", content=body, headers=JSON)).status_code == status

    asyncio.run(run())


@pytest.mark.parametrize("scheme", ["http", pytest.param("https", marks=pytest.mark.long)])
def test_strangers_and_uploads_do_not_use_up_a_gateway_with_little_memory(web, helpers, tmp_path, scheme, request):
    request.addfinalizer(
        partial(resource.setrlimit, resource.RLIMIT_NOFILE, resource.getrlimit(resource.RLIMIT_NOFILE))
    )
    allow_open_files(8192)
    folder, (port,), authority = (
        shutil.copytree("data/client", tmp_path / "client"),
        free_ports(1),
        Authority(tmp_path, "ca"),
    )
    (folder / "http.token").touch(0o600)
    (folder / "http.token").write_text("secret")
    tls = "--tls-cert {} --tls-key {}".format(*authority.issue("gateway")).split() if scheme == "https" else []
    gateway = helpers.quorate_in_background("gateway", "http", str(folder), "--listen", f"{LOOPBACK}:{port}", *tls)
    trust = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    trust.load_verify_locations(authority.path)

    def call():
        url, token = f"{scheme}://{LOOPBACK}:{port}/Purse/a/echo", {"authorization": "Bearer secret"}
        return httpx.post(url, json={}, headers=token, verify=trust, timeout=120, trust_env=False).status_code

    def send(data):
        connection = stack.enter_context(socket.create_connection((LOOPBACK, port), 120))
        with suppress(OSError):
            if data and tls:
                connection = stack.enter_context(trust.wrap_socket(connection, server_hostname=LOOPBACK))
            connection.sendall(data)

    eventually(lambda: listens(port), "the gateway", 60)
    assert call() == 200
    used = int(Path(f"/proc/{gateway.pid}/statm").read_text().split()[0]) * resource.getpagesize()
    resource.prlimit(gateway.pid, resource.RLIMIT_AS, (used + (320 << 20),) * 2)
    head = b"POST /Purse/a/echo HTTP/1.1\r\nContent-Length: 1048576\r\nAuthorization: Bearer %b\r\n\r\n"
    for count, data in [
        (server.CONNECTIONS_MAX + 1, b""),
        (300, b"GET / HTTP/1.1\r\n\r\n" * 3000),
        (300, b"GET / HTTP/1.1\r\n" + b"a:b\r\n" * 12_000),
        (400, head % b"wrong" + bytes(1_000_000)),
        (400, head % b"secret" + bytes(1_000_000)),
    ]:
        with ExitStack() as stack:
            for _ in range(count):
                send(data)
            assert call() == 200
    gateway.terminate()
    assert gateway.wait(120) == 0


def test_a_request_with_the_token_does_not_wait_behind_strangers(web, monkeypatch):
    monkeypatch.setattr(admission, "UNAUTHENTICATED_MAX", 1)
    monkeypatch.setattr(admission, "GRACE_SECONDS", 3600)

    def call_beside_a_stranger(address):
        with closing(HTTPConnection(*address, timeout=120)) as stranger:
            stranger.request("GET", "/Purse/a/echo")
            assert json.load(stranger.getresponse())["status"] == 401
            with closing(HTTPConnection(*address, timeout=120)) as caller:
                caller.request("GET", "/Purse/a/echo", headers={"Authorization": "Bearer secret"})
                assert caller.getresponse().status == 200
            stranger.request("GET", "/Purse/a/echo")
            assert stranger.getresponse().status == 401, "it still has the only place"

    async def run():
        async with quorate.connect("data", wait_seconds=0) as cluster, asyncio.TaskGroup() as tasks:
            monkeypatch.setattr(admission, "UNAUTHENTICATED_SECONDS", scaled(10))
            running = server.Server(Gateway(cluster, token=b"secret"), None)
            tasks.create_task(running.serve([listener := socket.create_server((LOOPBACK, 0))]))
            await asyncio.to_thread(call_beside_a_stranger, listener.getsockname())
            running.should_exit = True

    asyncio.run(run())


def test_a_flood_does_not_displace_a_slow_caller_from_another_host(web, monkeypatch):
    monkeypatch.setattr(admission, "UNAUTHENTICATED_SECONDS", 3600)
    monkeypatch.setattr(admission, "UNAUTHENTICATED_MAX", 3)
    monkeypatch.setattr(admission, "GRACE_SECONDS", 0)

    def call_during_a_flood(address):
        with ExitStack() as stack:
            caller = stack.enter_context(socket.create_connection(address, 120))
            caller.sendall(b"GET /Purse/a/echo HTTP/1.1\r\n")
            for _ in range(10):
                stranger = stack.enter_context(closing(HTTPConnection(*address, 120, ("127.0.0.2", 0))))
                stranger.request("GET", "/Purse/a/echo")
                assert stranger.getresponse().status == 401
            caller.sendall(b"Authorization: Bearer secret\r\n\r\n")
            assert caller.recv(12) == b"HTTP/1.1 200"

    async def run():
        async with quorate.connect("data", wait_seconds=0) as cluster, asyncio.TaskGroup() as tasks:
            running = server.Server(Gateway(cluster, token=b"secret"), None)
            tasks.create_task(running.serve([listener := socket.create_server((LOOPBACK, 0))]))
            await asyncio.to_thread(call_during_a_flood, listener.getsockname())
            running.should_exit = True

    asyncio.run(run())


def test_a_client_may_open_many_connections_before_it_uses_them(web, monkeypatch):
    monkeypatch.setattr(admission, "UNAUTHENTICATED_SECONDS", 3600)
    monkeypatch.setattr(admission, "UNAUTHENTICATED_MAX", 1)
    monkeypatch.setattr(admission, "WAITING_MAX", 10)
    monkeypatch.setattr(admission, "GRACE_SECONDS", 0.5)

    def call_on_all(address):
        with ExitStack() as stack:
            connections = [stack.enter_context(closing(HTTPConnection(*address, timeout=120))) for _ in range(12)]
            for connection in connections[:-1]:
                connection.connect()
            assert connections[0].sock.recv(1) == b"", "the eleventh has displaced it"
            connections[1].request("GET", "/Purse/a/echo", headers={"host": "other.example"})
            assert json.load(connections[1].getresponse())["status"] == 403
            for connection in connections[2:]:
                connection.request("GET", "/Purse/a/echo")
                assert connection.getresponse().status == 200
            with suppress(ConnectionResetError):
                assert connections[1].sock.recv(1) == b"", "it had the share of strangers"

    async def run():
        async with quorate.connect("data", wait_seconds=0) as cluster, asyncio.TaskGroup() as tasks:
            running, listener = server.Server(Gateway(cluster), None), socket.create_server((LOOPBACK, 0))
            tasks.create_task(running.serve([listener]))
            await asyncio.to_thread(call_on_all, listener.getsockname())
            running.should_exit = True

    asyncio.run(run())
