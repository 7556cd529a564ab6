"""A running replica repairs its `results` file."""

import asyncio

from quorate.core.replay import decode_ring
from quorate.runtime.disk import results_file


def test_damaged_checksums_are_written_again_and_new_ones_stay(tmp_path, monkeypatch):
    results, path = results_file.ResultsFile(tmp_path, 4, ()), tmp_path / results_file.RESULTS_FILE
    results.replay.note(1, bytes(32), ())

    def damage():
        with path.open("r+b") as file:
            file.write(b"x" * 64)
        results.replay.note(3, bytes(32), ())

    steps = [lambda: None, damage, lambda: asyncio.current_task().cancel()]

    async def next_second(seconds, sleep=asyncio.sleep):
        steps.pop(0)()
        await sleep(0)

    async def watch():
        await asyncio.wait([asyncio.create_task(results.keep_on_disk())])

    monkeypatch.setattr(asyncio, "sleep", next_second)
    asyncio.run(watch())
    assert decode_ring(path.read_bytes()).keys() == {1, 3}
