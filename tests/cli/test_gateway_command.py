"""`quorate gateway redis`: what is wrong is said before anything is served."""

from __future__ import annotations

import asyncio
import socket
import subprocess
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from quorate.cli.gateway import other_users
from quorate.cli.main import cli
from quorate.config import ClientEntry, Settings
from quorate.folders.creation import create_client, create_cluster
from quorate.folders.folder import ClusterFolder
from quorate.gateways.passwords import check_exposure, read_password
from quorate.redis.gateway import User
from quorate.redis.gateway.serving import follow_passwords, limits_of
from quorate.redis.gateway.users import DEFAULT, Users
from quorate.services.registry import SHORT_NAMES
from quorate.text.address import Address
from support.deadlines import scaled


def gateway(*arguments: str) -> Result:
    """Run the command in this process."""
    return CliRunner().invoke(cli, ["gateway", "redis", *arguments])


def test_the_help_shows_an_example() -> None:
    result = gateway("--help")

    assert result.exit_code == 0
    assert "quorate gateway redis quorate-data/client --listen" in result.output


def test_large_values_work_before_the_cluster_has_answered(cluster_folder: ClusterFolder) -> None:
    assert limits_of(cluster_folder.configuration, 1.0).scan.argument_bytes == 64 << 20


def test_a_taken_address_names_the_option(cluster_folder: ClusterFolder) -> None:
    with closing(socket.create_server(("127.0.0.1", 0))) as taken:
        address = f"127.0.0.1:{taken.getsockname()[1]}"
        result = gateway(str(cluster_folder.client()), "--listen", address)

    assert result.exit_code == 2
    assert f"{address} is in use by another program: choose another address with --listen" in result.output


def test_an_address_that_is_none(cluster_folder: ClusterFolder) -> None:
    result = gateway(str(cluster_folder.client()), "--listen", "6379")

    assert result.exit_code == 2
    assert "--listen 6379: expected HOST:PORT" in result.output


def test_a_cluster_of_another_service(tmp_path: Path) -> None:
    addresses = [("127.0.0.1", 7100 + index) for index in range(4)]
    cluster = create_cluster(tmp_path / "cluster", addresses, "counter", Settings())

    result = gateway(str(cluster.client()))

    assert result.exit_code == 2
    assert "replicates counter; a Redis gateway needs the service redis" in result.output


def test_a_folder_that_is_none(tmp_path: Path) -> None:
    result = gateway(str(tmp_path / "absent"))

    assert result.exit_code == 2
    assert "absent" in result.output


def add_client(folder: Path, cluster: ClusterFolder, password: str | None = "secret") -> Path:
    create_client(folder, cluster.configuration, ClientEntry("shop", "0" * 64))
    if password is not None:
        (folder / "redis.password").write_text(password + "\n")
        (folder / "redis.password").chmod(0o600)
    return folder


def test_the_clients_that_auth_chooses(cluster_folder: ClusterFolder, tmp_path: Path) -> None:
    shop = add_client(tmp_path / "shop", cluster_folder)

    assert other_users((f"shop={shop}",), cluster_folder.configuration) == {b"shop": shop}
    assert read_password(shop) == b"secret"
    assert read_password(cluster_folder.path) is None
    (cluster_folder.client() / "redis.password").write_text("main")
    (cluster_folder.client() / "redis.password").chmod(0o600)
    assert read_password(cluster_folder.path) == read_password(cluster_folder.client()) == b"main"


@pytest.mark.parametrize("client", ["shop", "=shop", "shop=", "default={shop}", "shop={shop} shop={shop}"])
def test_a_client_that_is_not_named_well(cluster_folder: ClusterFolder, tmp_path: Path, client: str) -> None:
    shop = add_client(tmp_path / "shop", cluster_folder)
    options = [f"--client={word}" for word in client.format(shop=shop).split()]
    result = gateway(str(cluster_folder.client()), *options)

    assert result.exit_code == 2
    assert "write NAME=FOLDER" in result.output


