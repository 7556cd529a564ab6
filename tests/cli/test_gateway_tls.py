"""Redis clients that speak TLS with the gateway."""

from __future__ import annotations

import asyncio
import socket
import ssl
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import redis
from cryptography.hazmat.primitives import serialization
from redis.backoff import NoBackoff
from redis.retry import Retry

from quorate.cli.common.gateway_tls import GatewayCertificate, certificate_of
from quorate.core.ports import Context
from quorate.errors import ConfigurationError
from quorate.redis.engine import RedisService
from quorate.redis.gateway import serve_redis
from support.certificates import Authority
from support.deadlines import scaled

LOOPBACK = "127.0.0.1"
PATIENCE = scaled(20)


class Engine:
    """Executes operations at once."""

    def __init__(self) -> None:
        self._service = RedisService()

    def submit(self, operation: bytes, timeout: float | None = None, *, only_reads: bool = False) -> Any:
        answer: asyncio.Future[bytes] = asyncio.get_running_loop().create_future()
        answer.set_result(self._service.execute(operation, Context(b"c" * 32, 1, b"s" * 32, 1)))
        return answer


@pytest.fixture
def serve() -> Iterator[Any]:
    """Starts a gateway with a certificate, and returns its port."""
    loop = asyncio.new_event_loop()
    thread = threading.Thread(target=loop.run_forever)
    thread.start()
    servers = []

    def run(coroutine: Any) -> Any:
        return asyncio.run_coroutine_threadsafe(coroutine, loop).result(PATIENCE)

    def start(certificate: GatewayCertificate) -> int:
        servers.append(run(serve_redis(Engine(), LOOPBACK, 0, tls=certificate.context)))
        return int(servers[-1].address[1])

    async def stop(server: Any) -> None:
        server.close()
        await server.wait_closed()

    yield start
    for server in servers:
        run(stop(server))
    loop.call_soon_threadsafe(loop.stop)
    thread.join(PATIENCE)
    loop.close()


def connect(port: int, authority: Authority, **options: Any) -> redis.Redis:
    """A client that believes this authority."""
    once = Retry(NoBackoff(), 0)
    return redis.Redis(host=LOOPBACK, port=port, ssl=True, ssl_ca_certs=str(authority.path), retry=once, **options)


def test_redis_py_speaks_tls(serve: Any, tmp_path: Path) -> None:
    authority = Authority(tmp_path, "authority")
    port = serve(GatewayCertificate(*authority.issue("gateway"), None))

    with connect(port, authority) as client:
        client.set("key", b"x" * 1_000_000)
        assert client.get("key") == b"x" * 1_000_000
        assert client.pipeline().incr("n").incr("n").execute() == [1, 2]
        assert client.config_get("*port") == {"port": "0", "tls-port": str(port)}
    with connect(port, Authority(tmp_path, "stranger")) as client, pytest.raises(redis.ConnectionError, match="CERT"):
        client.ping()
    with redis.Redis(port=port, retry=Retry(NoBackoff(), 0)) as client, pytest.raises(redis.ConnectionError):
        client.ping()


def test_with_authorities_only_their_clients_come_in(serve: Any, tmp_path: Path) -> None:
    authority = Authority(tmp_path, "authority")
    port = serve(GatewayCertificate(*authority.issue("gateway"), authority.path))
    certificate, key = authority.issue("client")

    with connect(port, authority, ssl_certfile=str(certificate), ssl_keyfile=str(key)) as client:
        assert client.ping()
    with connect(port, authority) as client, pytest.raises(redis.ConnectionError):
        client.ping()


def test_a_renewed_certificate_counts_without_a_new_start(
    serve: Any, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    old, new = Authority(tmp_path, "old"), Authority(tmp_path, "new")
    files = old.issue("gateway")
    certificate = GatewayCertificate(*files, None)
    port = serve(certificate)

    files[0].write_text("no certificate")
    certificate.look_again()
    assert caplog.messages == ["certificate-not-taken"]
    with connect(port, old) as client:
        assert client.ping()

    assert new.issue("gateway") == files
    certificate.look_again()
    with connect(port, new) as client:
        assert client.ping()


def test_options_that_do_not_go_together(tmp_path: Path) -> None:
    certificate, key = Authority(tmp_path, "authority").issue("gateway")
    assert certificate_of(None, None, None) is None
    for options in ((certificate, None, None), (None, key, None), (None, None, certificate)):
        with pytest.raises(ConfigurationError, match="go together"):
            certificate_of(*options)
    for options, complaint in (
        ((tmp_path / "absent", key, None), "--tls-cert .*absent: there is no such file"),
        ((certificate, certificate, None), "accessible to other users"),
        ((key, key, None), "do not hold a certificate"),
        ((certificate, key, key), "--tls-ca .* holds no certificates"),
    ):
        with pytest.raises(ConfigurationError, match=complaint):
            certificate_of(*options)


def test_an_encrypted_key_is_refused_without_a_question(tmp_path: Path) -> None:
    certificate, key = Authority(tmp_path, "authority").issue("gateway")
    loaded = serialization.load_pem_private_key(key.read_bytes(), None)
    encryption = serialization.BestAvailableEncryption(b"secret")
    key.write_bytes(loaded.private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, encryption))
    with pytest.raises(ConfigurationError, match="cannot ask for its passphrase"):
        certificate_of(certificate, key, None)


def test_who_does_not_speak_tls_does_not_stop_the_others(serve: Any, tmp_path: Path) -> None:
    authority = Authority(tmp_path, "authority")
    port = serve(GatewayCertificate(*authority.issue("gateway"), None))
    with socket.create_connection((LOOPBACK, port)) as silent, connect(port, authority) as client:
        silent.sendall(b"PING\r\n")
        assert client.ping()
        assert ssl.TLSVersion.TLSv1_2 <= GatewayCertificate(*authority.issue("x"), None).context.minimum_version
