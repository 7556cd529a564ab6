"""A restore knows that the file service has a store, although it is built in."""

import pytest

from quorate.backup.stored import filling
from quorate.config import Settings
from quorate.folders.creation import create_cluster
from quorate.store.layout import is_leaf
from support.files.machine import Machine


@pytest.fixture
def configuration(tmp_path):
    return create_cluster(tmp_path / "cluster", [("127.0.0.1", 7200)], "quorate.files", Settings()).configuration


def test_the_leaves_of_a_backup_go_into_a_store(configuration, tmp_path):
    machine = Machine()
    machine.create()
    root = machine.checkpoint()

    with filling(configuration, tmp_path) as restored:
        assert restored is not None
        for path, _, data in machine.service.stored_tree.nodes.walk(root):
            if is_leaf(path):
                restored.take(path, data)
        restored.end(root)
        assert restored.tree.root == root
