"""`quorate up`: a whole cluster on this machine, in one foreground command."""

from __future__ import annotations

import asyncio
import errno
import json
import signal
import sys
from collections.abc import Callable
from contextlib import redirect_stdout
from functools import partial
from pathlib import Path
from typing import Final, Literal, NamedTuple

import click
import uvloop
from msgspec.structs import replace

from quorate.admin.listening import Listener, probe_replicas
from quorate.admin.renewal import start_new_history
from quorate.admin.standing import describe_group
from quorate.admin.start_plan import plan_start
from quorate.admin.supervisor import Emit, Supervisor
from quorate.admin.ui import UI
from quorate.admin.versions import refuse_mistakes
from quorate.auth.files import is_empty
from quorate.backup.classes import has_versions
from quorate.backup.installation import refuse_unfinished
from quorate.backup.revocations import describe_admitted
from quorate.cli.check import warnings_of
from quorate.cli.common.directory import (
    ClusterCommand,
    directory_argument,
)
from quorate.cli.common.native_notice import tell_if_native_is_missing
from quorate.cli.common.options import log_level_option, plaintext_option
from quorate.cli.common.output import say
from quorate.cli.common.passphrase import ask_passphrase, passphrase_option
from quorate.cli.common.terminal import Terminal
from quorate.client.following import write_down
from quorate.config import DEFAULT_DURABILITY, ClusterConfiguration, new_settings
from quorate.core.quorum import quorums_of
from quorate.errors import ConfigurationError
from quorate.folders.creation import create_cluster
from quorate.folders.folder import (
    CLIENT_FOLDER,
    CLUSTER_FILE,
    ClusterFolder,
    load_cluster,
    load_configuration,
    load_replica,
)
from quorate.lab.attack.members import is_laboratory, make_laboratory
from quorate.local.addresses import LOOPBACK, free_ports, hold, why_not_free
from quorate.messages.protocol import REPLICAS_MAX
from quorate.runtime.disk.durability import STORAGE_FOLDER, check_settings
from quorate.runtime.lifetime import has_started, hold_folder, is_running
from quorate.services.loading import load_service, refuse_unenforceable, service_named
from quorate.services.registry import DEFAULT_SERVICE, HTTP_GATEWAY, SHORT_NAMES, Gateway, describe
from quorate.text.address import PORT_MAX, Address, is_loopback
from quorate.text.wording import printable

DEFAULT_REPLICAS: Final = 4
Durability = Literal["sync", "async", "memory"]


class Wanted(NamedTuple):
    """Cluster options from the command line. None leaves the choice to the folder or the default."""

    replicas: int | None
    service: str | None
    durability: Durability | None
    lab: bool
    tls: bool


