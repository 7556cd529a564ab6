"""Which advice a client follows."""

from quorate.client.advice import Advice
from quorate.messages.reads import ADVICE_LASTS, ADVICE_NONCE, ReadReply


def advised(*limits):
    advice = Advice(4)
    for replica, limit in limits:
        advice.receive(ReadReply(bytes(32), ADVICE_NONCE, limit, (), replica), 0)
    return advice


def test_one_replica_cannot_slow_a_client():
    assert advised((0, 1), (0, 1)).limit(0) is None
    assert advised((0, 1), (1, 20), (2, 30)).limit(0) == 20


def test_advice_never_stops_a_client_and_expires():
    advice = advised((0, 0), (1, 0))
    assert advice.limit(ADVICE_LASTS - 1) == 1
    assert advice.limit(ADVICE_LASTS) is None
