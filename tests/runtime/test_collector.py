"""What survives a slow collection is not looked at again, and is still freed."""

import subprocess
import sys

PROGRAM = """
import gc, sys, weakref
from quorate.runtime.collector import Freezer

class Entry: ...

gc.callbacks.append(Freezer(float(sys.argv[1])))
entries = [Entry() for _ in range(1000)]
first = weakref.ref(entries[0])
gc.collect()
looked_at = sum(type(one) is Entry for one in gc.get_objects())
entries.clear()
print(looked_at, first())
"""


def test_only_a_slow_collection_freezes_its_survivors():
    told = [subprocess.check_output([sys.executable, "-c", PROGRAM, slow], text=True) for slow in ("0", "inf")]
    assert told == ["0 None\n", "1000 None\n"]
