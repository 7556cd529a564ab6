"""Batches of an import that are in progress together."""

import asyncio
import gc

import pytest

from quorate.redis.migration.endpoint import MovingFailed
from quorate.redis.migration.writing import BatchPool


def test_batches_that_fail_together_give_one_error_and_no_traceback(caplog):
    async def fail():
        raise MovingFailed("no answer")

    async def run():
        pool = BatchPool()
        for _ in range(2):
            await pool.add(1, fail())
        with pytest.raises(MovingFailed):
            await pool.finish()
        await pool.stop()

    asyncio.run(run())
    gc.collect()
    assert "MovingFailed" not in caplog.text
