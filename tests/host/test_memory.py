"""The limit of a process's memory."""

import pytest

from quorate.host.memory import cgroup_limits


@pytest.mark.parametrize(
    ("groups", "files", "limits"),
    [
        ("0::/a/b\n", {"a/b/memory.max": "max\n", "a/memory.max": "700\n", "c/memory.max": "1\n"}, [700]),
        ("0::/\n", {"memory.max": "500\n"}, [500]),
        ("4:memory:/docker/a\n1:cpu:/\n0::/\n", {"memory/memory.limit_in_bytes": "300\n"}, [300]),
        (None, {}, []),
    ],
    ids=["a slice of systemd", "a container", "a container with version 1", "another system"],
)
def test_the_limits_of_the_cgroup_and_its_ancestors_are_found(tmp_path, groups, files, limits):
    files = {f"sys/fs/cgroup/{name}": text for name, text in files.items()}
    for name, text in (files | {"proc/self/cgroup": groups} if groups else {}).items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    assert list(cgroup_limits(tmp_path)) == limits
