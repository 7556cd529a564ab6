"""Random scripts give equal replies and states at replicas that differ in all that they may differ in.

`make random-scripts` runs 100,000, and gives one replica the oldest allowed libraries.
"""

from __future__ import annotations

import os
import subprocess
import sys
from contextlib import ExitStack

import pytest

from support.redis import random_scripts

COUNT = int(os.environ.get("QUORATE_RANDOM_SCRIPTS", "400"))
OTHER_LIBRARIES = os.environ.get("QUORATE_OTHER_LIBRARIES", "")
REPLICAS = [
    ({"PYTHONHASHSEED": "1"}, 0),
    (
        {"PYTHONHASHSEED": "2", "QUORATE_NATIVE": "0", "GLIBC_TUNABLES": "glibc.cpu.hwcaps=-FMA,-AVX2"}
        | ({"PYTHONPATH": OTHER_LIBRARIES} if OTHER_LIBRARIES else {}),
        12,
    ),
]
"""The environment of each, and the megabytes that it has to spare at times."""


@pytest.mark.timeout(120 + COUNT // 10)
def test_random_scripts_give_equal_states_everywhere():
    program = [sys.executable, random_scripts.__file__, "0", str(COUNT)]
    with ExitStack() as stack:
        plain, troubled = replicas = [
            stack.enter_context(
                subprocess.Popen(
                    [*program, str(spare)],
                    env=os.environ | variables,
                    stdout=subprocess.PIPE,
                    stderr=subprocess.PIPE,
                    text=True,
                )
            )
            for variables, spare in REPLICAS
        ]
        for replica in replicas:
            stack.callback(replica.kill)
        compared = 0
        for one, other in zip(plain.stdout, troubled.stdout, strict=False):
            assert one == other, "the first seed of the batch, the digest of its replies, and that of the state"
            compared += 100
            if compared % 5000 == 0:
                print(f"{compared} of {COUNT} scripts")
        assert compared == COUNT, [replica.communicate()[1] for replica in replicas]
        assert "again" in troubled.stderr.read()
