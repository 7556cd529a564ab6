"""`quorate upgrade` and `quorate check` promise agreed clocks only in a state format that has them."""

import re
from pathlib import Path

import pytest

from support.clusters import create_for_up, run_quorate


@pytest.mark.processes
def test_an_upgrade_that_reads_a_clock_waits_for_the_state_format(start_cluster, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    source = (
        "import time, quorate\n@quorate.replicated\nclass Stamp:\n    def read(self) -> float:\n        return 0.0\n"
    )
    Path("stamps.py").write_text(source)
    create_for_up(tmp_path / "data", ("--service", "stamps", "--replicas", "1"), call_cpu_ms=0)
    for file in Path("data").rglob("cluster.toml"):
        file.write_text(re.sub(r"\nstate_format = \d+", "\nstate_format = 4", file.read_text()))
    start_cluster(directory=tmp_path / "data", with_redis=False).wait_until_up()
    assert run_quorate("objects", "call", "data", "Stamp", "a", "read", "--timeout", "60").returncode == 0
    Path("stamps.py").write_text(source.replace("0.0", "time.time()"))

    checked = run_quorate("check", "stamps", "--quick", "--dir", "data")
    assert (checked.returncode, "the cluster has state format 4" in checked.stdout) == (1, True), checked.stderr
    refused = run_quorate("upgrade", "data", "stamps", "--timeout", "60")
    assert (refused.returncode, "Stamp.read reads the clock" in refused.stderr) == (1, True), refused.stderr
    assert run_quorate("upgrade", "data", "--timeout", "60").returncode == 0
    assert run_quorate("check", "stamps", "--quick", "--dir", "data").returncode == 0
    assert "give agreed values" in run_quorate("upgrade", "data", "stamps", "--timeout", "60").stdout
