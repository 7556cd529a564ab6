"""A pytest plugin: tests with real processes fork their commands, because importing Quorate is most of their cost."""

import os
import sys

import pytest

from support.fork_server import ForkServer, start_conditions


def pytest_addoption(parser):
    parser.addoption("--real-starts", action="store_true", help="start a new interpreter for every command")


def pytest_configure(config):
    if sys.platform == "linux" and not config.option.real_starts:
        config.pluginmanager.register(Forking())


class Forking:
    def __init__(self):
        self.server = ForkServer()

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_protocol(self, item):
        markers = {marker.name for marker in item.iter_markers()}
        if "processes" in markers and not markers & {"quick", "real_starts"}:
            if self.server.conditions != start_conditions(os.environ):  # an earlier test has raised a limit, say
                self.server.close()
                self.server = ForkServer()
            self.server.install()
        try:
            return (yield)
        finally:
            self.server.uninstall()

    def pytest_unconfigure(self):
        self.server.close()
