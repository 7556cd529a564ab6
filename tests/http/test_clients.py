"""Other people's clients against the HTTP gateway: generated ones, Go, Node, curl and schemathesis.

`make http-clients` installs the generators. Each program in `http_clients` takes the gateway's URL and token. It calls
every method of `till.py`, and then pays 1.10 at a time until the file `stop` exists. When its watch has seen the sum,
it prints the numbers of its payments and of its retries.
"""

import json
import os
import shutil
import ssl
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from decimal import Decimal
from pathlib import Path

import httpx
import pytest

from quorate.local.addresses import LOOPBACK, free_ports
from support.certificates import Authority
from support.clusters import eventually, is_alive
from support.members import done
from support.needs import need_program, unavailable

pytestmark = [pytest.mark.processes, pytest.mark.timeout(900)]

EXAMPLES = Path(__file__).parents[2] / "examples"
PROGRAMS = Path(__file__).with_name("http_clients")
GENERATORS = Path(sys.prefix, "generators")
NGINX = """
daemon off; master_process off; pid nginx.pid; error_log stderr crit;
events {}
http {
    access_log off;
    client_body_temp_path tmp; proxy_temp_path tmp; fastcgi_temp_path tmp; uwsgi_temp_path tmp; scgi_temp_path tmp;
    server {
        listen %s ssl; ssl_certificate %s; ssl_certificate_key %s;
        location / { proxy_pass http://%s; }
    }
}
"""
ORDERS = """
from dataclasses import dataclass
from datetime import date, datetime, timedelta
from decimal import Decimal
from enum import Enum
from typing import Literal, NamedTuple
from uuid import UUID
import quorate

Key = tuple[date, int]
State = Enum("State", {"OPEN": "open", "PAID": "paid"})

class Spot(NamedTuple):
    row: int

@dataclass
class Line:
    price: Decimal
    state: State
    weight: float | None = None

@dataclass
class Note:
    data: bytes
    kind: Literal["a", "b"] = "a"

@dataclass
class Echo:
    at: datetime
    number: int
    ids: dict[int, set[UUID]]
    span: timedelta | None

@quorate.replicated
class Orders:
    lines: quorate.SortedMap[tuple[date, int], Line | Note] = quorate.SortedMap()

    def put(self, key: Key, line: Line | Note, spot: Spot | None = None) -> list[tuple[Key, Line | Note]]:
        self.lines[key] = line
        return self.lines.range(key, limit=3)

    def tally(self, sums: dict[str, Decimal], spots: dict[Key, Spot]) -> tuple[dict[str, Decimal], dict[Key, Spot]]:
        return sums, spots

    @quorate.reads
    def echo(self, at: datetime, number: int, ids: dict[int, set[UUID]] = {}, span: timedelta | None = None
    ) -> Echo:
        return Echo(at, number, ids, span)
"""


@pytest.fixture(autouse=True)
def _in_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)