def test_a_client_without_a_password(cluster_folder: ClusterFolder, tmp_path: Path) -> None:
    shop = add_client(tmp_path / "shop", cluster_folder, None)
    result = gateway(str(cluster_folder.client()), "--client", f"shop={shop}")

    assert result.exit_code == 2
    assert "redis.password does not exist: write the password" in result.output


@pytest.mark.parametrize(("password", "mode", "text"), [("", 0o600, "empty first line"), ("x", 0o644, "chmod 600")])
def test_a_password_that_is_none(
    cluster_folder: ClusterFolder, tmp_path: Path, password: str, mode: int, text: str
) -> None:
    shop = add_client(tmp_path / "shop", cluster_folder, password)
    (shop / "redis.password").chmod(mode)
    result = gateway(str(cluster_folder.client()), "--client", f"shop={shop}")

    assert result.exit_code == 2
    assert text in result.output


def test_a_client_of_another_cluster(cluster_folder: ClusterFolder, tmp_path: Path) -> None:
    other = create_cluster(tmp_path / "other", [("127.0.0.1", 7100)], "redis", Settings())
    shop = add_client(tmp_path / "shop", other)
    result = gateway(str(cluster_folder.client()), "--client", f"shop={shop}")

    assert result.exit_code == 2
    assert "belongs to another cluster" in result.output


@pytest.mark.parametrize(("protocol", "file"), [("redis", "redis.password"), ("http", "http.token")])
@pytest.mark.parametrize("host", ["0.0.0.0", "[::]", "[::ffff:0.0.0.0]", "gateway.test"])
def test_beyond_loopback_a_gateway_needs_a_secret_and_tls(tmp_path: Path, protocol: str, file: str, host: str) -> None:
    service = {"redis": "redis", "http": SHORT_NAMES["objects"]}[protocol]
    client = create_cluster(tmp_path / "it's new", [("127.0.0.1", 7100)], service, Settings()).client()
    words = ["gateway", protocol, str(client), "--listen", f"{host}:7000"]

    refused = CliRunner().invoke(cli, [*words, "--allow-plaintext"])
    assert (refused.exit_code, (client / file).exists()) == (2, False)
    subprocess.run(refused.output.partition("run: ")[2], shell=True, check=True)
    assert len(read_password(client, file)) == 32

    refused = CliRunner().invoke(cli, words)
    assert refused.exit_code == 2
    assert "--tls-cert and --tls-key, or accept that with --allow-plaintext" in refused.output
    check_exposure(Address(host, 7000), client, file, has_tls=True, allow_plaintext=False)


class Unasked:
    """An invoker that nobody uses."""

    def submit(
        self, operation: bytes, timeout: float | None = None, *, only_reads: bool = False
    ) -> asyncio.Future[bytes]:
        raise AssertionError(operation)


def test_a_changed_password_counts_without_a_new_start(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    """A file that is gone or open to others changes nothing, and the log says why."""
    (tmp_path / "cluster.toml").touch()
    path = tmp_path / "redis.password"
    users = Users(User(DEFAULT, b"old", Unasked()))

    async def until(holds: Callable[[], bool]) -> None:
        async with asyncio.timeout(scaled(30)):
            while not holds():
                await asyncio.sleep(0.001)

    async def main() -> None:
        following = asyncio.create_task(follow_passwords(users, {DEFAULT: tmp_path}, seconds=0.001))
        await until(lambda: "is gone" in str([record.__dict__.get("fields") for record in caplog.records]))
        path.write_text("new")
        path.chmod(0o644)
        await until(lambda: "chmod 600" in str([record.__dict__.get("fields") for record in caplog.records]))
        assert users.find(DEFAULT, b"old")
        path.chmod(0o600)
        await until(lambda: users.find(DEFAULT, b"new") is not None)
        assert users.find(DEFAULT, b"old") is None
        following.cancel()

    asyncio.run(main())
    assert "new" not in str([record.__dict__.get("fields") for record in caplog.records])
