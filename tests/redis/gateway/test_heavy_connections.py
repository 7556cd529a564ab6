"""Connections with large operations use the gateway's second client."""

from types import SimpleNamespace

import redis


def test_a_heavy_connection_gets_the_bulk_client_and_short_pipelines(gateway, monkeypatch):
    sent = []

    def submit(operation, timeout=None, *, only_reads=False):
        sent.append(operation)
        return gateway.invoker.submit(operation, timeout, only_reads=only_reads)

    bulk, large = SimpleNamespace(submit=submit, is_throttled=True), bytes(40_000)
    monkeypatch.setattr(gateway.invoker, "bulk", lambda: bulk, raising=False)
    with redis.Redis(port=gateway.port) as heavy, redis.Redis(port=gateway.port) as light:
        light.set("large", large)
        for _ in range(20):  # long enough for the native path to take both
            heavy.get("small")
            light.get("small")
        for _ in range(5):
            heavy.get("large")
        sent.clear()

        pipeline = heavy.pipeline(transaction=False)
        for _ in range(10):
            pipeline.get("large")
        assert pipeline.execute() == [large] * 10
        assert light.incr("n") == 1
        counts = [operation.count(b"large") for operation in sent]
        assert sum(counts) == 10
        assert set(counts) <= {1, 2}

        for _ in range(10):
            heavy.get("small")
        assert len(sent) <= len(counts) + 5, "it is light again"
