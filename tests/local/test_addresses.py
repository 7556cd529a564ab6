"""Ports that are free, and the reason where they are not."""

from __future__ import annotations

import errno
import socket
import subprocess
import sys
from contextlib import ExitStack

import pytest

from quorate.errors import ConfigurationError
from quorate.local import addresses
from quorate.local.addresses import LOOPBACK, free_ports, hold, why_not_free


def test_free_ports_are_distinct_and_free() -> None:
    ports = free_ports(8)

    assert len(set(ports)) == 8
    assert [why_not_free(LOOPBACK, port) for port in ports] == [None] * 8


def test_ports_that_were_given_are_given_to_nobody_else(monkeypatch: pytest.MonkeyPatch) -> None:
    """Nor to another process: the ports of two clusters, or of a cluster and its gateway, would be the same."""
    first = free_ports(1)[0]
    monkeypatch.setattr(addresses, "_LOW", first)
    monkeypatch.setattr(addresses, "_HIGH", first + 1)

    with pytest.raises(ConfigurationError, match="no 1 ports between"):
        free_ports(1)
    ask = f"from quorate.local.addresses import hold; print(hold({first}))"
    told = subprocess.run([sys.executable, "-c", ask], capture_output=True, text=True, check=True)
    assert told.stdout == "False\n"


def test_who_listens_on_a_port_that_was_given_can_and_only_one() -> None:
    port = free_ports(1)[0]

    for _ in range(2):
        with socket.create_server((LOOPBACK, port)) as server, socket.create_connection((LOOPBACK, port)):
            server.accept()[0].close()  # the end that closes first keeps the port for a minute
            with pytest.raises(OSError) as refused, socket.create_server((LOOPBACK, port)):
                pass
            assert refused.value.errno == errno.EADDRINUSE


def test_what_somebody_listens_on_cannot_be_held() -> None:
    with socket.create_server((LOOPBACK, 0)) as taken:
        assert not hold(taken.getsockname()[1])


def test_a_taken_port_is_told() -> None:
    with socket.create_server((LOOPBACK, 0)) as taken:
        assert why_not_free(LOOPBACK, taken.getsockname()[1]).text == "it is taken by another program"


@pytest.mark.parametrize("host", ["localhost", "127.1", "0.0.0.0"])
def test_a_probe_that_is_kept_takes_the_port_however_its_host_is_written(host):
    (port,) = free_ports(1)
    with ExitStack() as probes:
        assert why_not_free(LOOPBACK, port, probes) is None
        assert why_not_free(host, port).errno == errno.EADDRINUSE
    assert why_not_free(LOOPBACK, port) is None


def test_an_address_of_another_machine_is_told() -> None:
    assert why_not_free("192.0.2.1", 6379).text == "Cannot assign requested address"
