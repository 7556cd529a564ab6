"""Whose certificate `status` and `doctor` blame, and what a gateway tells of its own."""

from __future__ import annotations

import asyncio
import ssl
import time
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from quorate.auth.certificates import CERTIFICATE_FILE, Authority
from quorate.cli.common.gateway_tls import GatewayCertificate
from quorate.client.inspection import NoReport
from quorate.config import Settings
from quorate.folders.creation import create_cluster
from quorate.folders.folder import ClusterFolder
from quorate.messages.report import Report, read_report
from quorate.monitor.diagnosis import DAY
from quorate.monitor.doctor import Evidence, Trial, examine
from quorate.monitor.health import describe_report
from quorate.monitor.rolling import doubt
from quorate.monitor.survey import ask_all
from quorate.net.tls import _refusal_of
from support.answers import answers_of, cut, health_of, parsed

EXPIRED, NOT_YET, FOREIGN = 10, 9, 20
"""OpenSSL's numbers."""


@pytest.fixture
def cluster(tmp_path: Path) -> ClusterFolder:
    addresses = [("127.0.0.1", 7100 + place) for place in range(4)]
    return create_cluster(tmp_path / "cluster", addresses, "counter", Settings(durability="sync", transport="tls"))


def not_verified(code: int) -> ssl.SSLError:
    error = ssl.SSLCertVerificationError()
    error.verify_code, error.verify_message = code, "certificate signature failure"
    return error


def answers_with(failing: dict[int, ssl.SSLError]) -> list[Any]:
    async def inspect(replica_id: int, timeout: float) -> Report:
        if replica_id in failing:
            raise NoReport("no answer", _refusal_of(failing[replica_id]).reason.code)
        return read_report(answers_of(4)[replica_id])

    client = SimpleNamespace(inspections=SimpleNamespace(ask=inspect), configuration=SimpleNamespace(replica_count=4))
    client.next_configuration = asyncio.Event().wait
    return asyncio.run(ask_all(client, 1))


def denied(cluster: ClusterFolder, answers: list[Any]) -> dict[str, str]:
    checks = examine(Evidence(cluster.configuration, parsed(answers), Trial(True, []), Trial(False, []), {}, []))
    return {check.name: " ".join(each.text for each in check.findings) for check in checks if check.answer == "no"}


@pytest.mark.parametrize("failing", [(1,), (1, 2), (0, 1, 2, 3)])
@pytest.mark.parametrize(
    ("code", "cause", "remedy"),
    [
        (EXPIRED, "has expired", "--renew-certificates"),
        (NOT_YET, "is not valid yet", "clock"),
        (FOREIGN, "is signed by an authority", "authority.pem"),
        (7, "cannot be verified", "--renew-certificates"),
    ],
)
def test_a_replicas_certificate_is_not_blamed_on_the_client(
    cluster: ClusterFolder, failing: tuple[int, ...], code: int, cause: str, remedy: str
) -> None:
    answers = answers_with(dict.fromkeys(failing, not_verified(code)))
    report: Any = health_of(cluster.configuration, answers)

    assert not report.is_refused
    assert ("certificates of replicas" in describe_report(report)) == (len(failing) > 1)
    assert not any("check the network between this client" in note for note in report.notes)
    found = denied(cluster, answers)
    assert "it has stopped" not in found.get("margin", "")
    for text in (" ".join(report.problems), found["certificates"]):
        assert all(f"the certificate of replica {replica} {cause}" in text for replica in failing)
        assert remedy in text


def test_the_clients_certificate_is_named_if_the_replicas_refuse_it(cluster: ClusterFolder) -> None:
    alert = ssl.SSLError()
    alert.reason = "TLSV1_ALERT_UNKNOWN_CA"
    answers = answers_with(dict.fromkeys(range(4), alert))
    assert health_of(cluster.configuration, answers).is_refused
    assert "this client's certificate is refused by replicas 0, 1, 2 and 3" in denied(cluster, answers)["certificates"]


def test_a_link_that_is_down_for_a_certificate_is_not_blamed_on_a_firewall(cluster: ClusterFolder) -> None:
    answers = cut(answers_of(4), (2, 3))
    answers[3]["links"]["2"] = text = str(_refusal_of(not_verified(FOREIGN)))
    answers[3]["codes"] = {text: "certificate_invalid"}
    assert "firewall" not in denied(cluster, answers)["links"]


def test_a_link_of_a_replica_that_has_just_restarted_is_not_blamed_on_a_firewall(cluster: ClusterFolder) -> None:
    answers = cut(answers_of(4), (2, 3))
    assert "check the firewalls" in denied(cluster, answers)["links"]
    answers[2]["uptime_seconds"] = 0.5
    assert "firewall" not in (found := denied(cluster, answers)["links"])
    assert "one of them has just started, so wait" in found


def test_a_refused_file_is_named_and_stops_a_rolling_restart(cluster: ClusterFolder) -> None:
    answers = answers_of(4)
    answers[2]["certificate_refused"] = "replica-2/tls.pem does not exist"
    found = denied(cluster, answers)
    assert list(found) == ["certificates"]
    for text in (found["certificates"], doubt(health_of(cluster.configuration, answers))):
        assert "replica 2 would not start again" in text
        assert "replica-2/tls.pem does not exist" in text


def test_a_liars_reason_is_clipped(cluster: ClusterFolder) -> None:
    answers = answers_of(4)
    answers[2]["certificate_refused"] = "x" * 100_000
    assert all(len(problem) < 1000 for problem in health_of(cluster.configuration, answers).problems)


def test_the_end_of_a_gateways_listening_certificate_follows_its_file(tmp_path: Path) -> None:
    path, authority = tmp_path / CERTIFICATE_FILE, Authority(bytes(32))

    def write(text: str) -> None:
        (new := tmp_path / "new").write_text(text)
        new.chmod(0o600)
        new.rename(path)

    def days() -> int:
        certificate.look_again()
        return round((certificate.expires - time.time()) / DAY)

    write(authority.issue("gateway", None, None, days=10))
    certificate = GatewayCertificate(path, path, None)
    assert (days(), certificate.refused) == (10, None)
    write("damaged")
    assert days() == 10
    assert "do not hold a certificate" in certificate.refused
    write(authority.issue("gateway", None, None, days=100))
    assert (days(), certificate.refused) == (100, None)
    write(authority.issue("gateway", None, None, days=200))
    path.chmod(0o644)
    assert days() == 100
    time.sleep(0.02)  # the times of files are coarse
    path.chmod(0o600)
    assert (days(), certificate.refused) == (200, None)