@click.command(cls=ClusterCommand)
@click.option(
    "--replicas",
    type=click.IntRange(1, REPLICAS_MAX),
    help=f"Number of replicas of a new cluster.  [default: {DEFAULT_REPLICAS}]",
)
@directory_argument
@click.option(
    "--gateway",
    "--redis",
    "address",
    metavar="HOST:PORT",
    help=f"Where the service's gateway listens, if it has one.  "
    f"[default for redis: {LOOPBACK}:6379; for files: {LOOPBACK}:2049]",
)
@click.option("--http", metavar="HOST:PORT", help="Start the HTTP gateway for replicated classes at this address.")
@plaintext_option
@click.option("--no-gateway", "--no-redis", "no_gateway", is_flag=True, help="Start no gateway.")
@click.option(
    "--metrics",
    metavar="HOST:PORT",
    help="Replica i serves /metrics, /livez and /readyz on this port plus i, and the gateway on the next one.  "
    f"[default: free ports of {LOOPBACK}]",
)
@click.option("--no-metrics", is_flag=True, help="Serve no metrics. A laboratory serves none either.")
@click.option("--fresh", is_flag=True, help="Erase the cluster's data, and start empty.")
@click.option(
    "--service",
    type=service_named,
    metavar="TEXT",
    help=f"{', '.join(SHORT_NAMES)}, or your own: bank for the replicated classes of bank.py, or module:Class. "
    f"Only used when creating a cluster.  [default: {DEFAULT_SERVICE}]",
)
@click.option(
    "--durability",
    type=click.Choice(["sync", "async", "memory"]),
    help=f"The durability of a new cluster.  [default: {DEFAULT_DURABILITY}; with --lab: memory]",
)
@click.option("--reload", is_flag=True, help="Upgrade the replicated classes whenever one of their files is saved.")
@click.option("--yes", is_flag=True, help="Start even if changed classes may lose data, or revocations are unreadable.")
@click.option("--tls", is_flag=True, help="Use TLS between all processes of a new cluster.")
@passphrase_option
@click.option(
    "--lab",
    is_flag=True,
    help="Start a laboratory: a cluster whose replicas `quorate lab` and `quorate attack` can make Byzantine.",
)
@click.option("--json", "as_json", is_flag=True, help="Print one JSON event per line.")
@log_level_option("Log level of the replicas and the gateway.")
def up(
    replicas: int | None,
    directory: Path,
    address: str | None,
    http: str | None,
    allow_plaintext: bool,
    no_gateway: bool,
    metrics: str | None,
    no_metrics: bool,
    fresh: bool,
    service: str | None,
    durability: Durability | None,
    reload: bool,
    yes: bool,
    tls: bool,
    lab: bool,
    as_json: bool,
    log_level: str,
) -> None:
    """Start a cluster on this machine: a process for each replica, and the service's gateway.

    DIRECTORY is the cluster's folder, and is made if there is none. By default the service is Redis, and its gateway
    speaks the Redis protocol.

    Waits for all replicas, and continues with a quorum if some cannot start or be reached. Runs until Ctrl-C or
    SIGTERM, which stops the gateway and then the replicas. A process that ends is reported and stays down, except
    that a replica that a call has crashed is started again, to vote on dropping that call (see call_cpu_ms).

    If the replicated classes have changed, it upgrades them as `quorate upgrade` does. If that may lose or misread
    data, it needs a yes at a terminal, or --yes. It raises a state format before 6, which clients refuse. If that needs
    a yes or an approval, it runs only the replicas until `quorate upgrade` has succeeded.

    \b
    With --json each line has `event`, `text` and these fields:
      replica-up                          id, name, address, pid, is_primary
      replica-blocked, replica-elsewhere  id, name
      gateway-up                          address, pid
      metrics                             urls
      ready                               directory
      view                                view, primary
      configuration                       number, names
      newcomer-started                    name, pid
      replica-left                        pid
      replica-exited, gateway-exited      pid, exit_code (negative for a signal)
      output                              call, sequence_number (0 for a read)
      reloaded                            version
      diverged                            call, sequence_number
      no-quorum, stuck, notice, warning, stopped

    \b
    Example:  quorate up --replicas 7 --redis 127.0.0.1:6380

    Exit codes: 0 stopped by Ctrl-C or SIGTERM; 1 the cluster did not come up, a loss was not accepted, or all local
    replicas exited and the remote replicas are too few for a quorum; 2 an option or the folder is wrong, or a port that
    it needs is taken.
    """
    _check_options(metrics, no_metrics=no_metrics, tls=tls, lab=lab)
    first = None if metrics is None else Address.parse(metrics, "--metrics")
    emit, ui = _event_printer(as_json), Terminal(as_json, yes)
    found = _find_cluster(directory, wanted := Wanted(replicas, service, durability, lab, tls))
    replicated = (service or DEFAULT_SERVICE) if found is None else found.configuration.service
    tell_if_native_is_missing()
    _check_classes(replicated, reload, is_new=found is None or fresh or not _has_classes_in_force(found))
    listener = _choose_listener(replicated, address, http, no_gateway)
    cluster = found or _make_cluster(directory, wanted, emit)
    with hold_folder(directory):
        here = cluster.replicas_here()
        _need_stopped(cluster, here)
        local = probe_replicas(cluster, here, listener)
        plan_start(cluster.configuration, local).require_quorum()
        listener = listener and _guard(listener, cluster.client(), allow_plaintext)
        cluster = _prepare(cluster, here, fresh, emit, ui)
        addresses = [] if no_metrics or lab else _metrics_addresses(first, cluster.configuration, listener)
        make_supervisor = partial(Supervisor, cluster, local, emit, ui, listener, log_level, lab, addresses, reload)
        sys.exit(uvloop.run(_run(make_supervisor)))


