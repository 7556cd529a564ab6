"""`quorate init` with keys to encrypt and certificates to renew: what is refused, and what is left as it was."""

from __future__ import annotations

import errno
import os
import re
import subprocess
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from quorate.admin import added_clients
from quorate.auth.certificates import (
    AUTHORITY_FILE,
    CERTIFICATE_FILE,
    MEMBER_DAYS,
    Authority,
    open_authority,
    write_certificate,
)
from quorate.auth.keyfile import PASSPHRASE_FILE_VARIABLE, PASSPHRASE_VARIABLE, read_passphrase, read_seed
from quorate.cli.main import cli
from quorate.config import ClientEntry, Settings
from quorate.errors import ConfigurationError
from quorate.folders.creation import create_client, create_cluster
from quorate.folders.folder import ClusterFolder, load_client
from quorate.gateways.passwords import password_path, read_password
from quorate.monitor.survey import days_until
from quorate.net.tls import credentials_of
from support.needs import need_root


@pytest.fixture(autouse=True)
def environment(monkeypatch: pytest.MonkeyPatch) -> None:
    """No passphrase, and what a command adds is taken away again."""
    for variable in (PASSPHRASE_VARIABLE, PASSPHRASE_FILE_VARIABLE):
        monkeypatch.setenv(variable, "")


@pytest.fixture
def secured(tmp_path: Path) -> ClusterFolder:
    """A cluster of one with TLS."""
    return create_cluster(tmp_path / "cluster", [("127.0.0.1", 7100)], "redis", Settings(transport="tls"))


def quorate(*arguments: str) -> Result:
    return CliRunner().invoke(cli, arguments, prog_name="quorate")


def member_files(cluster: ClusterFolder, name: str) -> list[str]:
    return [(folder / name).read_text() for folder, _, _ in cluster.members()]


def test_a_passphrase_that_would_encrypt_nothing_is_refused(tmp_path: Path) -> None:
    """Whoever names one would believe that the keys are encrypted."""
    file = tmp_path / "passphrase"
    file.write_text("a passphrase")
    file.chmod(0o600)

    result = quorate("init", str(tmp_path / "cluster"), "--passphrase-file", str(file))

    assert result.exit_code == 2
    assert "--passphrase-file encrypts nothing by itself: add --encrypt-keys, or leave it out" in result.stderr
    assert not (tmp_path / "cluster").exists()


