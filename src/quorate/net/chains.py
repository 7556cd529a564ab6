"""When a certificate stops being accepted: at its own end, or at that of an authority above it."""

from __future__ import annotations

import re
import ssl
import time
from collections.abc import Iterable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

_CERTIFICATE: Final = re.compile(rb"-----BEGIN CERTIFICATE-----[A-Za-z0-9+/=\s]+-----END CERTIFICATE-----")


def end_of_chain(certificate: Mapping[str, Any], files: Iterable[Path]) -> int:
    """The earliest end, in seconds since 1970, of a valid *certificate* and of its signers among those in *files*.

    Before Python 3.13 `ssl` does not tell which chain it has verified. So every valid signer of the right name
    counts."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    for path in files:
        with suppress(OSError):  # it is being replaced, and is read again then
            context.load_verify_locations(cadata=b"\n".join(_CERTIFICATE.findall(path.read_bytes())).decode() or " ")
    signers = [signer for signer in context.get_ca_certs() if _end_of(signer) > time.time()]
    chain = [certificate]
    for link in chain:
        chain += [signer for signer in signers if signer["subject"] == link["issuer"] and signer not in chain]
    return min(map(_end_of, chain))


def _end_of(certificate: Mapping[str, Any]) -> int:
    return int(ssl.cert_time_to_seconds(certificate["notAfter"]))
