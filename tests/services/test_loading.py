"""From a service's name to the service."""

from __future__ import annotations

from pathlib import Path

import pytest

from quorate.errors import ConfigurationError
from quorate.redis.engine import RedisService
from quorate.services.counter import CounterService
from quorate.services.loading import load_service, refuse_unenforceable


def test_a_built_in_service_has_a_short_name() -> None:
    assert isinstance(load_service("counter"), CounterService)


def test_a_cluster_file_may_name_the_class_of_redis_as_0_1_did() -> None:
    assert type(load_service("quorate.services.redis:RedisService")) is RedisService


def test_an_own_service_is_found_in_the_current_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    source = "from quorate.services.counter import CounterService\nclass Mine(CounterService): pass\n"
    (tmp_path / "own_service_of_test.py").write_text(source)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("sys.path", ["/nowhere"])

    assert type(load_service("own_service_of_test:Mine")).__name__ == "Mine"


@pytest.mark.parametrize(
    ("name", "message"),
    [
        (
            "postgres",
            "no service 'postgres', and no module postgres.py here; known are counter, files, objects, redis and your",
        ),
        ("no_such_module_of_ours:Mine", "No module named 'no_such_module_of_ours'; install what is missing"),
        ("types:MethodType", "name a class that is made without arguments"),
        ("json:Mine", "has no attribute 'Mine'"),
        ("json:JSONDecoder", "is no quorate.Service: it lacks execute"),
    ],
)
def test_what_is_no_service_is_refused_with_the_remedy(name: str, message: str) -> None:
    with pytest.raises(ConfigurationError, match=message):
        load_service(name)


def test_a_module_with_a_service_of_bytes_suggests_its_class(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "own_stock.py").write_text("from quorate import TableService\nclass Stock(TableService): ...")
    monkeypatch.syspath_prepend(tmp_path)

    with pytest.raises(ConfigurationError, match="Did you mean --service own_stock:Stock"):
        load_service("own_stock")


@pytest.mark.parametrize("base", ["TableService", "StoreService"])
def test_a_new_cluster_refuses_state_in_attributes(base: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    source = f"""
import quorate
class Plain(quorate.{base}):
    limit = 5
class Forgetful(Plain):
    def __init__(self):
        self.orders, self.count = [], 0
class Cached(Forgetful):
    def install(self, sequence_number, leaves):
        super().install(sequence_number, leaves)
        self.__init__()
"""
    (tmp_path / f"own_{base}.py").write_text(source)
    monkeypatch.chdir(tmp_path)
    refuse_unenforceable(f"own_{base}:Plain")
    refuse_unenforceable(f"own_{base}:Cached")
    with pytest.raises(ConfigurationError, match=r"lose changes to self\.count, self\.orders\."):
        refuse_unenforceable(f"own_{base}:Forgetful")