def test_a_passphrase_in_the_environment_may_be_anothers(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv(PASSPHRASE_FILE_VARIABLE, str(tmp_path / "passphrase"))

    assert quorate("init", str(tmp_path / "cluster")).exit_code == 0


def test_renewal_makes_new_certificates_and_keeps_whom_members_believe(secured: ClusterFolder) -> None:
    for folder, _, _ in secured.members():
        with (folder / AUTHORITY_FILE).open("a") as file:
            file.write(Authority(b"\x08" * 32).pem)
    certificates, authorities = member_files(secured, CERTIFICATE_FILE), member_files(secured, AUTHORITY_FILE)

    result = quorate("init", str(secured.path), "--renew-certificates")

    assert result.exit_code == 0, result.stderr
    assert not set(certificates) & set(member_files(secured, CERTIFICATE_FILE))
    assert member_files(secured, AUTHORITY_FILE) == authorities
    assert f"Copy {CERTIFICATE_FILE} of each folder over the old one" in result.stdout


def age_authority(cluster: ClusterFolder, days_left: int) -> None:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("quorate.auth.certificates.AUTHORITY_DAYS", days_left)
        aged = Authority(read_seed(cluster.authority() / "private.key"))
    for folder in (cluster.authority(), *(folder for folder, _, _ in cluster.members())):
        (folder / AUTHORITY_FILE).write_text(aged.pem)


def days_left(client: Path) -> int:
    """The lifetime of a client's chain of certificates, as a real handshake finds it."""
    return days_until(credentials_of(client, *load_client(client)).expires)


@pytest.mark.parametrize("days", [-50, 20, MEMBER_DAYS - 5])
def test_renewal_renews_an_authority_that_would_end_first(secured: ClusterFolder, days: int) -> None:
    age_authority(secured, days)
    other = Authority(b"\x08" * 32).pem
    with (secured.client() / AUTHORITY_FILE).open("a") as file:
        file.write(other)

    result = quorate("init", str(secured.path), "--renew-certificates")

    assert result.exit_code == 0, result.stderr
    assert f"copy its {AUTHORITY_FILE} to every member" in result.stdout
    assert days_left(secured.client()) >= MEMBER_DAYS - 1
    renewed = (secured.authority() / AUTHORITY_FILE).read_text()
    assert set(member_files(secured, AUTHORITY_FILE)) == {renewed, renewed + other}


@pytest.mark.parametrize("not_copied", [AUTHORITY_FILE, CERTIFICATE_FILE])
def test_files_from_before_and_after_the_authoritys_renewal_work_together(
    secured: ClusterFolder, not_copied: str
) -> None:
    age_authority(secured, 20)
    old = (secured.client() / not_copied).read_text()
    assert quorate("init", str(secured.path), "--renew-certificates").exit_code == 0

    (secured.client() / not_copied).write_text(old)

    assert days_left(secured.client()) >= 19
    assert quorate("init", str(secured.path), "--renew-certificates").exit_code == 0
    assert days_left(secured.client()) >= MEMBER_DAYS - 1


def test_an_expired_authority_certifies_no_new_client(secured: ClusterFolder, tmp_path: Path) -> None:
    age_authority(secured, -50)

    result = quorate("client", "add", str(secured.path), "web", "--out", str(tmp_path / "web"))

    assert result.exit_code == 2
    assert "--renew-certificates" in result.stderr
    assert not (tmp_path / "web").exists()


def test_renewal_by_root_leaves_each_certificate_to_its_owner(secured: ClusterFolder) -> None:
    need_root()
    os.chown(secured.client() / CERTIFICATE_FILE, 65534, 65534)

    assert quorate("init", str(secured.path), "--renew-certificates").exit_code == 0

    assert (secured.client() / CERTIFICATE_FILE).stat()[4:6] == (65534, 65534)


def test_a_folder_that_the_user_may_not_enter_is_named(secured: ClusterFolder, monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(path: Path) -> bool:
        raise PermissionError(errno.EACCES, os.strerror(errno.EACCES), str(path))

    with monkeypatch.context() as patch:
        patch.setattr(Path, "exists", refuse)  # root may enter any folder
        result = quorate("files", "ls", str(secured.client()))

    assert result.exit_code == 2
    assert f"{secured.client()}/cluster.toml: Permission denied; run the command as its owner" in result.stderr


def test_renewal_includes_added_clients(secured: ClusterFolder, tmp_path: Path) -> None:
    """One whose folder is where it was made, one that was moved away, and one that the authority does not remember."""
    authority = open_authority(secured.authority(), read_seed(secured.authority() / "private.key", None))
    for name in ("here", "moved", "unknown"):
        entry = ClientEntry(name, "0" * 64)
        create_client(tmp_path / name, secured.configuration, entry)
        write_certificate(tmp_path / name, authority, name, None, load_client(tmp_path / name)[0])
    for name in ("here", "moved"):
        added_clients.note(secured.authority(), name, tmp_path / name)
    (tmp_path / "moved").rename(tmp_path / "away")
    before = {name: (tmp_path / name / CERTIFICATE_FILE).read_text() for name in ("here", "away", "unknown")}

    result = quorate("init", str(secured.path), "--renew-certificates", "--client", str(tmp_path / "unknown"))

    assert result.exit_code == 0, result.stderr
    issued = secured.authority() / "clients" / "moved.pem"
    assert f"{issued}  client moved" in result.stdout
    issued.replace(tmp_path / "away" / CERTIFICATE_FILE)
    for name, old in before.items():
        assert (tmp_path / name / CERTIFICATE_FILE).read_text() != old
        assert credentials_of(tmp_path / name, *load_client(tmp_path / name)) is not None


def test_renewal_makes_nothing_that_a_member_would_not_believe(secured: ClusterFolder) -> None:
    certificates = member_files(secured, CERTIFICATE_FILE)
    (secured.client() / AUTHORITY_FILE).write_text(Authority(b"\x08" * 32).pem)

    result = quorate("init", str(secured.path), "--renew-certificates")

    assert result.exit_code == 2
    assert f"{secured.client() / AUTHORITY_FILE} does not hold the certificate of the authority" in result.stderr
    assert member_files(secured, CERTIFICATE_FILE) == certificates


def test_only_root_may_share_a_secret_with_a_group(secured: ClusterFolder) -> None:
    need_root()
    (path := password_path(secured.path)).write_text("secret")
    path.chmod(0o440)
    assert (read_passphrase(path), read_password(secured.path)) == ("secret", b"secret")

    os.chown(path, 65534, 65534)
    with pytest.raises(ConfigurationError, match="chmod 600"):
        read_password(secured.path)


def test_tls_is_turned_on_as_the_manual_says(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    page = (Path(__file__).parents[2] / "docs/operations/security.md").read_text()
    edit, renewal = re.findall(r"^\$ (.*)", page.partition("### Turning TLS on later")[2], re.MULTILINE)[:2]
    monkeypatch.chdir(tmp_path)
    quorate("init", "shop")
    subprocess.run(edit, shell=True, check=True)

    result = quorate(*renewal.split()[1:])

    assert result.exit_code == 0, result.stderr
    assert len(list(tmp_path.glob(f"shop/*/{CERTIFICATE_FILE}"))) == 6
    assert credentials_of(Path("shop/application"), *load_client("shop/application")) is not None


def test_an_authority_that_is_kept_offline_is_not_replaced(secured: ClusterFolder, tmp_path: Path) -> None:
    secured.authority().rename(tmp_path / "offline")

    assert quorate("init", str(secured.path), "--renew-certificates").exit_code == 2
    assert not secured.authority().exists()
