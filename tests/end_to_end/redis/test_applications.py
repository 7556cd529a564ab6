"""Programs that use Redis work while the primary is killed. `make applications` runs more of them, each by itself."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

pytestmark = pytest.mark.processes

SCRIPTS = Path(__file__).parents[3] / "tools" / "applications" / "python"
PATIENCE = 120.0


def test_celery_rq_and_locks_work_while_the_primary_is_killed(start_cluster: Any) -> None:
    cluster = start_cluster().wait_until_up()
    environment = {**os.environ, "STORE": f"redis://127.0.0.1:{cluster.redis_port}/0"}
    programs = [
        subprocess.Popen(
            [sys.executable, str(SCRIPTS / name)],
            env=environment,
            stdout=subprocess.PIPE,
            text=True,
            start_new_session=True,
        )
        for name in ("celery_tasks.py", "rq_jobs.py", "redis_lock.py")
    ]
    try:
        assert programs[0].stdout is not None
        assert programs[0].stdout.readline() == "working\n"
        cluster.kill_replica(0)
        assert [program.communicate(timeout=PATIENCE)[0] for program in programs] == ["", "working\n", "working\n"]
        assert [program.returncode for program in programs] == [0, 0, 0]
    finally:
        for program in programs:
            if program.poll() is None:
                os.killpg(program.pid, signal.SIGKILL)  # its worker too
            program.communicate()
