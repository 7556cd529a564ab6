"""All commands name their cluster in the same way."""

from pathlib import Path

import click
import pytest
from click.testing import CliRunner

from quorate.cli.common.directory import ClusterCommand
from quorate.cli.main import cli

WITHOUT_A_CLUSTER = {"check", "stage", "found", "verify", "sim", "campaign", "explore", "twins", "chaos", "play"}
WITHOUT_A_CLUSTER |= {"receipt verify", "evidence verify", "history"}  # they take keys, or a fingerprint
OF_ONE_MEMBER = {"replica", "lab-replica", "recover", "join", "endorse", "member prepare", "client prepare"}
OF_TWO_CLUSTERS = {"files copy"}
WITH_OTHER_MODES = {"attack", "lab"}


def commands_of(group, prefix=""):
    for name in group.list_commands(None):
        command = group.get_command(None, name)
        if isinstance(command, click.Group):
            yield from commands_of(command, f"{name} ")
        else:
            yield prefix + name, command


@pytest.fixture
def commands(monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("QUORATE_DIR", raising=False)
    return {name: one for name, one in commands_of(cli) if not name.startswith("generals")}


def parse(command, *words):
    """The cluster's folder, and the other parameters."""
    found = command.make_context("quorate", list(words)).params
    return str(found.pop("directory", None) or found.pop("directories")[0]), found


def test_every_command_takes_the_argument_the_option_the_variable_and_the_default(commands, monkeypatch):
    Path("named").mkdir()
    Path("named/cluster.toml").touch()
    for name in commands.keys() - WITHOUT_A_CLUSTER - OF_ONE_MEMBER - OF_TWO_CLUSTERS - WITH_OTHER_MODES:
        command = commands[name]
        assert isinstance(command, ClusterCommand), name
        assert "[DIRECTORY]" in command.get_usage(click.Context(command)), name
        arguments = [one for one in command.params if isinstance(one, click.Argument)]
        words = ["1" if one.required else "named" for one in arguments if one.required or "director" in one.name]
        required = [word for word in words if word != "named"]
        options = [f"{one.opts[0]}=1" for one in command.params if one.required and one not in arguments]
        required += options
        directory, others = parse(command, *words, *options)
        assert directory == "named", name
        assert parse(command, *required) == ("quorate-data", others), name
        with monkeypatch.context() as patch:
            patch.setenv("QUORATE_DIR", "variable")
            assert parse(command, *required) == ("variable", others), name
            assert parse(command, *required, "--dir", "option") == ("option", others), name
            assert parse(command, *options, "--", *words) == ("named", others), name


@pytest.mark.parametrize(
    ("name", "words", "directory", "expected"),
    [
        ("member remove", "--dir shop 4 5", "shop", {"replicas": ("4", "5")}),
        ("member replace", "--timeout 3 2", "quorate-data", {"replica": "2", "file": None}),
        ("invoke", "shop -- SET --dir x", "shop", {"operation": ("SET", "--dir", "x")}),
        ("settings", "clock_skew_ms=9", "quorate-data", {"changes": ("clock_skew_ms=9",)}),
        ("settings", "site=oslo", "site=oslo", {"changes": ()}),
        ("backup", "a b file", "a", {"file": Path("file")}),
    ],
)
def test_optional_arguments(commands, name, words, directory, expected):
    found, others = parse(commands[name], *words.split())
    assert (found, {key: others[key] for key in expected}) == (directory, expected)


@pytest.mark.parametrize(
    "line",
    [
        *("status typo", "member add typo", "member remove typo 2", "member replace typo 2", "upgrade typo"),
        *("files rm typo /a", "files rm -- typo /a", "invoke typo -- PING", "settings typo clock_skew_ms=6000"),
        *("backup typo file", "member list --dir typo", "attack equivocate --dir typo", "lab --dir typo"),
        "status typo --dir other",
    ],
)
def test_a_mistyped_folder_never_means_the_default(commands, cluster_folder, line):
    result = CliRunner().invoke(cli, line, env={"QUORATE_DIR": str(cluster_folder.path)})
    assert (result.exit_code, "typo" in result.stderr) == (2, True), result.output


@pytest.mark.parametrize("line", ["files put cluster notes", "client add cluster"])
def test_a_forgotten_argument_is_not_replaced_by_the_clusters_folder(commands, cluster_folder, line):
    """`files put` would upload the private keys."""
    result = CliRunner().invoke(cli, line, env={"QUORATE_DIR": "cluster"})
    assert (result.exit_code, "Missing argument" in result.stderr) == (2, True), result.output
    assert "add --dir cluster" in result.stderr


@pytest.mark.parametrize("name", ["invoke", "rolling"])
def test_words_after_two_dashes_are_the_command_unless_they_begin_with_a_cluster(commands, cluster_folder, name):
    _, others = parse(commands[name], "named", "--", "echo", "a")
    assert parse(commands[name], "--", "echo", "a") == ("quorate-data", others)
    assert parse(commands[name], "--", "cluster", "echo", "a") == ("cluster", others)


def test_a_local_folder_in_place_of_the_cluster_gets_the_remedy(commands, cluster_folder):
    Path("notes").mkdir()
    assert "--dir cluster" in CliRunner().invoke(cli, "files ls notes", env={"QUORATE_DIR": "cluster"}).stderr


def test_the_default_is_announced_if_a_word_could_have_been_meant_as_the_folder(commands, capsys):
    parse(commands["member list"])
    assert capsys.readouterr().err == ""
    parse(commands["backup"], "shop")
    assert "quorate-data" in capsys.readouterr().err


def test_init_makes_and_renews_the_default_cluster(commands):
    for line in ("init", "init --renew", "init --renew --dir quorate-data"):
        assert CliRunner().invoke(cli, line).exit_code == 0
    assert Path("quorate-data/replica-3").is_dir()
