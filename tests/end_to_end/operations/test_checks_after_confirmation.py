"""A command checks again after its question: the answer may come hours later."""

import os
import pty
import subprocess
import sys

import pytest

from quorate.local.addresses import free_ports
from support.members import TALLY, done
from support.samples import long_except

pytestmark = [pytest.mark.processes, pytest.mark.cluster_settings(checkpoint_interval=16)]


def confirmed(arguments, meanwhile, exit_codes):
    """What a command says when it gets its yes after *meanwhile*."""
    keyboard, terminal = pty.openpty()
    command, said = [sys.executable, "-m", "quorate", *map(str, arguments), "--wait", "20"], ""
    with (
        subprocess.Popen(command, stdin=terminal, stderr=subprocess.PIPE, text=True) as process,
        open(keyboard, "wb", buffering=0) as keys,
    ):
        os.close(terminal)
        while "[y/N]" not in said:
            said += process.stderr.read(1) or pytest.fail(said)
        meanwhile()
        keys.write(b"y\n")
        said = process.communicate(timeout=120)[1]
    assert process.returncode in exit_codes, said
    return said


CASES = {
    "a change": "would stop",
    "a change that is overtaken": "another change",
    "an approval of a change": "would stop",
    "an approval of a version": "replica 3 may lack this version",
    "an approval that is withdrawn": "withdrawn",
}


@pytest.mark.parametrize("case", long_except(list(CASES), ["an approval of a version"]))
def test_what_happens_during_the_question_counts(start_cluster, tmp_path, monkeypatch, case):
    def meanwhile():
        if "overtaken" in case:
            done("member", "remove", second, 0)
        elif "withdrawn" in case:
            done("proposal", "withdraw", directory, 1)
        else:
            cluster.kill_replica(3)

    (tmp_path / "tally.py").write_text(TALLY)
    monkeypatch.chdir(tmp_path)
    cluster, second = start_cluster("--service", "tally", with_redis=False).wait_until_up(), tmp_path / "second"
    done("client", "add", directory := cluster.directory, "second", "--out", second, "--admin")
    command = "member", "move", directory, 1, f"127.0.0.1:{free_ports(1)[0]}"
    if "approval" in case:
        (tmp_path / "tally.py").write_text(TALLY + "LATER = 1\n")
        done("proposal", "require", directory, 2)
        done(*(("upgrade", directory, "tally") if "version" in case else command), code=5)
        command = "proposal", "approve", second, 1
    exit_codes = (0,) if "version" in case else (1, 2)  # an approved upgrade needs only a quorum
    assert CASES[case] in confirmed(command, meanwhile, exit_codes)
