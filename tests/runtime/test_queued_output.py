"""Output never blocks a server, and is complete at its exit."""

import re
import subprocess
import sys

import pytest

from support.deadlines import scaled

START = """
import logging, os, sys
from quorate.runtime import lifetime, queued_output, telemetry
queued_output._STALL_SECONDS = 600
telemetry.configure_logging("text", "info")
def log(count):
    for number in range(count):
        logging.info("line-%d %s", number, "x" * 1000)
    print("served", queued_output.dropped_lines())
"""


def read_late(program, *, after_exit=False):
    """Read standard error only when the program has logged everything. Returns it, and the count of dropped lines."""
    command = [sys.executable, "-c", START + program]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
        try:
            dropped = int(process.stdout.readline().removeprefix("served"))
            if after_exit:
                assert process.wait(scaled(30)) == 0
            return process.stderr.read(), dropped
        finally:
            process.kill()


def numbers_in(text):
    return [int(number) for number in re.findall(r"line-(\d+) x{1000}\n", text)]


@pytest.mark.parametrize(
    "end",
    [
        "sys.stderr.write('the end')",
        "raise RuntimeError('the end')",
        "lifetime.own_command = lambda: [sys.executable, '-c', 'exit(\"the end\")']; lifetime.reexec()",
    ],
    ids=["exit", "error", "exec"],
)
def test_queued_lines_come_in_order_before_the_end(end):
    text, dropped = read_late(f"log(300); {end}")
    assert (numbers_in(text), dropped) == (list(range(300)), 0)
    assert text.rstrip().endswith("the end")


def test_a_forked_child_writes_only_its_own_lines():
    text, _ = read_late("log(300); os.wait() if os.fork() else logging.info('of-the-child')")
    assert (numbers_in(text), text.count("info of-the-child")) == (list(range(300)), 1)


def test_a_full_queue_drops_and_counts_its_oldest_lines():
    text, dropped = read_late("log(5000)")
    numbers = numbers_in(text)
    assert numbers == sorted(numbers)
    assert (len(numbers) + dropped, numbers[-1]) == (5000, 4999)
    assert f"output-dropped lines={dropped}\n" in text


def test_a_process_exits_although_nobody_reads():
    read_late("log(300); os.write(1, b'served 0\\n'); queued_output._STALL_SECONDS = 0.05", after_exit=True)