@pytest.mark.long
def test_each_payment_counts_once_through_kills_and_a_restore(start_cluster, helpers):
    node, curl, port = need_program("node", "nodejs"), need_program("curl", "curl"), free_ports(1)[0]
    shutil.copy(EXAMPLES / "ledger.py", ".")
    cluster, url = start_cluster("--service", "ledger", with_redis=False).wait_until_up(), f"http://{LOOPBACK}:{port}"
    for name in ("oslo", "riga"):
        done("client", "add", cluster.directory, name, "--owner", name, "--out", name, "--timeout", 120)
        done("objects", "call", name, "Account", name, "open", "--timeout", 120)
    paid, has_ended = {}, threading.Event()

    def start_gateway():
        return helpers.quorate_in_background("gateway", "http", "oslo", f"--listen={LOOPBACK}:{port}", "--timeout=1")

    def with_node(invoice):
        return json.loads(subprocess.check_output([node, EXAMPLES / "pay.mjs", url, invoice, "riga", "1.10"]))

    def with_curl(invoice):
        command = [curl, "-fsS", "--noproxy", "*", "--retry", "120", "--retry-delay", "1", "--retry-all-errors"]
        command += ["-H", f"Idempotency-Key: {invoice}", "--json", '{"payee": "riga", "amount": "1.10"}']
        return json.loads(subprocess.check_output([*command, f"{url}/Book/main/pay"]))["result"]

    def keep_paying(pay):
        while not has_ended.wait(0.05):
            invoice = f"{pay.__name__}-{len(paid)}"
            paid[invoice] = pay(invoice)

    def wait_for_payments():
        before = set(paid)
        eventually(lambda: len({one.split("-")[0] for one in set(paid) - before}) == 2, "both have paid", 60)

    gateway = start_gateway()
    with ThreadPoolExecutor() as pool:
        payers = pool.map(keep_paying, (with_node, with_curl))
        try:
            for kills_primary in (False, True):
                wait_for_payments()
                if kills_primary:
                    cluster.kill_replica(cluster.status()["view"] % 4)
                gateway.kill()
                gateway.wait()
                gateway = start_gateway()
            wait_for_payments()
        finally:
            has_ended.set()
        list(payers)
    gateway.kill()
    for pid in filter(is_alive, cluster.all_pids()):
        helpers.kill(pid)
    cluster.destroy()
    done("backup", *cluster.directory.glob("replica-*"), "ledger.backup")
    done("restore", "ledger.backup", cluster.directory, "--replace")
    shutil.copy(cluster.directory / "client" / "cluster.toml", "oslo")
    start_cluster(directory=cluster.directory, with_redis=False).wait_until_up()
    start_gateway()
    assert {invoice: with_curl(invoice) for invoice in paid} == paid
    keys = sorted(paid.values(), key=lambda key: key[1])
    statement = json.loads(done("objects", "call", "oslo", "Book", "main", "statement", keys[0][0], "limit=9999"))
    assert [key for key, _ in statement] == keys
    assert done("objects", "call", "oslo", "Book", "main", "balance") == f'"{Decimal("-1.10") * len(paid)}"\n'
    print(len(paid), "payments")


def installed(path):
    if not (GENERATORS / path).exists():
        unavailable(f"{path} is not installed", "run `make http-clients`")
    return GENERATORS / path


def build(*command):
    """Run a generator or a compiler."""
    environment = os.environ | {"PATH": f"{GENERATORS / 'bin'}{os.pathsep}{os.environ['PATH']}"}
    ran = subprocess.run(command, capture_output=True, text=True, check=False, env=environment)
    assert ran.returncode == 0, ran.stdout + ran.stderr


def in_python():
    build(installed("bin/openapi-python-client"), "generate", "--path", "openapi.json", "--fail-on-warning")
    return [installed("bin/python"), shutil.copy(PROGRAMS / "pay.py", "till-client/pay.py")]


def in_typescript():
    Path("node_modules").symlink_to(installed("node_modules"))
    build("node_modules/.bin/openapi-typescript", "openapi.json", "--output", "api.d.ts")
    build("node_modules/.bin/tsc", "--strict", "--module", "nodenext", shutil.copy(PROGRAMS / "pay.mts", "."))
    return [need_program("node", "nodejs"), "pay.mjs"]


def in_java(*options):
    java, maven = need_program("java", "default-jdk-headless"), need_program("mvn", "maven")
    build(
        java, "-jar", installed("openapi-generator-cli.jar"), "generate", "-g", "java", "-i", "openapi.json", *options
    )
    build(maven, "--batch-mode", "compile", "dependency:build-classpath", "-Dmdep.outputFile=libraries")
    build("keytool", "-importcert", "-noprompt", "-file", "ca.pem", "-keystore", "trusted", "-storepass", "public")
    classes = f".:target/classes:{Path('libraries').read_text()}"
    connect = PROGRAMS / ("native" if options else "okhttp") / "Connect.java"
    build("javac", "-cp", classes, "-d", ".", PROGRAMS / "Pay.java", connect)
    return [
        java,
        "-cp",
        classes,
        "-Djavax.net.ssl.trustStore=trusted",
        "-Djavax.net.ssl.trustStorePassword=public",
        "Pay",
    ]


def in_java_with_its_standard_client():
    return in_java("--library", "native")


def in_go():
    build(need_program("go", "golang-go"), "build", "-o", "pay", shutil.copy(PROGRAMS / "pay.go", "."))
    return ["./pay"]


OTHER_LANGUAGES = in_typescript, in_java, in_java_with_its_standard_client, in_go


