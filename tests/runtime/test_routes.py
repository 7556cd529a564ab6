"""Which of a client's links gets a reply."""

from quorate.messages.protocol import Reply, Request
from quorate.messages.reads import Await, Read, ReadReply
from quorate.runtime.open_links import Roster
from quorate.runtime.routes import BROADCAST_MAX, READ_ROUTES

KEY = b"c" * 32


def test_sess_5_a_reply_goes_to_the_link_that_asked(links):
    roster, connected = Roster(), [links.client(KEY) for _ in range(BROADCAST_MAX + 1)]
    for link in connected:
        roster.add(link)
    exchanges = [
        (Request(KEY, 0, 7, ()), Reply(0, KEY, 0, 7, 1, (), 0)),
        (Request(KEY, 0, 8, ()), Reply(0, KEY, 0, 8, 1, (), 0)),
        (Request(KEY, 7, 1, (b"x",)), Reply(0, KEY, 7, 2, 0, (), 0)),
        (Await(KEY, 7, b"x", bytes(32)), ReadReply(KEY, 7, 0, (), 0)),
        (Read(KEY, 8, (b"x",)), ReadReply(KEY, 8, 0, (), 0)),
    ]

    def receivers():
        return [list(roster.receivers(reply)) for _, reply in exchanges]

    for link, (message, _) in zip(connected, exchanges, strict=False):
        roster.learn_route(link, message)
    assert receivers() == [[link] for link in connected[:5]]

    for nonce in range(2 * READ_ROUTES):
        roster.learn_route(connected[-1], Read(KEY, 100 + nonce, (b"x",)))
    assert receivers() == [*([link] for link in connected[:4]), []]

    roster.remove(connected[0])
    assert receivers()[0] == connected[1:], "few enough links for a broadcast"
