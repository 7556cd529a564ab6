from bank import Account
from django.http import HttpRequest, JsonResponse

import quorate

cluster = quorate.connect_sync("bank-data/client")


def deposit(request: HttpRequest, name: str) -> JsonResponse:
    account = cluster.open(Account, name)
    return JsonResponse({"balance": account.deposit(int(request.POST["amount"]))})
