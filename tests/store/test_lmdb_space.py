"""The map grows with the file, and free pages count as room."""

import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

from quorate.store import lmdb_engine
from quorate.store.lmdb_engine import LmdbEngine

BLOCK = b"x" * 65536
LIMITED = """
import errno, pathlib, resource, sys
from quorate.store import lmdb_engine
resource.setrlimit(resource.RLIMIT_AS, (1 << 30, 1 << 30))
lmdb_engine._MAP_STEP_MIN = 1 << 20
engine = lmdb_engine.LmdbEngine(pathlib.Path(sys.argv[1]))
engine.write({b"a": b"kept"})
lmdb_engine._MAP_STEP_MIN = 1 << 31
try:
    engine.write({b"b": bytes(2 << 20)})
except OSError as error:
    print(errno.errorcode[error.errno], engine.get(b"a"))
"""


def test_no_descriptor_survives_exec(tmp_path):
    with closing(LmdbEngine(tmp_path)):
        listed = subprocess.run(["ls", "-l", "/proc/self/fd"], close_fds=False, capture_output=True, check=True)
    assert b"store.mdb" not in listed.stdout


def test_the_map_grows_while_another_thread_reads(tmp_path, monkeypatch):
    monkeypatch.setattr(lmdb_engine, "_MAP_STEP_MIN", 1 << 17)
    with closing(LmdbEngine(tmp_path)) as engine, ThreadPoolExecutor(1) as writer:
        engine.write({b"first": BLOCK})
        writing = writer.submit(engine.write, {b"%d" % number: BLOCK for number in range(30)})
        while not writing.done():
            assert engine.get(b"first") == BLOCK
        writing.result()
        assert len(engine.keys_after(b"", 100)) == 31


def test_a_limited_address_space_refuses_only_the_write_that_exceeds_it(tmp_path):
    assert subprocess.check_output([sys.executable, "-c", LIMITED, tmp_path], text=True) == "ENOMEM b'kept'\n"


def test_scattered_free_pages_stop_counting_once_the_file_grows_despite_them(tmp_path):
    with closing(LmdbEngine(tmp_path)) as engine:
        keys = [b"%04d" % number for number in range(1000)]
        engine.write(dict.fromkeys(keys, b"x" * 4000))
        engine.write(dict.fromkeys(keys[::2], b""))
        assert engine.reusable_bytes > 1_900_000
        for key in keys[:10:2]:
            engine.write({key: BLOCK})
        assert engine.reusable_bytes < 100_000
        engine.write(dict.fromkeys(keys, b""))
        assert engine.reusable_bytes > 4_000_000
    with closing(LmdbEngine(tmp_path)) as engine:
        assert engine.reusable_bytes > 4_000_000
