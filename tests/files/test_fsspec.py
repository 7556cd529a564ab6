"""fsspec's own tests of a file system, on four real replicas."""

import pytest
from fsspec.tests import abstract

from files.fuse.rig import SECONDS, Rig
from quorate.files.fsspec import QuorateFileSystem

pytestmark = pytest.mark.processes


@pytest.fixture(scope="module")
def system(tmp_path_factory):
    rig = Rig(tmp_path_factory.mktemp("fsspec"))
    system = QuorateFileSystem(rig.client, wait_seconds=SECONDS)
    try:
        rig.start_replicas()
        yield system
    finally:
        system.close()
        rig.close()


class TestAbstract(
    abstract.AbstractOpenTests,
    abstract.AbstractPipeTests,
    abstract.AbstractCopyTests,
    abstract.AbstractGetTests,
    abstract.AbstractPutTests,
    abstract.AbstractFixtures,
):
    @pytest.fixture
    def fs(self, system):
        return system

    @pytest.fixture
    def fs_path(self):
        return "/abstract"
