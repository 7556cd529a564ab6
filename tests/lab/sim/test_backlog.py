"""Worlds fetch states and go on from the log, and the judge checks the bound of the backlog (GC-2, ST-9)."""

from quorate.core import backlog, checkpoints, state_transfer
from quorate.lab.sim.explore import Campaign, run_seed

SEEDS = range(790_023, 790_083)
CHURN = Campaign("churn", 4, defaults=False)


def test_a_world_goes_on_from_a_small_backlog(monkeypatch):
    monkeypatch.setattr(backlog, "BYTES_MAX", 4000)
    finish, from_log = state_transfer.finish, []

    def observed(core, transfer):
        finish(core, transfer)
        from_log.append(checkpoints.is_catching_up(core))

    monkeypatch.setattr(state_transfer, "finish", observed)
    for seed in SEEDS:
        assert run_seed(seed, CHURN).verdict is None
        if any(from_log):
            break
    assert any(from_log)


def test_the_judge_notices_a_backlog_beyond_its_bound(monkeypatch):
    monkeypatch.setattr(backlog, "BYTES_MAX", 1000)
    monkeypatch.setattr(backlog.Backlog, "size", property(lambda _: 0, lambda *_: None), raising=False)
    verdict = next(filter(None, (run_seed(seed, CHURN).verdict for seed in SEEDS)))
    assert "backlog" in verdict.text
