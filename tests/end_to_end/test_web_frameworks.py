"""docs/guide/web.md: the examples for FastAPI and Django on a real cluster."""

from __future__ import annotations

import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

pytestmark = pytest.mark.processes
EXAMPLES = Path(__file__).parents[2] / "examples" / "web"

FASTAPI = """
from fastapi.testclient import TestClient
from main import app

with TestClient(app) as browser:
    print([browser.post("/accounts/ann/deposits", params={"amount": amount}).json() for amount in (5, 7)])
    print(browser.post("/accounts/ann/deposits", params={"amount": "much"}).status_code)
"""
DJANGO = """
import os

import django
from django.conf import settings

settings.configure(ROOT_URLCONF="urls", ALLOWED_HOSTS=["testserver"], SECRET_KEY="of a test")
django.setup()

import views
from django.test import Client

def deposit(amount):
    return Client().post("/accounts/bob/deposits", {"amount": amount}).json()

print(deposit(5))
if os.fork() == 0:  # a worker
    print(deposit(7), flush=True)
    os._exit(0)
os.wait()
print(deposit(1))
views.cluster.close()
"""
URLS = """
from django.urls import path
from views import deposit

urlpatterns = [path("accounts/<str:name>/deposits", deposit)]
"""


def test_the_examples_work_as_printed(start_cluster: Any, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for example in EXAMPLES.glob("*.py"):
        shutil.copy(example, tmp_path)
    files = {"urls": URLS, "fast": FASTAPI, "slow": DJANGO}
    for name, source in files.items():
        (tmp_path / f"{name}.py").write_text(source)
    monkeypatch.chdir(tmp_path)
    start_cluster("--service", "bank", with_redis=False, directory=tmp_path / "bank-data").wait_until_up()

    def run(name: str) -> list[str]:
        command = [sys.executable, f"{name}.py"]
        return subprocess.run(command, capture_output=True, text=True, timeout=60, check=True).stdout.splitlines()

    assert run("fast") == ["[5, 12]", "422"]
    assert run("slow") == ["{'balance': 5}", "{'balance': 12}", "{'balance': 13}"]
