"""A replica listens where its peers can reach it, and a local cluster stays on loopback."""

import asyncio
import socket

import pytest

from quorate.net import addresses

HOSTS = {"own": "127.0.1.1", "alias": "127.0.0.1", "localhost": "127.0.0.1", "far": "192.0.2.1"}


@pytest.mark.parametrize(
    ("own", "peer", "bound"),
    [
        ("own", "far", ""),
        ("own", "192.0.2.1", ""),
        ("own", "unknown", ""),
        ("own", "alias", "own"),
        ("own", "::1", "own"),
        ("far", "own", "far"),
        ("unknown", "far", "unknown"),
        ("localhost", "far", "localhost"),
        ("127.0.0.1", "far", "127.0.0.1"),
    ],
)
def test_the_host_to_bind(monkeypatch, own, peer, bound):
    def resolve(host, flags=0, real=addresses._resolve):
        return real(host if flags else HOSTS.get(host, host), socket.AI_NUMERICHOST)

    monkeypatch.setattr(addresses, "_resolve", resolve)
    monkeypatch.setattr(addresses, "host_name", addresses.HostName)
    monkeypatch.setattr(addresses, "_LOOKUP_SECONDS", 600)
    assert asyncio.run(addresses.host_to_bind(own, [own, peer])) == bound
