"""The parts of a run. The most important come first, because the time limit cuts off the last."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple

from benchmarks.parts import (
    application,
    attacks,
    bulk_redis,
    calls,
    catching_up,
    fairness,
    files,
    fsspec_reads,
    gateway,
    history,
    http,
    indexes,
    interfaces,
    large_keys,
    large_state,
    light_clients,
    many_files,
    pages,
    peers,
    ranges,
    receipts,
    reconfiguration,
    settings,
    sites,
    small_files,
)
from benchmarks.runner import Step


class Part(NamedTuple):
    """A section of the result file."""

    heading: str
    summary: str
    steps: Sequence[Step]
    full_steps: Sequence[Step] = ()
    """The steps that `--full` adds."""


PARTS: Final = {
    part.heading.lower().replace(" ", "-"): part
    for part in (
        Part("Writes", "Redis SETs and calls of classes, beside etcd and CometBFT.", [peers.writes, peers.connections]),
        Part("Reads", "Linearizable reads, beside etcd.", [peers.reads]),
        Part(
            "Large state",
            "Many keys with values of 100 bytes, beside etcd.",
            [large_state.many_keys, large_state.restart_beside_baseline],
            [catching_up.restart_under_load, history.backups_and_export],
        ),
        Part(
            "Classes",
            "Calls beside PySyncObj, and the cost of fields.",
            [
                calls.beside_pysyncobj,
                calls.fields,
                application.payments,
                application.scans,
                pages.as_json,
                interfaces.payments,
                application.fixture,
            ],
            [calls.slow_read, calls.once, http.beside_fastapi],
        ),
        Part(
            "Settings",
            "64 writes in flight, with one change from the defaults; the costs of history.",
            [settings.variants, history.history],
        ),
        Part(
            "Gateway",
            "Redis clients, beside one redis-server.",
            [gateway.beside_redis, gateway.large_value],
            [bulk_redis.import_file, bulk_redis.replies],
        ),
        Part(
            "Light clients",
            "Many clients that each make few calls.",
            [light_clients.many_clients, light_clients.after_a_pause],
        ),
        Part(
            "Files",
            "A FUSE mount, and trees of small files.",
            [files.mounted, small_files.put, fsspec_reads.small_files, small_files.git_status],
            [many_files.many_files],
        ),
        Part("Heavy clients", "A light writer beside a heavy client.", [fairness.with_redis, fairness.with_classes]),
        Part("Reconfiguration", "Changes of members and settings, and a crash, under load.", [reconfiguration.changes]),
        Part("Receipts", "One increment at a time.", [receipts.receipts]),
        Part("Attacks", "64 writes in flight, under an attack of the lab and a flood.", [attacks.attacks]),
        Part(
            "Sites",
            "Long and narrow links.",
            [sites.latencies],
            [sites.large_request, sites.state_transfer, sites.hand_over, sites.dead_primaries, sites.views],
        ),
        Part(
            "Large keys",
            "A small write to a Redis key with many elements.",
            [large_keys.large_keys],
            [ranges.sorted_map, indexes.inserts, indexes.build],
        ),
    )
}
