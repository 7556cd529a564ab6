"""CometBFT 1.0: four validators with the built-in `kvstore`, tuned for short links."""

from __future__ import annotations

import os
import signal
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from typing import Final

from benchmarks.load.process import LoadProcess
from benchmarks.processes import LOOPBACK, free_ports, is_listening, local_json, output_of, temporary_processes
from benchmarks.systems.system import System, need_command

VALIDATORS: Final = 4
_START_SECONDS: Final = 60.0
_CONFIGURATION: Final = """
proxy_app = "kvstore"
log_level = "error"

[rpc]
laddr = "tcp://{host}:{rpc_port}"
max_subscription_clients = 1000
experimental_subscription_buffer_size = 10000
experimental_websocket_write_buffer_size = 10000

[p2p]
laddr = "tcp://{host}:{peer_port}"
persistent_peers = "{peers}"
pex = false
addr_book_strict = false
allow_duplicate_ip = true
flush_throttle_timeout = "1ms"
send_rate = 1000000000
recv_rate = 1000000000

[mempool]
recheck = false

[consensus]
timeout_commit = "0s"
peer_gossip_sleep_duration = "2ms"

[tx_index]
indexer = "null"
"""


@contextmanager
def cometbft(connections: int = 1) -> Iterator[System]:
    """Start the validators. They make empty blocks without a pause, so they are suspended between their turns."""
    command = need_command("cometbft", "go install github.com/cometbft/cometbft/cmd/cometbft@v1.0.1")
    with temporary_processes() as processes:
        folder, first = processes.folder, free_ports(2 * VALIDATORS)
        ports = range(first + VALIDATORS, first + 2 * VALIDATORS)
        output_of([command, "testnet", f"--v={VALIDATORS}", f"--o={folder}", f"--home={folder}"], environment={})
        peers, pids = [], []
        for index, port in enumerate(ports):
            home = folder / f"node{index}"
            text = _CONFIGURATION.format(host=LOOPBACK, rpc_port=port, peer_port=first + index, peers=",".join(peers))
            (home / "config" / "config.toml").write_text(text)
            identity = output_of([command, "show-node-id", f"--home={home}"], environment={}).split()[-1]
            peers.append(f"{identity}@{LOOPBACK}:{first + index}")
            # An empty environment, because the user's own CMT variables would override the file.
            pids.append(processes.start(home.name, [command, "start", f"--home={home}"], {}).pid)
            processes.wait_until(partial(is_listening, first + index), _START_SECONDS, "starting a validator")
        processes.wait_until(lambda: all(map(_is_ready, ports)), _START_SECONDS, "CometBFT's first blocks")
        load = LoadProcess(processes, "cometbft", {"ports": [ports[n % VALIDATORS] for n in range(connections)]})
        _signal(pids, signal.SIGSTOP)
        try:
            yield System(pids, load, partial(_resumed, pids))
        finally:
            _signal(pids, signal.SIGKILL)


def _is_ready(port: int) -> bool:
    status, network = local_json(port, "/status"), local_json(port, "/net_info")
    if not status or not network or int(network["result"]["n_peers"]) < VALIDATORS - 1:
        return False
    progress = status["result"]["sync_info"]
    return not progress["catching_up"] and int(progress["latest_block_height"]) > VALIDATORS


@contextmanager
def _resumed(pids: list[int]) -> Iterator[None]:
    _signal(pids, signal.SIGCONT)
    try:
        yield
    finally:
        _signal(pids, signal.SIGSTOP)


def _signal(pids: list[int], number: int) -> None:
    for pid in pids:
        os.kill(pid, number)
