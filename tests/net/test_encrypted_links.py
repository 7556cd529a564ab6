"""Links with somebody on the path, and with peers of release 0.6."""

import asyncio
import os
from contextlib import asynccontextmanager

import pytest

from quorate.config import Member
from quorate.net import switchboard
from quorate.net.connection import INVALID_RECORD
from quorate.net.framing import frame
from quorate.net.handshake import Refusal
from quorate.net.links import Dialer, LinkLimits, Rate, listen
from support.net.interception import EDITS, Interceptor
from support.net.members import Recorder
from support.net.parties import CLIENT, stop
from support.net.raw_peer import RawPeer

TO_REPLICA, TO_CLIENT = (CLIENT, 0), (0, CLIENT)


@pytest.fixture(autouse=True, params=["default", "python"])
def implementation(request, monkeypatch):
    if request.param == "python":
        monkeypatch.setattr(switchboard.Switchboard, "admit", lambda *_: None)


@asynccontextmanager
async def intercepted_link(members, interceptor):
    at_replica, at_client = Recorder(), Recorder()
    listener = await listen("127.0.0.1", 0, members.identity(0), at_replica)
    key = members.keys[0].public_key
    relayed = await interceptor._stand_in_for(Member("127.0.0.1", listener.port, key.hex()), TO_REPLICA)
    dialer = Dialer(members.client, relayed.host, relayed.port, key, at_client)
    try:
        yield at_replica, at_client, listener
    finally:
        await stop(dialer, listener)
        await interceptor.close()


@pytest.mark.parametrize("path", [TO_REPLICA, TO_CLIENT], ids=["to the replica", "to the client"])
@pytest.mark.parametrize("edit", EDITS)
def test_no_edit_of_records_is_accepted_and_the_link_recovers(members, run, edit, path):
    async def scenario():
        interceptor = Interceptor()
        interceptor.edits[path] = edit
        async with intercepted_link(members, interceptor) as (at_replica, at_client, _):
            sender, receiver = (at_client, at_replica) if path == TO_REPLICA else (at_replica, at_client)
            link = await sender.opened()
            link.send(b"first secret", at_once=True)
            link.send(b"second secret", at_once=True)
            await receiver.until(lambda recorder: recorder.reasons)
            assert receiver.reasons[0].startswith(INVALID_RECORD)
            assert receiver.frames in ([], [b"first secret"] * (edit == "repeated"))

            (await sender.opened(2)).send(b"third secret")
            await receiver.until(lambda recorder: b"third secret" in recorder.frames)
        assert not interceptor.has_seen(b"secret")

    run(scenario())


@pytest.mark.parametrize("paths", [{TO_REPLICA}, {TO_CLIENT}, {TO_REPLICA, TO_CLIENT}], ids=["one", "other", "both"])
@pytest.mark.parametrize("state_format", [1, 6, 7])
def test_nobody_on_the_path_gets_a_clear_link(make_members, run, state_format, paths):
    members = make_members(format=min(state_format, 2), state_format=state_format)

    async def scenario():
        interceptor = Interceptor()
        interceptor.offers_to_remove = set(paths)
        async with intercepted_link(members, interceptor) as (at_replica, at_client, listener):
            (await at_client.opened()).send(b"secret")
            await at_replica.until(lambda recorder: recorder.frames)

            assert not interceptor.offers_to_remove
            assert [link.peer.is_outdated for link in at_replica.links + at_client.links] == [False, False]
            assert sum(listener.counters.values()) >= 2, "a refusal, and then the link"
        assert not interceptor.has_seen(b"secret")

    run(scenario())


@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")  # other tests may have left threads
def test_a_forked_child_cannot_use_a_nonce_of_its_parent(members, run):
    async def scenario():
        async with intercepted_link(members, Interceptor()) as (at_replica, at_client, _):
            link = await at_client.opened()
            if (child := os.fork()) == 0:
                try:
                    link.send(b"from the child", at_once=True)
                finally:
                    os._exit(0)
            os.waitpid(child, 0)

            link.send(b"from the parent")
            await at_replica.until(lambda recorder: recorder.frames)
            assert at_replica.frames == [b"from the parent"]

    run(scenario())


def test_a_peer_of_0_6_gets_a_clear_link_until_format_7(make_members, run):
    members, told = make_members(state_format=6), []

    async def scenario():
        handler, identity = Recorder(), members.identity(0)
        listener = await listen("127.0.0.1", 0, identity, handler, tell=lambda _, reason: told.append(reason))
        before, after = await RawPeer.connect(listener), await RawPeer.connect(listener)
        await before.shake_hands(members, CLIENT, is_outdated=True)
        before.writer.write(frame(b"clear"))
        await handler.until(lambda recorder: recorder.frames == [b"clear"])

        identity.refuses_outdated = True
        after.hello(members, CLIENT, is_outdated=True)

        assert (await after.read_to_end()).endswith(b"R" + bytes([Refusal.VERSION]))
        assert "client alice runs a release before 0.7" in told[0]
        await before.close()
        await after.close()
        await stop(listener)

    run(scenario())


def test_records_of_one_byte_count_against_the_rate_of_frames(members, run):
    async def scenario():
        handler, limits = Recorder(), LinkLimits(client_rate=Rate(1e9, frames_per_second=1, burst_seconds=100))
        listener = await listen("127.0.0.1", 0, members.identity(0), handler, limits)
        peer = await RawPeer.connect(listener)
        await peer.shake_hands(members, CLIENT)
        await handler.opened()

        peer.writer.write(b"".join(peer.cipher.encrypt(bytes([byte])) for byte in frame(bytes(1000))))
        await handler.until(lambda recorder: recorder.frames)
        peer.send(frame(b"has to wait"))
        await asyncio.sleep(0.05)

        assert handler.frames == [bytes(1000)]
        await peer.close()
        await stop(listener)

    run(scenario())
