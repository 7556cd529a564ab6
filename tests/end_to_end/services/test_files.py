"""The file service on real processes: what was acknowledged survives the death of all replicas."""

import asyncio
import subprocess
import sys
from itertools import count
from random import Random

import pytest

from quorate import connect, connect_sync
from quorate.config import new_settings
from quorate.files.client import AsyncFiles, Files, result_of
from quorate.files.protocol.calls import Call, encode_call, is_refusal
from quorate.files.protocol.operations import FOUND, ROOT, Create, Lookup, Read, ReadBlocks, ReadDirectory, Write
from quorate.folders.creation import create_cluster
from quorate.local.addresses import free_ports
from support.crashes import kill
from support.deadlines import scaled

pytestmark = pytest.mark.processes

SECONDS = scaled(20)


def contents_of(name):
    random = Random(name)
    return random.randbytes(random.choice((10, 5000, 150_000)))


def start(helpers, directory):
    processes = []
    for replica in range(4):
        command = [sys.executable, "-m", "quorate", "replica", str(directory / f"replica-{replica}")]
        with (directory.parent / f"{replica}.log").open("ab") as log:
            processes.append(subprocess.Popen(command, stdout=log, stderr=log))
    helpers.background.extend(processes)
    return processes


async def write_until_killed(directory, processes):
    """Returns the names of the files that were acknowledged. Others are under way when the replicas die."""
    acknowledged, numbers, enough = [], count(), asyncio.Event()

    async def write(files):
        while True:
            name = b"\xff%d" % next(numbers)
            await files.run(Write(FOUND, 0, contents_of(name)), after=[Create(ROOT, name)])
            acknowledged.append(name)
            if len(acknowledged) >= 60:
                enough.set()

    async with connect(directory / "client", wait_seconds=SECONDS) as client, asyncio.TaskGroup() as group:
        writers = [group.create_task(write(AsyncFiles(client, timeout=SECONDS))) for _ in range(3)]
        await enough.wait()
        kill(*processes)
        for writer in writers:
            writer.cancel()
    return acknowledged


async def read_from_single_replicas(directory, name):
    """Returns what each replica has for the file's first block, and the file as a large read gives it."""
    async with connect(directory / "client", wait_seconds=SECONDS) as client, asyncio.timeout(SECONDS):
        files = AsyncFiles(client)
        whole = await files.run(Read(FOUND), after=[Lookup(ROOT, name)])
        question, blocks = encode_call(Call(ReadBlocks(whole.file.inode))), []
        for replica in range(4):
            while (answer := await client.ask_one(replica, question)) is None or is_refusal(answer):
                await asyncio.sleep(0.1)
            blocks += result_of(answer).blocks
        return blocks, whole.data


def test_every_acknowledged_file_is_whole_after_all_replicas_are_killed(helpers, tmp_path):
    addresses = [("127.0.0.1", port) for port in free_ports(4)]
    settings = new_settings(checkpoint_interval=8)
    directory = create_cluster(tmp_path / "cluster", addresses, "quorate.files", settings).path
    acknowledged = asyncio.run(write_until_killed(directory, start(helpers, directory)))

    start(helpers, directory)
    with connect_sync(directory / "client", wait_seconds=SECONDS) as client:
        files = Files(client, timeout=SECONDS)
        names = [entry.name for entry in files.run(ReadDirectory(ROOT)).entries[2:]]
        assert set(acknowledged) <= set(names)
        for name in names:
            assert files.run(Read(FOUND), after=[Lookup(ROOT, name)]).data == contents_of(name)
        with pytest.raises(FileExistsError):
            files.run(Create(ROOT, names[0], is_exclusive=True))
    name = max(names, key=lambda one: len(contents_of(one)))
    data = contents_of(name)
    assert asyncio.run(read_from_single_replicas(directory, name)) == ([data[: 1 << 16]] * 4, data)
