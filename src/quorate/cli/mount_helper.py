"""`mount.quorate`: the helper that mount(8) runs for the type `quorate`, as in /etc/fstab."""

from __future__ import annotations

import sys
from typing import Final

import click

from quorate.cli.main import cli

_FLAGS: Final = {"ro": "--read-only", "allow_other": "--allow-other", "noexec": "--noexec"}
_OPPOSITES: Final = {"rw": "ro", "exec": "noexec"}
_WITH_VALUE: Final = ("volume", "subdir", "lease", "wait", "log_file", "log_level", "passphrase_file")
_IGNORED: Final = frozenset(
    {"", "defaults", "auto", "noauto", "nofail", "_netdev", "user", "users", "nouser", "comment"}  # for mount(8)
    | {"nosuid", "nodev", "async", "noatime", "nodiratime", "relatime"}  # these change nothing
)
_WAIT_SECONDS: Final = 60
"""Default startup timeout. It is below systemd's 90-second mount timeout, so that the log has the reason."""
_MOUNT_FAILURE: Final = 32


def translate(options: str, *, is_sloppy: bool = False) -> list[str]:
    """The arguments of `quorate mount` for the options of an fstab line. A later option overrides an earlier one."""
    words = {"wait": f"--wait={_WAIT_SECONDS}", "nonempty": "--nonempty"}
    for option in options.split(","):
        name, _, value = option.partition("=")
        if option in _FLAGS:
            words[name] = _FLAGS[name]
        elif option in _OPPOSITES:
            words.pop(_OPPOSITES[name], None)
        elif name in _WITH_VALUE and value:
            words[name] = f"--{name.replace('_', '-')}={value}"
        elif name == "remount":
            raise click.ClickException("a volume cannot be remounted: unmount it, and mount it again")
        elif not (name in _IGNORED or name.lower().startswith("x-") or is_sloppy):
            known = ", ".join([*_FLAGS, *(f"{one}=VALUE" for one in _WITH_VALUE)])
            raise click.ClickException(f"{option!r} is not an option of this file system, which has {known}")
    return list(words.values())


@click.command(context_settings={"help_option_names": ["-h", "--help"]})
@click.argument("directory")
@click.argument("folder")
@click.option("-o", "options", multiple=True, help="Mount options, separated by commas.")
@click.option("-s", "is_sloppy", is_flag=True, help="Ignore unknown mount options.")
@click.option("-f", "is_fake", is_flag=True, help="Do not mount.")
@click.option("-v", "is_verbose", is_flag=True, help="Say what was mounted.")
@click.option("-n", is_flag=True, expose_value=False, help="Ignored: /etc/mtab is never written.")
def main(
    directory: str, folder: str, options: tuple[str, ...], is_sloppy: bool, is_fake: bool, is_verbose: bool
) -> None:
    """Run `quorate mount --background` for mount(8), which looks for this program in /sbin.

    \b
    Example:  mount -t quorate -o volume=photos,ro /etc/quorate/client /mnt/photos

    Exit codes: 0 mounted; 1 a mount option is unknown; 2 the command line is wrong; 32 the mount has failed.
    """
    words = translate(",".join(options), is_sloppy=is_sloppy) + ([] if is_verbose else ["--quiet"])
    if is_fake:
        return
    try:
        # `mount -a` skips a line only if the mount table has the same source.
        cli(["mount", "--background", f"--source={directory}", *words, "--", directory, folder], prog_name="quorate")
    except SystemExit as end:
        sys.exit(_MOUNT_FAILURE if end.code else 0)