def _check_options(metrics: str | None, *, no_metrics: bool, tls: bool, lab: bool) -> None:
    if tls and lab:
        raise ConfigurationError("a laboratory does not support TLS: leave out --tls, or --lab")
    if metrics is not None and (no_metrics or lab):
        raise ConfigurationError("no metrics are served with --no-metrics or --lab: leave that out, or --metrics")


def _check_classes(service: str, reload: bool, *, is_new: bool) -> None:
    if reload and not has_versions(service):
        raise ConfigurationError(f"--reload needs a module of replicated classes, not {service}: leave it out")
    if is_new:
        refuse_mistakes(service)
    for warning in warnings_of(service):
        click.echo(printable(f"warning: {warning}"), err=True)


def _has_classes_in_force(cluster: ClusterFolder) -> bool:
    """Whether the cluster starts with a version that it has had, rather than with the files on disk."""
    own = cluster.configuration
    has_run = any(has_started(folder, own.incarnation) for folder in cluster.replicas())
    return bool(own.restored or own.class_version) or (has_run and own.settings.durability != "memory")


def _metrics_addresses(
    first: Address | None, configuration: ClusterConfiguration, gateway: Listener | None
) -> list[str]:
    """Return the metrics address of each replica, followed by the gateway's."""
    count = configuration.replica_count + (gateway is not None)
    used = {member.port for member in configuration.replicas} | ({gateway.port} if gateway else set())
    if first is None:
        return [str(Address(LOOPBACK, port)) for port in free_ports(count + len(used)) if port not in used][:count]
    host, ports = first.host, range(first.port, first.port + count)
    for port in ports:
        reason = "it is no port" if port > PORT_MAX else "the cluster uses it" if port in used else None
        if why := reason or why_not_free(host, port):
            raise ConfigurationError(
                f"--metrics needs {count} ports in a row, but {Address(host, port)}: {why}; name others"
            )
    return [str(Address(host, port)) for port in ports]


def _find_cluster(directory: Path, wanted: Wanted) -> ClusterFolder | None:
    """Load the cluster in *directory*, or return None."""
    try:
        if not directory.is_dir() or is_empty(directory):
            return None
    except OSError as error:
        raise ConfigurationError(f"{directory} cannot be read: {error.strerror}; choose another --dir") from error
    if not any((directory / name).exists() for name in (CLIENT_FOLDER, "replica-0")):
        raise ConfigurationError(f"{directory} is not empty, and holds no cluster; choose another --dir")
    refuse_unfinished(directory)
    cluster = load_cluster(directory, ask_passphrase, needs_all=False)
    _compare(directory, cluster.configuration, wanted)
    with hold_folder(directory):  # "already running" is a clearer error than "port in use"
        _load_service_of(cluster)
    return cluster


def _load_service_of(cluster: ClusterFolder) -> None:
    try:
        load_service(cluster.configuration.service)
    except ConfigurationError as error:
        raise ConfigurationError(f"{cluster.client() / CLUSTER_FILE}: {error}") from error


