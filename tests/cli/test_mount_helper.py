"""The options of an fstab line."""

import pytest
from click.testing import CliRunner

from quorate.cli.mount import mount
from quorate.cli.mount_helper import main, translate
from quorate.files.mount_points import need_empty


def parsed(options):
    return mount.make_context("mount", [*translate(options), "client", "folder"]).params


def test_options_reach_the_mount_command():
    found = parsed("ro,noexec,allow_other,volume=a,subdir=-b=c,lease=5,log_level=info,_netdev,x-systemd.after=d")
    assert [found[name] for name in ("read_only", "noexec", "allow_other")] == [True] * 3
    assert [found[name] for name in ("volume", "subdir", "lease", "patience")] == ["a", "-b=c", 5, 60]


def test_the_last_option_wins():
    assert parsed("ro,noexec,wait=1,rw,exec,wait=2") == parsed("wait=2")


@pytest.mark.parametrize("option", ["volum=a", "volume", "subdir=", "allow_other=0", "suid", "sync", "remount"])
def test_an_option_that_would_have_no_effect_is_refused(option):
    result = CliRunner().invoke(main, ["client", "folder", "-o", option])
    assert (result.exit_code, option in result.output) == (1, True)


def test_the_flags_of_mount_are_understood():
    assert CliRunner().invoke(main, ["client", "folder", "-sfnv", "-o", "unknown"]).exit_code == 0


def test_files_that_were_written_during_a_restart_only_cause_a_warning(tmp_path, caplog):
    (tmp_path / "stray").touch()
    need_empty(tmp_path, only_warns=parsed("defaults")["nonempty"])
    assert caplog.messages == ["mount-hides-files"]
