from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from bank import Account
from fastapi import FastAPI

import quorate


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[None]:
    async with quorate.connect("bank-data/client") as app.state.cluster:
        yield


app = FastAPI(lifespan=lifespan)


@app.post("/accounts/{name}/deposits")
async def deposit(name: str, amount: int) -> int:
    account = app.state.cluster.open(Account, name)
    return await quorate.aio(account.deposit)(amount)