def _make_cluster(directory: Path, wanted: Wanted, emit: Emit) -> ClusterFolder:
    """Make a new cluster on free ports of this machine."""
    replicas, service = wanted.replicas or DEFAULT_REPLICAS, wanted.service or DEFAULT_SERVICE
    load_service(service)
    refuse_unenforceable(service)
    addresses = [(LOOPBACK, port) for port in free_ports(replicas)]
    kept = wanted.durability or ("memory" if wanted.lab else DEFAULT_DURABILITY)  # a traitor's storage cannot be reused
    settings = new_settings(durability=kept, transport="tls" if wanted.tls else "tcp")
    if wanted.lab:  # it shows the protocol as the paper has it
        settings = replace(settings, early_proposals=False)
    cluster = create_cluster(directory, addresses, service, settings)
    emit("notice", f"made {directory}: keys and addresses of {replicas} replicas and a client")
    if not quorums_of(replicas).faults:
        emit("notice", f"it has {describe_group(replicas)}")
    return make_laboratory(cluster) if wanted.lab else cluster


def _compare(directory: Path, configuration: ClusterConfiguration, wanted: Wanted) -> None:
    if wanted.replicas not in (None, configuration.replica_count):
        raise ConfigurationError(
            f"{directory} holds a cluster of {configuration.replica_count} replicas, not {wanted.replicas}: "
            "leave out --replicas, or choose another --dir"
        )
    if wanted.service not in (None, configuration.service):
        raise ConfigurationError(
            f"{directory} holds a cluster that replicates {configuration.service}, not {wanted.service}: "
            "leave out --service, or choose another --dir"
        )
    if wanted.durability not in (None, configuration.settings.durability):
        raise ConfigurationError(
            f"{directory} holds a cluster of durability {configuration.settings.durability}, not {wanted.durability}: "
            "leave out --durability, or choose another --dir"
        )
    if wanted.tls and configuration.settings.transport != "tls":
        raise ConfigurationError(
            f"{directory} holds a cluster that was made without TLS: leave out --tls, or choose another --dir"
        )
    if wanted.lab and not is_laboratory(directory):
        raise ConfigurationError(
            f"{directory} is not a laboratory, and --lab needs a cluster created with --lab: "
            "leave out --lab, or choose another --dir"
        )


def _choose_listener(service: str, address: str | None, http: str | None, no_gateway: bool) -> Listener | None:
    if http is not None:
        from quorate.cli.gateway_http import check_requirements

        check_requirements(service)
    gateway = describe(service).gateway if http is None else HTTP_GATEWAY
    return None if no_gateway or gateway is None else _listener(gateway, http or address)


def _listener(gateway: Gateway, address: str | None) -> Listener:
    address, option = str(Address(LOOPBACK, gateway.port)) if address is None else address, gateway.option
    host, port = Address.parse(address, option)
    reason = why_not_free(host, port)
    if reason is not None:
        free = {errno.EADDRINUSE: Address(host, port % PORT_MAX + 1), errno.EACCES: Address(host, 6000 + port)}
        other = free.get(reason.errno, Address(LOOPBACK, port))
        raise ConfigurationError(f"{option} {address}: {reason}; name another, for example {option} {other}")
    hold(port)  # or a replica of a new cluster may be given it
    return Listener(gateway, host, port)


def _guard(listener: Listener, client: Path, allow_plaintext: bool) -> Listener:
    """Refuse an address that the gateway would refuse, before anything starts. Pass on --allow-plaintext."""
    secret_file, address = listener.gateway.secret_file, Address(listener.host, listener.port)
    if secret_file is None or is_loopback(address.host):
        return listener
    from quorate.gateways.passwords import check_exposure

    check_exposure(address, client, secret_file, has_tls=False, allow_plaintext=allow_plaintext)
    return listener._replace(options=("--allow-plaintext",))


def _need_stopped(cluster: ClusterFolder, here: dict[int, Path]) -> None:
    for replica_id, folder in here.items():
        if is_running(folder):
            raise ConfigurationError(
                f"replica {replica_id} of {cluster.path} is already running: stop it, or choose another --dir"
            )