@pytest.mark.parametrize("make", [in_python, *(pytest.param(one, marks=pytest.mark.long) for one in OTHER_LANGUAGES)])
def test_a_client_calls_pays_and_watches_through_nginx_while_the_gateway_is_killed(make, start_cluster, helpers):
    nginx, authority = need_program("nginx", "nginx-light"), Authority(Path.cwd(), "ca")
    inner, outer = (f"{LOOPBACK}:{port}" for port in free_ports(2))
    Path("nginx.conf").write_text(NGINX % (outer, *authority.issue("nginx"), inner))
    shutil.copy(PROGRAMS / "till.py", ".")
    folder = start_cluster("--service", "till", with_redis=False).wait_until_up().directory / "client"
    (folder / "http.token").touch(0o600)
    (folder / "http.token").write_text("secret")
    trust = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    trust.load_verify_locations(authority.path)
    with ExitStack() as stack:
        options = {"verify": trust, "timeout": 120, "trust_env": False, "headers": {"authorization": "Bearer secret"}}
        web = stack.enter_context(httpx.Client(base_url=f"https://{outer}", **options))

        def start(*command, **options):
            process = stack.enter_context(subprocess.Popen(command, **options))
            stack.callback(process.kill)
            return process

        def get(path):
            with suppress(httpx.HTTPError):
                return web.get(path).raise_for_status().json()

        def has_paid(amount):
            assert client.poll() is None
            return (total := get("/Till/main/total")) and Decimal(total["result"]) > amount and Decimal(total["result"])

        start(nginx, "-e", "stderr", "-p", Path.cwd(), "-c", "nginx.conf")
        gateway = helpers.quorate_in_background("gateway", "http", str(folder), "--listen", inner)
        Path("openapi.json").write_text(json.dumps(eventually(lambda: get("/openapi.json"), "the document", 60)))
        environment = {name: value for name, value in os.environ.items() if not name.lower().endswith("_proxy")}
        environment |= dict.fromkeys(("SSL_CERT_FILE", "NODE_EXTRA_CA_CERTS"), str(authority.path))
        client, paid = start(*make(), f"https://{outer}", "secret", env=environment, stdout=subprocess.PIPE), 0
        for _ in range(3):
            paid = eventually(lambda paid=paid: has_paid(paid + 5), "more payments", 60)
            gateway.kill()
            gateway.wait()
            gateway = helpers.quorate_in_background("gateway", "http", str(folder), "--listen", inner)
        eventually(lambda: has_paid(paid + 5), "more payments", 60)
        Path("stop").touch()
        payments, retries = map(int, client.communicate(timeout=180)[0].split())
        assert (client.returncode, get("/Till/main/total")) == (0, {"result": str(Decimal("1.10") * payments)})
        assert retries > 0
        print(payments, "payments,", retries, "retries")


def with_stated_exceptions(schema):
    """Admit the values that the document's description exempts from their types, and no others."""
    if type(schema) is list:
        return list(map(with_stated_exceptions, schema))
    if type(schema) is not dict:
        return schema
    patterns = {"int64": "-?[0-9]{16,}", "double": "-?inf|nan", "date-time": "[-0-9]{10}T[:.0-9]{8,15}"}
    if type(schema.get("format")) is str and schema["format"] in patterns:
        return {"anyOf": [schema, {"type": "string", "pattern": f"^({patterns[schema['format']]})$"}]}
    return {word: with_stated_exceptions(value) for word, value in schema.items()}


@pytest.mark.long
@pytest.mark.parametrize("source", [ORDERS, (PROGRAMS / "till.py").read_text()], ids=["orders", "till"])
def test_schemathesis_finds_no_server_error_and_no_mismatch(source, start_cluster):
    program = installed("bin/schemathesis")
    Path("orders.py").write_text(source)
    address = f"{LOOPBACK}:{free_ports(1)[0]}"
    start_cluster("--service", "orders", "--http", address, with_redis=False).wait_until_up()
    document = httpx.get(f"http://{address}/openapi.json", timeout=120, trust_env=False).json()
    schemas = document["components"]["schemas"]
    schemas |= {
        name: with_stated_exceptions(one) for name, one in schemas.items() if name.endswith(("Output", "Response"))
    }
    Path("openapi.json").write_text(json.dumps(document))
    checks = "not_a_server_error,status_code_conformance,content_type_conformance,response_schema_conformance"
    options = [
        "--checks",
        checks,
        "--max-examples=25",
        "--seed=1",
        "--request-timeout=120",
        "--suppress-health-check=all",
    ]
    subprocess.run([program, "run", "openapi.json", "--url", f"http://{address}", *options], check=True)
