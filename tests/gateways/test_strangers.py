"""Which connections count as those of the gateway's own user. The kernel is the judge."""

import os
import socket
import struct
from contextlib import contextmanager

import pytest

from quorate.gateways.strangers import is_own_user
from support.needs import need_root

ENDS = {
    "IPv4": ("127.0.0.1", "127.0.0.1"),
    "another loopback address": ("127.0.0.9", "127.0.0.9"),
    "IPv6": ("::1", "::1"),
    "a client with a mapped address": ("127.0.0.1", "::ffff:127.0.0.1"),
    "a server with a mapped address": ("::ffff:127.0.0.1", "127.0.0.1"),
}


def socket_for(host):
    try:
        made = socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET)
        made.bind((host, 0))
    except OSError:
        pytest.skip(f"this machine does not have the address {host}")
    return made


@contextmanager
def connection(listening, calling):
    """Yield the client's socket, and the two addresses as the server sees them."""
    with socket_for(listening) as listener, socket_for(calling) as client:
        listener.listen()
        client.connect((calling, listener.getsockname()[1]))
        accepted, peer = listener.accept()
        with accepted:
            yield client, (peer, accepted.getsockname())


@pytest.fixture(params=ENDS.values(), ids=ENDS)
def connected(request):
    with connection(*request.param) as found:
        yield found


def test_the_own_user_counts_until_it_closes(connected):
    """The kernel may name root as the user of any closed socket."""
    client, ends = connected
    assert is_own_user(*ends)
    client.shutdown(socket.SHUT_WR)
    assert is_own_user(*ends)
    client.close()
    assert not is_own_user(*ends)


def test_another_user_does_not_count_open_or_closed(connected):
    need_root()
    client, ends = connected
    os.fchown(client.fileno(), 61_001, -1)
    assert not is_own_user(*ends)
    client.close()
    assert not is_own_user(*ends)


def test_a_listener_at_the_port_of_a_reset_connection_does_not_count():
    with connection(*ENDS["IPv4"]) as (client, ends):
        client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        client.close()
        assert not is_own_user(*ends)
        with socket.create_server(ends[0]):
            assert not is_own_user(*ends)


@pytest.mark.parametrize("local", [None, ("localhost", None), ("/run/socket", None), ("::1", 80)], ids=str)
@pytest.mark.parametrize("peer", [None, ("127.0.0.1", 123), ("testclient", 50000)], ids=str)
def test_what_is_no_tcp_connection_does_not_count(peer, local):
    assert not is_own_user(peer, local)
