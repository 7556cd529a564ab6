"""docs/guide/web.md: the examples for FastAPI and Django on a real cluster."""

from __future__ import annotations

import json
import os
import shutil
import socket
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any
from urllib.request import urlopen

import pytest

from support.deadlines import scaled

pytestmark = pytest.mark.processes
EXAMPLES = Path(__file__).parents[3] / "examples" / "web"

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
WSGI = """
import os

from django.conf import settings
from django.core.wsgi import get_wsgi_application

settings.configure(ROOT_URLCONF="urls", ALLOWED_HOSTS=["127.0.0.1"], SECRET_KEY="of a test")
django = get_wsgi_application()
import views

def application(request, respond):
    return django(request, lambda status, headers: respond(status, [*headers, ("Worker", str(os.getpid()))]))
"""


@pytest.fixture
def bank(start_cluster: Any, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for example in EXAMPLES.glob("*.py"):
        shutil.copy(example, tmp_path)
    files = {"urls": URLS, "fast": FASTAPI, "slow": DJANGO, "wsgi": WSGI}
    for name, source in files.items():
        (tmp_path / f"{name}.py").write_text(source)
    monkeypatch.chdir(tmp_path)
    start_cluster("--service", "bank", with_redis=False, directory=tmp_path / "bank-data").wait_until_up()


def test_the_examples_work_as_printed(bank: None) -> None:
    def run(name: str) -> list[str]:
        command = [sys.executable, f"{name}.py"]
        return subprocess.run(command, capture_output=True, text=True, timeout=60, check=True).stdout.splitlines()

    assert run("fast") == ["[5, 12]", "422"]
    assert run("slow") == ["{'balance': 5}", "{'balance': 12}", "{'balance': 13}"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("workers", "calls"),
    [(4, 60), pytest.param(32, 3000, marks=[pytest.mark.long, pytest.mark.timeout(1800)])],
    ids=["small", "full"],
)
def test_recycled_workers_of_gunicorn_lose_no_call(bank: None, tmp_path: Path, workers: int, calls: int) -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        address = f"http://127.0.0.1:{listener.getsockname()[1]}/accounts/ann/deposits"
        options = f"--preload --workers {workers} --max-requests 5 --timeout 0 --bind fd://{listener.fileno()}"
        command = [sys.executable, "-m", "gunicorn", *options.split(), "wsgi"]
        server = subprocess.Popen(command, env=os.environ | {"HOME": str(tmp_path)}, pass_fds=[listener.fileno()])

    def deposit(_: int) -> tuple[int, str]:
        with urlopen(address, b"amount=1", timeout=scaled(60)) as response:
            return json.load(response)["balance"], response.headers["Worker"]

    try:
        with ThreadPoolExecutor(workers) as pool:
            balances, processes = zip(*pool.map(deposit, range(calls)), strict=True)
    finally:
        server.terminate()
        server.wait(scaled(60))
    assert sorted(balances) == list(range(1, calls + 1))
    assert len(set(processes)) > 2 * workers
