"""`quorate lab`: the lab page, where people watch the protocol run, and break it."""

from __future__ import annotations

import json
import os
import signal
import sys
import webbrowser
from pathlib import Path
from typing import Final, NoReturn

import click

from quorate.cli.common.options import OutputFile
from quorate.cli.common.output import say
from quorate.errors import ConfigurationError
from quorate.lab.page.export import export_tour
from quorate.lab.page.live import LiveCluster
from quorate.lab.page.live_recorder import LiveRecorder
from quorate.lab.page.routes import recording, routes_of
from quorate.lab.page.server import PageServer, Route

PORT: Final = 4747
"""The preferred port. It is fixed so that shared links work."""
STOPPING: Final = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


@click.command()
@click.argument("source", required=False)
@click.option("--dir", "directory", metavar="DIRECTORY", help="A running laboratory, in place of SOURCE.")
@click.option("--values", is_flag=True, help="Show the operations and results of a running cluster.")
@click.option("--record", type=OutputFile(), help="Also record a running cluster to this file.")
@click.option("--port", type=click.IntRange(1, 65535), help=f"The page's port.  [default: {PORT}, or a free one]")
@click.option("--no-browser", is_flag=True, help="Only print the link.")
@click.option(
    "--export",
    type=click.Path(file_okay=False, path_type=Path),
    metavar="FOLDER",
    help="Write the tour as static files into FOLDER, and exit. They open from disk or from any web server.",
)
def lab(
    source: str | None,
    directory: str | None,
    values: bool,
    record: Path | None,
    port: int | None,
    no_browser: bool,
    export: Path | None,
) -> None:
    """Watch the protocol run in your browser, and break it.

    Without SOURCE it shows a tour and a simulated cluster. SOURCE is the folder of a laboratory that runs (`quorate up
    --lab`), a run file of `quorate sim --record`, or a link that somebody copied from the page. Only this machine can
    open the page. Ctrl-C stops it.

    \b
    Example:  quorate lab
              quorate lab quorate-lab
              quorate lab run.jsonl
              quorate lab --export pbft-tour

    Exit codes: 0 stopped by Ctrl-C, or exported; 2 SOURCE cannot be shown, the port is taken, or FOLDER cannot be
    written.
    """
    if source and directory:
        raise ConfigurationError("give SOURCE or --dir, not both")
    source = source or directory
    if export is not None:
        if source or values or record or port:
            raise ConfigurationError("--export writes the tour alone: leave out SOURCE, --values, --record and --port")
        say(f"the tour: {export_tour(export)}")
        say("Open it in a browser, or copy the folder to a web server.")
        return
    cluster = _cluster(source, values)
    if cluster is None and (values or record):
        raise ConfigurationError("--values and --record are about a running cluster: name its folder")
    about, more, place = _find(source) if cluster is None else ({"kind": "live"}, cluster.routes(), "/live")
    server = _listen(port, routes_of(about, more))
    recorder = None if cluster is None or record is None else LiveRecorder(record, cluster)
    _serve(server, place, recorder, opens=not no_browser and _has_screen())
    say("stopped")
    if recorder is not None:
        say(f"watch it again: quorate lab {record}")


def _serve(server: PageServer, place: str, recorder: LiveRecorder | None, opens: bool) -> None:
    """Serve the page until a signal comes, and then finish the recording."""
    link = server.link + place
    try:
        for number in STOPPING:
            if number != signal.SIGHUP or signal.getsignal(number) != signal.SIG_IGN:  # as under nohup
                signal.signal(number, _stop)
        if recorder is not None:
            recorder.start()
        say(f"the lab page: {link}")
        say("Ctrl-C stops it.")
        if opens:
            webbrowser.open(link)
        server.serve_forever()
    except KeyboardInterrupt:
        pass
    finally:
        server.server_close()
        if recorder is not None:
            recorder.end()


def _stop(*_: object) -> NoReturn:
    """Signal handler: stop, and ignore further signals. They would truncate the recording, which needs a few seconds at
    most to finish."""
    for number in STOPPING:
        signal.signal(number, signal.SIG_IGN)
    raise KeyboardInterrupt


def _cluster(source: str | None, values: bool) -> LiveCluster | None:
    """Connect to the laboratory in *source*, or return None if that is not a folder."""
    if source is None or not Path(source).is_dir():
        return None
    cluster = LiveCluster(Path(source), values)
    cluster.start()
    return cluster


def _find(source: str | None) -> tuple[dict[str, str], dict[str, Route], str]:
    """Return the page's metadata, extra routes and start path for *source*."""
    if source is None:
        return {"kind": "sim"}, {}, ""
    _, is_link, place = source.partition("#/")
    if is_link:
        return {"kind": "sim"}, {}, f"/{place}"
    path = Path(source)
    if not path.is_file():
        raise ConfigurationError(
            f"{source} is not a run file or a folder; make a run file: quorate sim --seed 1 --record {source}"
        )
    _check(path)
    return {"kind": "file", "name": path.name}, {"/recording": recording(path)}, "/watch"


def _check(path: Path) -> None:
    with path.open("rb") as file:
        first = file.readline(1 << 20)
    try:
        header = json.loads(first)
        is_run = header["k"] == "run"
    except (ValueError, TypeError, KeyError):
        is_run = False
    if not is_run:
        raise ConfigurationError(f"{path} is not a run file; make one: quorate sim --seed 1 --record FILE")
    if header.get("v") != 1:
        raise ConfigurationError(f"{path} has version {header.get('v')} of the format; this version of Quorate reads 1")


def _listen(port: int | None, routes: dict[str, Route]) -> PageServer:
    try:
        return PageServer(port or PORT, routes)
    except OSError as error:
        if port is not None:
            raise ConfigurationError(f"--port {port}: {error.strerror}; leave it out, or name another") from error
        return PageServer(0, routes)


def _has_screen() -> bool:
    """Whether a browser can open a window here."""
    return sys.platform == "darwin" or bool(os.environ.get("DISPLAY") or os.environ.get("WAYLAND_DISPLAY"))
