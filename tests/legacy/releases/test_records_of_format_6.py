"""What release 0.6.0 refused stays refused, and nobody loses a check silently with the next state format.

Commit 6f7d1de wrote `format-6-records.tar.xz`, with pydantic 2.14.4. The cluster `hotel` serves `hotel.py`. It got
calls that the two formats judge or word differently, before and after the increment in `backups`. Then its replicas
were killed, and `hotel.backup` was made from their folders. `summary.txt` is its last answer. `calls.json` has the same
calls at a single service, each with its answer and the checksum of all writes.
"""

import json
import subprocess
import sys
from pathlib import Path

import pydantic
import pytest

from legacy.releases.archives import unpack_archive
from quorate import connect_sync
from quorate.errors import ConfigurationError
from quorate.lab.sim.disk import leaves_of
from quorate.local.addresses import free_ports
from quorate.net import handshake
from quorate.objects.code.versions import stage
from quorate.services.loading import checks_lost_in_format_7, load_service
from support.members import done
from support.objects.replica import Replica
from support.old_formats import move_to_free_ports

LINES = [
    "a stored Room will no longer run its validators",
    '@pydantic.with_config(revalidate_instances="always")',
    "a stored Stay will",
    "a stored Tags will",
    'model_config = pydantic.ConfigDict(revalidate_instances="always")',
]
MODULE = "legacy.releases.test_records_of_format_6"


@pytest.fixture(autouse=True)
def _unpacked(tmp_path, monkeypatch):
    unpack_archive(Path(__file__).with_name("format-6-records.tar.xz"), tmp_path)
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    yield
    sys.modules.pop("hotel", None)


def new_replica(state_format):
    (replica := Replica()).service, replica.state_format = load_service("hotel"), state_format
    return replica


def replay(replica):
    """Return the answer of each recorded call, and what it has added to the checksum of writes."""
    checksums, found = replica.service.stored_checksums, []
    checksums[0] = 0
    for operation, *_ in json.loads(Path("calls.json").read_text()):
        found.append([operation, replica.ask(bytes.fromhex(operation), False).hex(), checksums[0]])
    return found


@pytest.mark.full
def test_calls_have_the_answers_of_the_release():
    """In a process of its own, as one that has served format 7 has replaced pydantic's clock types for good."""
    script = f"from {MODULE} import *; assert replay(new_replica(6)) == json.loads(Path('calls.json').read_text())"
    folder = str(Path(__file__).parents[2])
    subprocess.run([sys.executable, "-c", f"import sys; sys.path.insert(0, {folder!r}); {script}"], check=True)


def test_a_replica_that_lived_through_the_switch_equals_one_that_started_later():
    replay(old := new_replica(6))
    patched, number = sys.modules["hotel"].Stay, old.number
    leaves, time = leaves_of(old.service, number, old.service.checkpoint(number)), old.time
    old.state_format = 7
    answers = replay(old)
    assert sys.modules["hotel"].Stay is not patched
    new = new_replica(7)
    new.service.install(number, leaves)
    new.number, new.time = number, time
    assert replay(new) == answers != json.loads(Path("calls.json").read_text())


def test_a_version_that_the_switch_cannot_import_again_is_refused_before_it(monkeypatch):
    monkeypatch.setattr(sys, "metrics", set(), raising=False)
    source = "import sys\nassert 'calls' not in sys.metrics, 'a duplicate'\nsys.metrics.add('calls')\n"
    (path := Path("metered.py").absolute()).write_text(source + Path("hotel.py").read_text())
    with pytest.raises(ConfigurationError, match=r"nothing was changed.*a duplicate.*`quorate upgrade DIR metered`"):
        checks_lost_in_format_7("metered", stage(path), {}, has_checks=False)


def test_a_version_that_cannot_be_loaded_needs_a_yes_although_it_has_no_checks():
    (path := Path("plotted.py").absolute()).write_text("import a_library_of_the_replicas\n")
    (line,) = checks_lost_in_format_7("plotted", stage(path), {}, has_checks=False)
    assert "a_library_of_the_replicas" in line


@pytest.mark.processes
@pytest.mark.parametrize("has_checksums", [pytest.param(True, marks=pytest.mark.long), False])
def test_the_folders_open_and_the_upgrade_names_each_lost_check(start_cluster, tmp_path, has_checksums):
    move_to_free_ports(tmp_path / "hotel")
    for file in () if has_checksums else tmp_path.glob("hotel/*/storage/*/results"):
        file.unlink()
    start_cluster(directory=tmp_path / "hotel", with_redis=False).wait_until_up()
    with connect_sync("hotel/client", wait_seconds=60) as cluster:
        hotel = cluster.open(__import__("hotel").Hotel, "a", timeout=60)
        assert hotel.summary() == Path("summary.txt").read_text()
        refusal = done("upgrade", "hotel", "--timeout", "60", code=1)
        assert all(line in refusal for line in (*LINES, "--yes"))
        assert "Request" not in refusal
        with pytest.raises(pydantic.ValidationError, match="it ends before it begins"):
            hotel.change("a", "last", 0)
        done("upgrade", "hotel", "--timeout", "60", "--yes")
        hotel.change("a", "last", 0)
        with pytest.raises(pydantic.ValidationError, match="greater than 0"):
            hotel.change("a", "guests", 0)


@pytest.mark.long
@pytest.mark.processes
def test_the_upgrade_names_all_that_its_yes_would_accept(start_cluster, tmp_path, monkeypatch):
    move_to_free_ports(tmp_path / "hotel")
    start_cluster(directory=tmp_path / "hotel", with_redis=False).wait_until_up()
    monkeypatch.setattr(handshake, "_MAY_ENCRYPT", bytes(8))  # this process offers no encryption, like release 0.6
    with connect_sync("hotel/client", wait_seconds=60) as cluster:
        cluster.open(__import__("hotel").Hotel, "a", timeout=60).summary()
        refusal = done("upgrade", "hotel", "--timeout", "60", code=1)
    assert all(line in refusal for line in (*LINES, "would be shut out", "--yes"))


@pytest.mark.processes
@pytest.mark.parametrize("file", ["hotel.backup", "backups"])
def test_a_restore_names_each_lost_check(file):
    Path("hotel.py").unlink()
    restore = "restore", file, "new", "--keys", "hotel/client", "--replicas", "1", "--port-base", free_ports(1)[0]
    refusal = done(*restore, code=1)
    assert all(line in refusal for line in (*LINES, "--yes"))
    assert not Path("new").exists()
    done(*restore, "--yes")
