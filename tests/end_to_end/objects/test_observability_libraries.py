"""Libraries that report on a call read clocks, hosts and files. They work inside methods, and replicas still agree."""

import gzip
import json
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Thread

import pytest

from support.clusters import eventually
from support.members import done

pytestmark = pytest.mark.processes

TILL = """
import logging, quorate, sentry_sdk
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor, ConsoleSpanExporter

sentry_sdk.init("http://key@127.0.0.1:{port}/1", traces_sample_rate=1.0)
provider = TracerProvider()
provider.add_span_processor(BatchSpanProcessor(ConsoleSpanExporter(out=open("spans", "a")), schedule_delay_millis=50))
tracer = provider.get_tracer("till")

@quorate.replicated
class Till:
    total: int = 0

    def charge(self) -> int:
        with tracer.start_as_current_span("charging"), sentry_sdk.start_span(name="charge"):
            try:
                raise ValueError("a torn note")
            except ValueError:
                sentry_sdk.capture_exception()
                logging.getLogger("till").exception("counted anyway")
            self.total += 1
        return self.total
"""


@pytest.fixture
def sentry():
    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            server.events.append(gzip.decompress(self.rfile.read(int(self.headers["Content-Length"]))))
            self.send_response(200)
            self.end_headers()

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        server.events = []
        Thread(target=server.serve_forever).start()
        yield server
        server.shutdown()


def test_opentelemetry_and_sentry_report_from_inside_a_method(start_cluster, sentry, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("till.py").write_text(TILL.format(port=sentry.server_port))
    start_cluster("--service", "till", directory=tmp_path / "shop", with_redis=False).wait_until_up()
    assert [json.loads(done("objects", "call", "shop", "Till", "a", "charge")) for _ in range(2)] == [1, 2]
    eventually(lambda: any(b"a torn note" in event for event in sentry.events), "an event at Sentry")
    eventually(lambda: "charging" in Path("spans").read_text(), "an exported span")
    done("backup", "shop", "shop.backup")  # it needs a checkpoint on which a quorum agrees
