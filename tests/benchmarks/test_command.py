"""A run survives its steps, saves as it goes, and publishes the results of one commit."""

import os
import signal

import pytest
from benchmarks.catalogue import Part
from benchmarks.measurement import Metric
from benchmarks.rounds import Options, Row
from benchmarks.runner import run_step
from benchmarks.systems.system import need_command
from click.testing import CliRunner

from benchmarks import command, machine, page

pytestmark = pytest.mark.processes
ROW = Row(page.title_of("writes", 64, "Quorate"), [1000, 1234, 2000], Metric.RATE)


def works(options):
    yield ROW


def raises(options):
    yield Row("before", [1])
    raise RuntimeError("two\nlines")


def dies(options):
    yield os._exit(1)


def hangs(options):
    yield signal.pause()


def lacks_a_peer(options):
    yield need_command("no-such-peer", "its installer")


@pytest.fixture
def publish(tmp_path, monkeypatch):
    monkeypatch.setattr(command, "PUBLISHED", tmp_path / "RESULTS.md")
    monkeypatch.setattr(command, "README", tmp_path / "README.md")
    monkeypatch.setattr(machine, "describe", lambda _: "A machine.")
    command.README.write_text("before\n<!-- headline -->\n<!-- end -->\nafter")

    def run(writes, reads, *words, commit="abc"):
        monkeypatch.setattr(machine, "commit", lambda ignored: commit)
        monkeypatch.setattr(command, "PARTS", {"writes": Part("Writes", "", writes), "reads": Part("Reads", "", reads)})
        result = CliRunner().invoke(command.main, ["--publish", "--directory", str(tmp_path), *words])
        return result.exit_code, command.PUBLISHED.read_text()

    return run


def test_failed_steps_cost_only_their_own_rows(publish):
    code, text = publish([raises, dies], [works])
    assert code == 1
    assert "| before | 1.00 |" in text
    assert "| raises | failed: RuntimeError: two lines |" in text
    assert "| dies | failed" in text
    assert "SET from its Python client | not measured | 1,234 | not measured |" in command.README.read_text()


def test_rows_are_saved_before_the_next_step(publish):
    def looks(options):
        assert page.line_of(ROW) in command.PUBLISHED.read_text()
        yield Row("saved")

    assert "| saved |" in publish([works, looks], [])[1]


def test_a_part_can_be_repeated_only_at_the_same_commit(publish):
    publish([works], [dies])
    code, text = publish([], [lacks_a_peer], "--only", "reads", "--rounds", "9")
    assert code == 0
    assert page.line_of(ROW) in text
    assert "failed" not in text
    assert 'ARGS="--only reads --rounds 9"' in text
    assert publish([], [works], "--only", "reads", commit="other") == (2, text)


@pytest.mark.parametrize("seconds", [0, 0.05])
def test_a_step_is_stopped_at_the_time_limit(tmp_path, seconds):
    [row] = run_step(hangs, Options(), tmp_path, seconds)
    assert row.has_failed
    assert "--minutes" in row.problem
    assert list(tmp_path.iterdir()) == []
