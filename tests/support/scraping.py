"""Asks an address of metrics, as Prometheus or a probe does."""

from __future__ import annotations

from contextlib import closing
from http.client import HTTPConnection

from prometheus_client.parser import text_string_to_metric_families
from prometheus_client.samples import Sample

from quorate.local.addresses import LOOPBACK


def get(port: int, path: str) -> tuple[int, str]:
    """The status and the body."""
    with closing(HTTPConnection(LOOPBACK, port, timeout=30)) as connection:
        connection.request("GET", path)
        response = connection.getresponse()
        return response.status, response.read().decode()


def scrape(port: int) -> list[Sample]:
    """All samples."""
    status, text = get(port, "/metrics")
    assert status == 200
    return [sample for family in text_string_to_metric_families(text) for sample in family.samples]


def value(port: int, name: str, **labels: str) -> float | None:
    """The one sample with this name and these labels; None: there is none."""
    found = [each.value for each in scrape(port) if each.name == name and labels.items() <= each.labels.items()]
    assert len(found) <= 1
    return found[0] if found else None
