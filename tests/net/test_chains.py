"""A member's certificate lasts as long as the shortest one in its chain."""

import time
from datetime import UTC, datetime, timedelta

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from quorate.auth.keys import KeyPair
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


@pytest.mark.parametrize("shortest", ["member", "intermediate", "root"])
def test_the_earliest_end_in_the_chain_counts(tmp_path, shortest):
    days, keys = DAYS | {shortest: 10}, {name: Ed25519PrivateKey.generate() for name in DAYS}

    def signed(name, signer):
        return issue(name, days[name], keys[name], signer, keys[signer])

    private = keys["member"].private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    former = issue("root", days["former root"], keys["former root"], "root", keys["former root"])
    (tmp_path / "authority.pem").write_bytes(signed("root", "root") + signed("stranger", "stranger") + former)
    (tmp_path / "tls.pem").write_bytes(signed("member", "intermediate") + signed("intermediate", "root") + private)
    (tmp_path / "tls.pem").chmod(0o600)

    assert round((Credentials(tmp_path, KeyPair(bytes(32))).expires - time.time()) / 86400) == 10
