"""Which clients `quorate doctor` names."""

from quorate.messages.report import ClientWork, Report
from quorate.monitor.busiest import describe_busiest


def test_busy_clients_are_named_as_far_as_correct_replicas_confirm():
    honest = [ClientWork("web", 0.1, False), ClientWork("report", 0.3, True), ClientWork("cron", 0.001, False)]
    lies = [ClientWork("web", 1, True), ClientWork("nobody", 1, True)] * 2
    reports = [Report(busiest_clients=rows) for rows in (honest, honest, lies, [])]
    assert list(describe_busiest(reports, 2)) == [
        "the client 'report' uses 30% of the replicas' time, and is throttled while others are active",
        "the client 'web' uses 10% of the replicas' time",
    ]
