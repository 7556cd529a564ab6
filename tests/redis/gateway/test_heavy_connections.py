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


def test_a_throttled_pipeline_of_scripts_is_cut_although_it_is_alone_at_its_gateway(gateway, monkeypatch):
    counts, submit = [], gateway.invoker.submit

    def counting(operation, *others, **named):
        counts.append(operation.count(b"EVAL"))
        return submit(operation, *others, **named)

    monkeypatch.setattr(gateway.invoker, "submit", counting)
    monkeypatch.setattr(gateway.invoker, "is_throttled", True, raising=False)
    with redis.Redis(port=gateway.port) as client:
        for _ in range(20):
            client.get("small")
        client.set("large", bytes(40_000))  # leaves the native path, however TCP splits the pipelines
        for first in range(1, 1200, 400):
            counts.clear()
            pipeline = client.pipeline(transaction=False)
            for _ in range(400):
                pipeline.eval("return redis.call('incr', 'n') -- " + "x" * 100, 0)
            assert pipeline.execute() == list(range(first, first + 400))
    assert sum(counts) == 400
    assert max(counts) <= 20