def _prepare(cluster: ClusterFolder, here: dict[int, Path], fresh: bool, emit: Emit, ui: UI) -> ClusterFolder:
    """Return the cluster ready to start, reset to empty if *fresh* is set or its state cannot be resumed."""
    why = "--fresh asks for it" if fresh else _why_empty(cluster, here)
    if why is None:
        write_down(cluster.client(), cluster.configuration)
        return cluster
    return _start_empty(cluster, here, why, emit, ui)


def _start_empty(cluster: ClusterFolder, here: dict[int, Path], why: str, emit: Emit, ui: UI) -> ClusterFolder:
    if elsewhere := [folder.name for folder in cluster.replicas() if folder not in here.values()]:
        raise ConfigurationError(
            f"{cluster.path} has to start empty ({why}), and that needs the folders of all replicas: "
            f"stop {', '.join(elsewhere)} and move their folders here, or choose another --dir"
        )
    emit("notice", f"starting {cluster.path} empty: {why}")
    cluster = start_new_history(cluster, ui)
    emit("notice", describe_admitted(cluster.configuration.grants()))
    return cluster


def _why_empty(cluster: ClusterFolder, here: dict[int, Path]) -> str | None:
    """Return why the cluster must start empty, or None if it can resume. Raises ConfigurationError if a setting that
    its storage depends on has changed."""
    replicas = [load_replica(folder) for folder in here.values()]
    configurations = (cluster.configuration, *(replica.configuration for replica in replicas))
    if len({(one.incarnation, one.restored) for one in configurations}) > 1:
        _refuse_to_choose_an_incarnation(cluster, here)
        return "an earlier reset was interrupted"
    for replica in replicas:
        check_settings(replica)
    return "its state was in memory and ended with its processes" if _was_in_memory(cluster) else None


def _refuse_to_choose_an_incarnation(cluster: ClusterFolder, here: dict[int, Path]) -> None:
    """Raise for members that disagree on the incarnation, unless the cluster is in-memory. The cause may be an
    interrupted renewal, but also one stale or damaged file, so stored data must not be erased."""
    has_storage = any((folder / STORAGE_FOLDER).exists() for folder in cluster.replicas())
    if cluster.configuration.settings.durability == "memory" and not has_storage:
        return
    members: dict[str, list[str]] = {}
    for folder in (*here.values(), *cluster.clients()):
        own = load_configuration(folder)
        members.setdefault(own.incarnation + ", restored" * own.restored, []).append(folder.name)
    found = "; ".join(f"{incarnation} at {', '.join(names)}" for incarnation, names in members.items())
    raise ConfigurationError(
        f"the members in {cluster.path} are of different incarnations ({found}): copy the {CLUSTER_FILE} that names "
        f"the folder in the replicas' `{STORAGE_FOLDER}` over the others. If a restore was interrupted, do the restore "
        "again. To start empty, give --fresh"
    )


def _was_in_memory(cluster: ClusterFolder) -> bool:
    """Whether the cluster has run and has kept nothing on disk."""
    configuration = cluster.configuration
    return configuration.settings.durability == "memory" and any(
        has_started(folder, configuration.incarnation) for folder in cluster.replicas()
    )


async def _run(make_supervisor: Callable[[], Supervisor]) -> int:
    """Run the supervisor until it ends or a signal stops it. Return the exit code."""
    supervisor, loop = make_supervisor(), asyncio.get_running_loop()
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        loop.add_signal_handler(number, supervisor.ask_to_stop)
    return await supervisor.run()


def _event_printer(as_json: bool) -> Emit:
    if not as_json:
        return lambda event, text, **fields: say(text)
    events = sys.stdout
    click.get_current_context().with_resource(redirect_stdout(sys.stderr))  # a service may print when it is imported
    return lambda event, text, **fields: click.echo(json.dumps({"event": event, **fields, "text": text}), events)
