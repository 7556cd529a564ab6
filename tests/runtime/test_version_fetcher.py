"""BACKUP-5: which class versions a replica fetches, and whose answers it takes."""

import sys
from pathlib import Path

import pytest
from msgspec import msgpack

from quorate.config import Settings
from quorate.contract.hooks import unwrapped
from quorate.core import pieces
from quorate.core.effects import Send
from quorate.folders.creation import create_cluster
from quorate.folders.folder import load_replica
from quorate.local.addresses import free_ports
from quorate.messages.history import PART_BYTES
from quorate.messages.protocol import FetchState, StatePieces
from quorate.objects.code.archive import IMPORTS_END, version_of
from quorate.objects.code.sources import join
from quorate.runtime.assembly import Assembly
from quorate.runtime.version_fetcher import VersionFetcher

SOURCE = b"import quorate\n\n@quorate.replicated\nclass Box:\n    size: int = 1\n"
OTHER = SOURCE + b"# another version\n"


@pytest.fixture
def start(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    Path("parcels.py").write_bytes(SOURCE)
    addresses = [("127.0.0.1", port) for port in free_ports(4)]
    cluster = create_cluster(Path("c"), addresses, "parcels", Settings(durability="memory"))
    yield lambda number, **options: Member(cluster.replica(number), **options)
    sys.modules.pop("parcels", None)


class Member:
    """A replica whose state names the version *source*."""

    def __init__(self, folder, source=OTHER, recovers=True):
        assembly = Assembly(load_replica(folder))
        self.core, self.service = assembly.replica.core, unwrapped(assembly.found.service)
        self.core.succession.has_lost_votes = recovers
        self.archive, self.file = self.service.versions.archive, folder / "versions" / f"{version_of(source)}.py"
        self.fetcher = VersionFetcher(self.service, self.archive, assembly.replica, assembly.telemetry)
        self.service.adopt(version_of(source))

    def ask(self):
        self.core.outbox.clear()
        self.fetcher.ask()
        sent = (one for one in self.core.outbox if isinstance(one, Send) and isinstance(one.message, FetchState))
        return {one.receiver: one.message for one in sent}

    def answer(self, peer, *files):
        question = self.ask()[peer]
        self.fetcher.take(StatePieces(question.sequence_number, question.paths, peer), (msgpack.encode(files),))


def test_one_peer_cannot_add_imports_that_no_digest_covers(start):
    member = start(0)
    member.answer(1, join(OTHER, {"helper.py": b"wrong = 1\n"}) + IMPORTS_END, OTHER)
    member.answer(2, OTHER)
    member.answer(2, OTHER)
    assert (member.fetcher.lacking, member.file.exists()) == ({version_of(OTHER)}, False)
    member.answer(3, OTHER)
    assert member.file.read_bytes() == OTHER
    assert b"wrong" not in member.file.with_suffix(".imports").read_bytes()
    assert member.ask() == {}


@pytest.mark.parametrize("files", [(OTHER + b"wrong = 1\n",), (), (7,)])
def test_files_without_the_digest_are_not_kept_whoever_sends_them(start, files):
    member = start(0)
    before = member.archive.read()
    for peer in (1, 2, 3):
        member.answer(peer, *files)
    assert (member.archive.read(), member.fetcher.lacking) == (before, {version_of(OTHER)})


def test_a_voting_member_fetches_nothing_but_a_recovery_that_has_just_ended_does(start):
    assert start(0, recovers=False).ask() == {}
    member = start(1)
    member.core.succession.has_lost_votes = False
    assert set(member.ask()) == set(member.ask()) == {0, 2, 3}


def test_a_large_version_comes_in_parts(start):
    source = SOURCE + b"#" * PART_BYTES
    member, server = start(0, source=source), start(1)
    server.archive.keep(source)
    for _ in range(3):  # with its imports file, it is in the answer twice
        for peer, question in list(member.ask().items())[:2]:
            part = pieces.look_up_sources(server.core, 0, question.paths)
            member.fetcher.take(StatePieces(question.sequence_number, question.paths, peer), part)
    assert member.file.read_bytes() == source
