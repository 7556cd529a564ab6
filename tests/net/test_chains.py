"""A member's certificate lasts as long as the shortest one in its chain."""

import time
from datetime import UTC, datetime, timedelta

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from quorate.auth.keys import KeyPair
from quorate.errors import ConfigurationError
from quorate.net import tls
from quorate.net.tls import Credentials

DAYS = {"member": 300, "intermediate": 400, "root": 500, "stranger": 1, "former root": -1}


def issue(name, days, key, signer_name, signer_key):
    subject, issuer = (x509.Name.from_rfc4514_string(f"CN={each}") for each in (name, signer_name))
    now = datetime.now(UTC)
    builder = x509.CertificateBuilder(
        issuer, subject, key.public_key(), x509.random_serial_number(), now - timedelta(9), now + timedelta(days)
    )
    builder = builder.add_extension(x509.BasicConstraints(ca=name != "member", path_length=None), critical=True)
    return builder.sign(signer_key, None).public_bytes(Encoding.PEM)


def days_left(credentials):
    return round((credentials.expires - time.time()) / 86400)


@pytest.mark.parametrize("label", [b"CERTIFICATE", b"TRUSTED CERTIFICATE"])
@pytest.mark.parametrize("spelling", [str.lower, str.upper])
@pytest.mark.parametrize("shortest", ["member", "intermediate", "root"])
def test_the_earliest_end_in_the_chain_counts(tmp_path, shortest, spelling, label):
    write_files(tmp_path, DAYS | {shortest: 10}, spelling, label)
    assert days_left(Credentials(tmp_path, KeyPair(bytes(32)))) == 10


def test_a_renewal_counts_before_the_next_connection(tmp_path):
    write_files(tmp_path, DAYS | {"member": 5})
    credentials = Credentials(tmp_path, KeyPair(bytes(32)))
    (tmp_path / "new").mkdir()
    write_files(tmp_path / "new", DAYS)
    for file in (tmp_path / "new").iterdir():
        file.rename(tmp_path / file.name)
    assert days_left(credentials) == 300


def test_a_renewal_that_was_not_valid_yet_is_tried_again(tmp_path, monkeypatch):
    def refuse(*_):
        raise ConfigurationError("the certificate is not valid yet")

    monkeypatch.setattr(tls, "RETRY_SECONDS", 0)
    write_files(tmp_path, DAYS | {"member": 5})
    credentials = Credentials(tmp_path, KeyPair(bytes(32)))
    write_files(tmp_path, DAYS)
    with monkeypatch.context() as meanwhile:
        meanwhile.setattr(Credentials, "_try_out", refuse)
        assert days_left(credentials) == 5
    assert days_left(credentials) == 300


def write_files(folder, days, spelling=str, label=b"CERTIFICATE"):
    keys = {name: Ed25519PrivateKey.generate() for name in DAYS}

    def signed(name, signer):
        return issue(name, days[name], keys[name], spelling(signer), keys[signer])

    private = keys["member"].private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    former = issue("root", days["former root"], keys["former root"], "root", keys["former root"])
    authorities = signed("root", "root") + signed("stranger", "stranger") + former
    (folder / "authority.pem").write_bytes(authorities.replace(b"CERTIFICATE", label))
    (folder / "tls.pem").write_bytes(signed("member", "intermediate") + signed("intermediate", "root") + private)
    (folder / "tls.pem").chmod(0o600)
