"""Commands and workloads for tests of reconfiguration."""

import importlib
import json
import re
from contextlib import contextmanager
from pathlib import Path

import quorate
from quorate.auth.fingerprint import fingerprint
from quorate.folders.folder import load_configuration_file
from quorate.local.addresses import free_ports
from support.clusters import run_quorate

_ASKING = "member (?:add|move|remove|replace)|proposal approve"
TALLY = """
import quorate

@quorate.replicated
class Tally:
    count: int = 0

    def increment(self) -> int:
        self.count += 1
        return self.count
"""


def with_yes(line):
    """A line of the manual, for a reader who answers its question with yes."""
    return re.sub(rf"quorate ({_ASKING})\b", r"\g<0> --yes", line)


def done(*arguments, code=0):
    """Run a command, and confirm a change of members or an approval. `run_quorate` confirms nothing."""
    words = list(map(str, arguments))
    completed = run_quorate(*words, *["--yes"] * bool(re.match(_ASKING, " ".join(words))), seconds=180)
    assert completed.returncode == code, completed.stdout + completed.stderr
    return completed.stdout + completed.stderr if code else completed.stdout


def join(folder, file):
    return done("join", folder, file, "--fingerprint", fingerprint(load_configuration_file(Path(file))))


def names(directory):
    return [row["name"] for row in json.loads(done("member", "list", directory, "--json"))["replicas"]]


@contextmanager
def by_class(directory):
    with quorate.connect_sync(directory / "client") as cluster:
        yield cluster.open(importlib.import_module("tally").Tally, "one").increment


def outsider(directory, folder):
    """The public file of a newcomer whose folder is not in the cluster's."""
    address = f"127.0.0.1:{free_ports(1)[0]}"
    done("member", "prepare", folder, "--address", address, "--cluster", directory / "client")
    return folder / "member.toml"
