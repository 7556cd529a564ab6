"""No newcomer joins unless it has the links that the next configuration needs. Which end connects depends on the ids,
so a link that works while it catches up may be down afterwards."""

import resource

import pytest

from quorate.folders.folder import load_configuration, load_member
from support.clusters import eventually
from support.members import done, names, outsider
from support.samples import long_except

pytestmark = [pytest.mark.processes, pytest.mark.cluster_settings(checkpoint_interval=16)]

FIREWALL = """
import pathlib, sys, uvloop

async def create_connection(loop, protocol, host=None, port=None, *, real=uvloop.Loop.create_connection, **options):
    rules = pathlib.Path(__file__).parent
    if any((rules / f"{pathlib.Path(word).name}.{port}").exists() for word in sys.argv):
        raise ConnectionRefusedError
    return await real(loop, protocol, host, port, **options)

uvloop.Loop.create_connection = create_connection
"""
THREE = ["oslo", "riga", "bern"]
CASES = {
    "from a member": (["replace", 0], ["oslo"], [("replica-1", "oslo")]),
    "to a member": (["add"], ["oslo"], [("oslo", "replica-1")]),
    "to earlier newcomers": (["add"], THREE, [("riga", "oslo"), ("bern", "oslo"), ("bern", "riga")]),
    "to later newcomers": (["add"], THREE, [("oslo", "riga"), ("oslo", "bern"), ("riga", "bern")]),
}
"""The command, its newcomers, and who cannot connect to whom."""


@pytest.fixture
def firewall(tmp_path, monkeypatch):
    """A folder. While it has the file NAME.PORT, that replica cannot connect to that port."""
    folder = tmp_path / "firewall"
    folder.mkdir()
    (folder / "sitecustomize.py").write_text(FIREWALL)
    monkeypatch.setenv("PYTHONPATH", str(folder), prepend=":")
    return folder


@pytest.mark.parametrize("case", long_except(list(CASES), ["from a member"]))
def test_a_change_waits_for_the_links_that_it_needs(firewall, start_cluster, helpers, tmp_path, case):
    """A newcomer that members cannot reach would stop a cluster that already has one replica down."""
    verb, newcomers, blocked = CASES[case]
    cluster = start_cluster().wait_until_up()
    before, files = names(cluster.directory), [outsider(cluster.directory, tmp_path / name) for name in newcomers]
    members = [*load_configuration(cluster.directory / "client").replicas, *map(load_member, files)]
    ports = {name: member.port for name, member in zip(before + newcomers, members, strict=True)}
    rules = [firewall / f"{source}.{ports[target]}" for source, target in blocked]
    for rule in rules:
        rule.touch()
    cluster.kill_replica(3)
    for file in files:
        helpers.quorate_in_background("replica", str(file.parent))

    command = "member", verb[0], cluster.directory, *verb[1:], *files, "--timeout", 30
    done(*command, "--wait", 12, code=1)
    assert names(cluster.directory) == before
    assert cluster.redis().incr("counter") == 1
    for rule in rules:
        rule.unlink()
    done(*command)
    assert set(newcomers) <= set(names(cluster.directory))
    assert cluster.redis().incr("counter") == 2


@pytest.mark.long
def test_a_link_to_a_member_that_cannot_vote_does_not_count(firewall, start_cluster, helpers, tmp_path):
    cluster = start_cluster().wait_until_up()
    file = outsider(cluster.directory, tmp_path / "oslo")
    (firewall / f"replica-1.{load_member(file).port}").touch()
    (rule := firewall / f"replica-2.{load_member(file).port}").touch()
    helpers.quorate_in_background("replica", str(file.parent))
    command = "member", "replace", cluster.directory, 0, file, "--wait", 10
    done(*command, code=1)
    resource.prlimit(cluster.pids()[3], resource.RLIMIT_FSIZE, (1, 1))
    assert cluster.redis().incr("counter") == 1
    done(*command, code=1)
    rule.unlink()
    done(*command, code=1)
    assert "oslo" not in names(cluster.directory)
    assert cluster.redis().incr("counter") == 2


@pytest.mark.long
def test_the_highest_replica_is_told_that_all_others_were_replaced_meanwhile(start_cluster, helpers, tmp_path):
    cluster = start_cluster(with_redis=False).wait_until_up()
    cluster.kill_replica(3)
    directory = cluster.directory
    for at, name in enumerate(THREE):
        file = outsider(directory, tmp_path / name)
        helpers.quorate_in_background("replica", str(file.parent))
        done("member", "replace", directory, at, file, "--timeout", 30)
    eventually(lambda: not (directory / "replica-2" / "private.key").exists(), "the end of the last that it knows")
    helpers.quorate_in_background("replica", str(directory / "replica-3"))
    eventually(lambda: load_configuration(directory / "replica-3").number == 3, "the present configuration")
