"""Requests in the spellings that the HTTP gateway has documented, and what a gateway answers to them.

`python tests/public/routes.py URL > tests/public/COMMIT.json` records those of a new cluster that serves `SOURCE`.
"""

import json
import sys

import httpx

SOURCE = """
from dataclasses import dataclass
from datetime import date, datetime, timedelta
from decimal import Decimal
from enum import Enum
from typing import Literal, NamedTuple
from uuid import UUID
from pydantic import BaseModel, Field
import quorate

State = Enum("State", {"OPEN": "open", "PAID": "paid"})

class Spot(NamedTuple):
    row: int
    seat: int = 0

@dataclass
class Debit:
    amount: Decimal
    state: State = State.OPEN

@dataclass
class Note:
    data: bytes
    kind: Literal["a", "b"] = "a"

class Size(BaseModel):
    size_bytes: int = Field(le=10)

@quorate.replicated
class Shop:
    total: int = 0

    def add(self, amount: int = 1) -> int:
        if amount < 0:
            raise ValueError("negative")
        self.total += amount
        return self.total

    def put(self, lines: list[Debit | Note], size: Size | None = None) -> tuple[list[Debit | Note], Size | None]:
        return lines, size

    def tally(self, sums: dict[str, Decimal], spots: dict[date, Spot]) -> tuple[dict[str, Decimal], dict[date, Spot]]:
        return sums, spots

    @quorate.reads
    def echo(
        self, text: str = "", number: int | None = None, ratio: float = 0.0, on: bool = False, tags: list[str] = [],
        ids: set[UUID] = set(), at: datetime | None = None, span: timedelta | None = None, line: Debit | None = None,
        spot: Spot | None = None, state: State = State.OPEN, price: Decimal = Decimal(0),
    ) -> dict:
        return {name: value for name, value in locals().items() if value and name != "self"}
"""
KEY = {"idempotency-key": "k", "quorate-keep": "600"}
REQUESTS = [
    ("POST /Shop/a/add", None),
    ("POST /Shop/a/add", '{"amount": "12"}'),
    ("POST /Shop/a/b%20%C3%A9/add", '{"amount": 9007199254740993}'),
    ("POST /Shop/a/add", '{"amount": 2}', KEY),
    ("POST /Shop/a/add", '{"amount":2}', KEY | {"idempotency-key": '"k"'}),
    ("POST /Shop/a/add", '{"amount": 3}', KEY),
    ("POST /Shop/a/add", '{"amount": 0}', {"quorate-receipt": "true"}),
    ("POST /Shop/a/add", '{"amount": -1}'),
    ("POST /Shop/a/add", '{"amount": true}'),
    ("POST /Shop/a/add", "{"),
    ("POST /Shop/a/add", "{}", {"content-type": "text/plain"}),
    ("POST /Shop/a/add", "{}", {"origin": "https://other.example"}),
    ("POST /Shop/a/steal", "{}"),
    ("GET /Shop/a/add", None),
    ("DELETE /Shop/a/add", None),
    ("POST /quorate.Counter/a/add", "{}"),
    ("POST /Shop/a/put", '{"lines": [{"amount": 1.10, "state": "paid"}, {"$type": "Debit", "amount": "2"}]}'),
    ("POST /Shop/a/put", '{"lines": [{"data": "é"}, {"data": {"base64": "/w=="}}], "size": {"size_bytes": 1}}'),
    ("POST /Shop/a/put", '{"lines": [], "size": {"size_bytes": 11}}'),
    ("POST /Shop/a/tally", '{"sums": [["a", 1]], "spots": {"2030-01-31": {"row": 1}}}'),
    ("POST /Shop/a/tally", '{"sums": {}, "spots": [["2030-01-31", [1, 2]]]}'),
    ("GET /Shop/a/echo?text=1.10&number=12&ratio=inf&on=true&price=1.10&state=paid", None),
    ('GET /Shop/a/echo?text=a+b%26%C3%A9&number=null&ratio=1.5&price="2.50"&state="PAID"', None),
    ('GET /Shop/a/echo?tags=["a","b"]&ids=["123e4567-e89b-12d3-a456-426614174000"]', None),
    ('GET /Shop/a/echo?tags=[]&at="2030-01-31T12:30:00%2B02:00"&span=P1DT30S', None),
    ('GET /Shop/a/echo?at=2030-01-31T12:30:00&line={"amount":1}&spot=[1,2]', None),
    ('GET /Shop/a/echo?spot={"row":3}', None),
    ("GET /Shop/a/echo?number=1&number=2", None),
    ("GET /Shop/a/echo?unknown=1", None),
    ("GET /Shop/a/echo?number=7", None, {"accept": "text/event-stream"}),
    ("GET /openapi.json", None),
]


def answer(client, line, body, headers=()):
    """The status, the media type, and what a program may rely on in the body, or in the first event."""
    with client.stream(
        *line.split(), content=body, headers={"content-type": "application/json", **dict(headers)}
    ) as got:
        found = json.loads(next(got.iter_lines()).removeprefix("data:"))
    if "paths" in found:
        found = {path: [one["operationId"] for one in verbs.values()] for path, verbs in found["paths"].items()}
    if "errors" in found:
        found["errors"] = [error["place"] for error in found["errors"]]
    found = {name: bool(value) if name in ("title", "detail", "receipt") else value for name, value in found.items()}
    return {"request": line, "code": got.status_code, "media": got.headers["content-type"], **found}


def answers(url):
    with httpx.Client(base_url=url, timeout=120, trust_env=False) as client:
        return [answer(client, *request) for request in REQUESTS]


if __name__ == "__main__":
    print("[", ",\n".join(map(json.dumps, answers(sys.argv[1]))), "]", sep="\n")
