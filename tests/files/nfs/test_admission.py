"""Without the export's name or a handle, nobody reaches the cluster."""

import pytest

from quorate.files.nfs.directions import Directions
from quorate.files.nfs.status import Status
from quorate.files.nfs.xdr import opaque, words
from support.files import wire
from support.files.wire import MNT, MOUNT, Direct, Mount, export_of, sattr


@pytest.fixture
def cluster():
    return Direct()


def test_a_name_works_once_and_the_next_is_announced(cluster):
    announced = []
    export = export_of(cluster, announce=announced.append)
    spent = export.name.current
    mount = Mount(export)
    calls = cluster.calls

    for name in (spent, "", "/", "export", export.name.current[:-1], export_of(cluster).name.current):
        assert mount.send(MNT, opaque(name.encode()), program=MOUNT).data == words(Status.ACCES)
    assert cluster.calls == calls
    assert announced == [export.name.current]


def test_a_directory_can_be_mounted_and_a_failure_spends_no_name(cluster):
    mount = Mount(export_of(cluster))
    directory = mount.make(wire.MKDIR, b"d", sattr(0o755))
    mount.create(b"f")
    name = mount.export.name.current.encode()

    assert mount.status(MNT, opaque(b"/%s/absent" % name), program=MOUNT) == Status.NOENT
    assert mount.status(MNT, opaque(b"/%s/f" % name), program=MOUNT) == Status.NOTDIR
    mounted = mount.ok(MNT, opaque(b"/%s//d/" % name), program=MOUNT)
    assert mount.stat(opaque(mounted.opaque())) == mount.stat(directory)
    assert mounted.words(2) == (1, 1), "AUTH_SYS alone"


def test_no_list_tells_a_name(cluster):
    mount = Mount(export_of(cluster))

    assert [mount.send(procedure, program=MOUNT).data for procedure in (wire.DUMP, wire.EXPORT)] == [words(0)] * 2


def test_no_byte_of_a_handle_can_be_changed(cluster):
    mount = Mount(export_of(cluster))
    handle, calls = mount.root[4:], cluster.calls

    for place in range(len(handle)):
        forged = opaque(handle[:place] + bytes([handle[place] ^ 1]) + handle[place + 1 :])
        assert mount.status(wire.GETATTR, forged) == Status.STALE
        assert mount.status(wire.LINK, mount.root, forged, opaque(b"a")) == Status.STALE
        assert mount.status(wire.GETATTR, opaque(handle[:place])) == Status.BADHANDLE
    assert cluster.calls == calls


def test_the_directions_suit_the_address_and_the_system():
    everywhere, six = Directions("0.0.0.0", 7, "name"), Directions("::1", 7, "name")

    assert everywhere.url() == "nfs://127.0.0.1/name?nfsport=7&mountport=7"
    assert everywhere.mount_command("linux") == (
        "mount -t nfs -o vers=3,port=7,mountport=7,proto=tcp,mountproto=tcp,nolock,noacl,hard,actimeo=1,nosuid,nodev "
        "127.0.0.1:/name"
    )
    assert "locallocks" in everywhere.mount_command("darwin")
    assert "proto=tcp6" in six.mount_command("linux")
    assert six.mount_command("linux").endswith(" '[::1]:/name'")
