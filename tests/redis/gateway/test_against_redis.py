"""The same bytes to a real redis-server 7.0.15 and to the gateway: the same bytes come back."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Any

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

Talk = Callable[[int, bytes], bytes]

TRANSCRIPTS = {
    "auth": "AUTH x|AUTH default x|AUTH bob x|AUTH|AUTH a b c|AUTH default",
    "hello": "HELLO|HELLO 2|HELLO 3|HELLO 4|HELLO x|HELLO 1|HELLO 3 FOO|HELLO 3 SETNAME|HELLO 3 AUTH default|HELLO",
    "hello with options": "HELLO 3 AUTH default pw SETNAME bob|CLIENT GETNAME|HELLO 2 SETNAME eve AUTH default x",
    "hello refused changes nothing": "HELLO 3 AUTH bob pw SETNAME eve|HELLO 3 SETNAME 'a b'|CLIENT GETNAME|GET absent",
    "select": "SELECT|SELECT 16|SELECT -1|SELECT abc|SELECT 99999999999|SELECT 99999999999999999999|SELECT 015",
    "select separates": "SET k 0|SELECT 1|GET k|SET k 1|SELECT 0|GET k|SELECT 1|GET k",
    "client": "CLIENT|CLIENT FOO|CLIENT ID x|CLIENT GETREDIR|CLIENT TRACKINGINFO|HELLO 3|CLIENT TRACKINGINFO",
    "client name": "CLIENT SETNAME 'a b'|CLIENT SETNAME a|CLIENT GETNAME|CLIENT SETNAME ''|CLIENT GETNAME",
    "client name, RESP3": "HELLO 3|CLIENT GETNAME|client setname x|CLIENT getname",
    "client list": "CLIENT LIST ID 999999|CLIENT LIST TYPE x|CLIENT LIST ID x|CLIENT LIST ID 0|CLIENT LIST foo",
    "client list of other types": "CLIENT LIST TYPE|CLIENT LIST TYPE pubsub|HELLO 3|CLIENT LIST TYPE replica",
    "client switches": "CLIENT NO-EVICT on|CLIENT NO-EVICT x|CLIENT NO-EVICT|CLIENT REPLY x|CLIENT LIST ID",
    "reply off": "CLIENT REPLY OFF|SET k 1|GET k|FOO|CLIENT FOO|SELECT|CLIENT REPLY ON|GET k",
    "reply skip": "CLIENT REPLY SKIP|SET k 1|GET k|CLIENT REPLY SKIP|CLIENT REPLY SKIP|SET k 2|GET k",
    "reply skip, then on": "CLIENT REPLY SKIP|CLIENT REPLY ON|GET k",
    "reply skip while off": "CLIENT REPLY OFF|CLIENT REPLY SKIP|GET k|GET k|CLIENT REPLY ON|GET k",
    "reply skip of multi": "CLIENT REPLY SKIP|MULTI|SET k 1|EXEC|GET k",
    "reply off in multi": "MULTI|SET k 1|CLIENT REPLY OFF|SET k 2|EXEC|GET k|CLIENT REPLY ON|GET k",
    "reply skip in multi": "MULTI|CLIENT REPLY SKIP|SET k 2|EXEC|GET k|GET k",
    "reply on in multi": "CLIENT REPLY OFF|MULTI|GET k|CLIENT REPLY ON|GET k|EXEC|GET k",
    "reply skip and on in multi": "MULTI|CLIENT REPLY SKIP|CLIENT REPLY ON|EXEC|GET k|GET k",
    "multi": "MULTI|SET k 1|INCR k|GET k|EXEC|GET k",
    "multi, RESP3": "HELLO 3|MULTI|GET absent|SET k 1|EXEC",
    "multi, empty": "MULTI|EXEC|MULTI|DISCARD",
    "multi nested": "MULTI|MULTI|WATCH a|SET k 1|EXEC",
    "multi, errors of execution": "SET k x|MULTI|INCR k|SET k 2|INCR k|EXEC|GET k",
    "multi, errors of form": "MULTI|SET k|EXEC|GET k|MULTI|FOO bar baz|SET k 1|EXEC|GET k|EXEC",
    "multi, client errors of form": "MULTI|CLIENT FOO|EXEC|MULTI|CLIENT SETNAME|EXEC|MULTI|SELECT|EXEC|MULTI|AUTH|EXEC",
    "multi, wrong exec": "MULTI|SET k 1|EXEC x|GET k|EXEC|EXEC x",
    "multi, wrong discard": "MULTI|SET k 1|DISCARD x|EXEC|GET k|DISCARD|DISCARD x",
    "multi, wrong watch": "MULTI|WATCH|EXEC|MULTI|UNWATCH x|EXEC|MULTI|MULTI x|EXEC|MULTI|RESET x|EXEC",
    "multi, session commands": "MULTI|SET k 1|CLIENT SETNAME a|GET k|AUTH x|UNWATCH|SELECT 99|CLIENT GETNAME|EXEC",
    "multi, only session commands": "MULTI|CLIENT SETNAME bob|CLIENT GETNAME|EXEC|CLIENT GETNAME",
    "multi, select": "MULTI|SET k 0|SELECT 1|SET k 1|GET k|EXEC|GET k|SELECT 0|GET k",
    "multi, select then discard": "SET k 0|MULTI|SELECT 1|DISCARD|GET k",
    "multi, hello is last": "MULTI|GET k|HELLO 3|EXEC|GET k",
    "multi, discard": "MULTI|SET k 1|DISCARD|GET k|DISCARD|EXEC",
    "multi, reset": "MULTI|SET k 1|RESET|EXEC|GET k",
    "multi, quit": "MULTI|SET k 1|QUIT|EXEC",
    "multi, quit with arguments": "MULTI|QUIT a b",
    "pops that need not wait": "RPUSH a 1 2 3 4|BLPOP b a 0|BRPOP a 0|BLMOVE a b LEFT RIGHT 0|BRPOPLPUSH b a 0|DEL b",
    "pops of several": "RPUSH a 1 2 3 4|BLMPOP 0 2 b a RIGHT COUNT 3|LMPOP 2 b a LEFT COUNT 9|LMPOP 1 a LEFT|LLEN a",
    "sorted pops": "ZADD a 1 x 2.5 y 3 z 4 w|BZPOPMIN b a 0|BZPOPMAX a 0|BZMPOP 0 2 b a MAX COUNT 9|ZMPOP 1 a MIN",
    "sorted pops, RESP3": "HELLO 3|ZADD a 1 x 2.5 y 3 z 4 w|BZPOPMIN b a 0|BZPOPMAX a 0|BZMPOP 0 2 b a MAX COUNT 9",
    "pops in multi": "MULTI|BLPOP a 0|BLMOVE a b LEFT LEFT 0|BRPOPLPUSH a b 0|BZPOPMIN a 0|BLMPOP 0 1 a LEFT|EXEC",
    "pops in multi, RESP3": "HELLO 3|MULTI|BLPOP a 0|BLMOVE a b LEFT LEFT 0|BZMPOP 0 1 a MIN|LMPOP 1 a LEFT|EXEC",
    "pops, wrong form": "BLPOP a|BLMOVE a b LEFT 0|MULTI|BLPOP a|EXEC|BLMPOP 0 1 a|LMPOP 1 a|BLMOVE a b UP LEFT 0",
    "pops, too short": "BLMPOP|BLMPOP 0|BLMPOP 0 2|BZMPOP 0 1|BZMPOP 0|BLPOP|BLPOP a|BLMOVE a|BLMPOP 0 x a UP",
    "pops, wrong timeouts": "BLPOP a x|BLPOP a -1|BLPOP a inf|BLPOP a nan|BLPOP a 1e400|BLPOP a 1e16|BLPOP a -0.1",
    "pops, wrong numbers": "LMPOP 0 a LEFT|LMPOP x a LEFT|LMPOP 2 a LEFT|LMPOP 1 a LEFT COUNT 0|LMPOP 1 a LEFT COUNT",
    "pops, wrong options": "LMPOP 1 a UP|LMPOP 1 a LEFT COUNT 1 COUNT 1|LMPOP 1 a LEFT FOO 1|BLMPOP x 1 a LEFT COUNT x",
    "pops of another type": "SET a 1|BLPOP a 0|BLMOVE a b LEFT LEFT 0|BZPOPMIN a 0|RPUSH l 1|BLMOVE l a LEFT LEFT 0",
    "subscribe": "SUBSCRIBE a b a|PING|PING x|PING x y|GET k|FOO|UNSUBSCRIBE a|PSUBSCRIBE a*|UNSUBSCRIBE|GET k",
    "subscribe, RESP3": "HELLO 3|SUBSCRIBE a b|PING|GET k|UNSUBSCRIBE a b|UNSUBSCRIBE|SSUBSCRIBE c|SUNSUBSCRIBE",
    "subscribe, wrong form": "SUBSCRIBE|PSUBSCRIBE|PUBLISH a|PUBSUB|PUBSUB foo|PUBSUB NUMPAT x|PUBSUB CHANNELS a b",
    "subscribe, reset": "SUBSCRIBE a|RESET|GET k|PUBSUB CHANNELS|PUBSUB NUMSUB a|PUBSUB NUMPAT",
    "pubsub": "HELLO 3|SUBSCRIBE ab|PSUBSCRIBE a* b*|PUBSUB CHANNELS b*|PUBSUB NUMSUB ab c|PUBSUB NUMPAT",
    "pubsub, sharded": "HELLO 3|SSUBSCRIBE ab|PUBSUB SHARDCHANNELS|PUBSUB SHARDNUMSUB ab c|PUBSUB CHANNELS",
    "publish to nobody": "PUBLISH a x|SPUBLISH a x|MULTI|PUBLISH a x|EXEC|PUBSUB NUMSUB|PUBSUB SHARDNUMSUB",
    "watch, untouched": "WATCH k|MULTI|SET k 1|EXEC|GET k",
    "watch, touched": "WATCH k|SET k 0|MULTI|SET k 1|EXEC|GET k|MULTI|SET k 1|EXEC",
    "watch, came and went": "WATCH k|SET k 0|DEL k|MULTI|SET k 1|EXEC|GET k",
    "watch, was absent and is": "DEL k|WATCH k|MULTI|SET k 1|EXEC|GET k",
    "watch, touched, RESP3": "HELLO 3|WATCH k|SET k 0|MULTI|SET k 1|EXEC|GET k",
    "watch, touched, empty": "WATCH k|SET k 0|MULTI|EXEC",
    "watch, touched, session commands": "WATCH k|SET k 0|MULTI|CLIENT SETNAME bob|SELECT 1|EXEC|CLIENT GETNAME|GET k",
    "watch, touched, broken": "WATCH k|SET k 0|MULTI|FOO|EXEC|MULTI|EXEC",
    "watch, touched, unwatch": "WATCH k|SET k 0|UNWATCH|MULTI|SET k 1|EXEC",
    "watch, touched, unwatch in multi": "WATCH k|SET k 0|MULTI|UNWATCH|EXEC|MULTI|EXEC",
    "watch, touched, discard": "WATCH k|SET k 0|MULTI|DISCARD|MULTI|SET k 1|EXEC",
    "watch, touched, reset": "WATCH k|SET k 0|RESET|MULTI|SET k 1|EXEC",
    "watch, other database": "WATCH k|SELECT 1|SET k 0|MULTI|GET k|EXEC|WATCH k|SELECT 0|SET k 1|MULTI|GET k|EXEC",
    "watch, other database touched": "SELECT 1|WATCH k|SET k 0|SELECT 0|MULTI|GET k|EXEC",
    "watch, first version counts": "WATCH k|SET k 0|WATCH k|MULTI|EXEC|WATCH k k j|WATCH j k|MULTI|EXEC",
    "watch, wrong": "WATCH|UNWATCH x|UNWATCH",
    "reset": "HELLO 3|SELECT 1|CLIENT SETNAME bob|RESET|CLIENT GETNAME|SET k 0|SELECT 1|GET k|RESET x",
    "reset while off": "CLIENT REPLY OFF|GET k|RESET|GET k",
    "quit": "SET k 1|QUIT|SET k 2",
    "security": "POST / HTTP/1.1|GET k",
    "security, header": "Host: localhost|GET k",
    "acl": "ACL WHOAMI|ACL USERS|ACL LIST|ACL GETUSER default|ACL GETUSER x|HELLO 3|ACL GETUSER default|ACL GETUSER x",
    "acl, categories": "ACL CAT|ACL CAT x|ACL DELUSER x|ACL DELUSER default|ACL FOO|ACL|ACL GENPASS x|ACL GENPASS 5000",
    "acl, dryrun": "ACL DRYRUN default GET a|ACL DRYRUN x GET a|ACL DRYRUN default FOO a|ACL DRYRUN default GET",
    "acl, log": "ACL LOG RESET|ACL LOG|ACL LOG x|ACL LOG 5",
    "tracking": "CLIENT TRACKING ON|CLIENT TRACKINGINFO|CLIENT GETREDIR|CLIENT TRACKING ON BCAST|CLIENT TRACKING OFF"
    "|CLIENT TRACKINGINFO|CLIENT TRACKING ON OPTIN NOLOOP|CLIENT CACHING NO|CLIENT CACHING x|CLIENT CACHING YES"
    "|CLIENT TRACKINGINFO|CLIENT TRACKING ON OPTOUT|CLIENT TRACKING OFF REDIRECT 99999|CLIENT TRACKING OFF FOO"
    "|CLIENT TRACKING OFF OPTIN|CLIENT GETREDIR",
    "tracking, prefixes": "HELLO 3|CLIENT TRACKING ON BCAST PREFIX b PREFIX c|CLIENT TRACKING ON BCAST PREFIX d"
    "|CLIENT TRACKING ON BCAST PREFIX dd|CLIENT TRACKINGINFO|RESET|CLIENT TRACKINGINFO",
    "tracking, errors": "CLIENT TRACKING ON BCAST PREFIX a PREFIX ab|CLIENT TRACKING ON PREFIX a|CLIENT TRACKING FOO"
    "|CLIENT TRACKING ON OPTIN OPTOUT|CLIENT TRACKING ON BCAST OPTIN|CLIENT TRACKING ON FOO|CLIENT CACHING YES"
    "|CLIENT TRACKING ON REDIRECT 99999|CLIENT TRACKING ON REDIRECT x|CLIENT TRACKING ON REDIRECT|CLIENT TRACKING",
    "setuser": "ACL SETUSER u|ACL LIST|ACL SETUSER u on nopass +get -@geo %R~a* ~b* &c|ACL GETUSER u|ACL USERS"
    "|ACL SETUSER u -get +@all|ACL LIST|ACL DELUSER u u x|ACL SETUSER u on nopass|HELLO 3|ACL GETUSER u|ACL DELUSER u",
    "setuser, errors": "ACL SETUSER u +nosuch|ACL SETUSER u +@nosuch|ACL SETUSER u #12|ACL SETUSER u <x|ACL SETUSER u x"
    "|ACL SETUSER u allkeys ~x|ACL SETUSER u allchannels &x|ACL SETUSER 'a b' on|ACL DELUSER u",
    "rules": "ACL SETUSER u on >pw +get +mget +multi +exec +publish +psubscribe +config +client +@write ~a* %R~b* &c*"
    "|AUTH u x|AUTH u pw|ACL WHOAMI|GET a|GET c|GET b|SET b 1|SET a 1|MGET a b c|LPUSH x 1|RENAME a b|FOO|GET"
    "|PUBLISH x y|PUBLISH c y|SELECT 1|MULTI|GET a|GET c|EXEC|MULTI|GET a|EXEC|BITOP AND a a b"
    "|PSUBSCRIBE d*|PSUBSCRIBE c|PSUBSCRIBE c*|PING|RESET|ACL DELUSER u",
    "rules change": "ACL SETUSER u on nopass allcommands allkeys|AUTH u x|GET a|ACL SETUSER u -get ~*|GET a"
    "|ACL SETUSER u off|SET a 1|AUTH u x|RESET|ACL SETUSER u reset|ACL DELUSER u",
    "wait": "SET k 1|WAIT 0 x|WAIT 0 -1|WAIT x 0|WAIT 0",
    "kill": "CLIENT KILL 1.2.3.4:5|CLIENT KILL ID 99999|CLIENT KILL ID x|CLIENT KILL ID 0|CLIENT KILL TYPE x",
    "kill, filters": "CLIENT KILL ID 99 FOO 1|CLIENT KILL SKIPME maybe|CLIENT KILL ADDR|CLIENT KILL USER default ID 9",
    "unblock": "CLIENT UNBLOCK 99999|CLIENT UNBLOCK x|CLIENT UNBLOCK 99999 ERROR|CLIENT UNBLOCK 9 FOO|CLIENT UNBLOCK",
    "pause": "CLIENT PAUSE x|CLIENT PAUSE -1|CLIENT PAUSE 0|CLIENT PAUSE 0 foo|CLIENT UNPAUSE|CLIENT UNPAUSE x|GET k",
    "slowlog": "SLOWLOG RESET|SLOWLOG LEN|SLOWLOG GET|SLOWLOG GET -2|SLOWLOG GET x|SLOWLOG FOO|SLOWLOG|SLOWLOG HELP",
    "latency": "LATENCY RESET|LATENCY LATEST|LATENCY HISTORY command|LATENCY FOO|LATENCY HISTORY|LATENCY RESET x",
    "getkeys": "COMMAND GETKEYS MSET a 1 b 2|COMMAND GETKEYS EVAL x 2 a b c|COMMAND GETKEYS GET|COMMAND GETKEYS FOO a",
    "getkeys, others": "COMMAND GETKEYS XREAD COUNT 2 STREAMS a b 0 0|COMMAND GETKEYS ZUNIONSTORE d 2 a b WEIGHTS 1 2",
    "getkeys, errors": "COMMAND GETKEYS PING x|COMMAND GETKEYS SET a|COMMAND GETKEYS CONFIG GET a|COMMAND FOO",
    "getkeysandflags": "COMMAND GETKEYSANDFLAGS LMOVE a b left left|COMMAND GETKEYSANDFLAGS SORT a STORE b|HELLO 3"
    "|COMMAND GETKEYSANDFLAGS SET a b|COMMAND GETKEYSANDFLAGS SET a b GET|COMMAND GETKEYSANDFLAGS BITFIELD a GET u8 0",
    "command info": "COMMAND INFO lmove xread mset foo|HELLO 3|COMMAND INFO lmove georadius zunionstore foo",
    "command list": "COMMAND LIST FOO|COMMAND LIST FILTERBY FOO x|COMMAND LIST FILTERBY MODULE x|COMMAND COUNT x",
    "config, errors": "CONFIG|CONFIG FOO|CONFIG GET|CONFIG SET timeout|CONFIG SET timeout x|CONFIG SET timeout -1",
    "config": "CONFIG SET timeout 70 slowlog-max-len 5|CONFIG GET timeout|CONFIG SET timeout 0 slowlog-max-len 128"
    "|CONFIG SET timeout 1 timeout 2|CONFIG GET timeout|CONFIG RESETSTAT|CONFIG REWRITE|HELLO 3|CONFIG GET timeout",
    "replicaof": "REPLICAOF NO ONE|SLAVEOF no one|REPLICAOF a|CLUSTER INFO|READONLY|ASKING|MODULE LIST|MODULE FOO",
    "inline": "  set  k \"a b\\x00\\n\"|get k|GET 'k'||   |sEt k ''|GET k",
    "unknown": "FOO|FOO bar|'' a|\"a\\r\\nb\" c",
    "unbalanced": "GET k|GET 'k|GET k",
    "unbalanced, word": 'GET "k"x|GET k',
}

RAW_TRANSCRIPTS = {
    "empty": b"*0\r\n*-1\r\n\r\n\n*1\r\n$3\r\nFOO\r\n",
    "bare line feed": b"GET k\nGET k\n",
    "array and inline": b"*2\r\n$3\r\nGET\r\n$1\r\nk\r\nGET k\r\n*3\r\n$3\r\nset\r\n$1\r\nk\r\n$2\r\n\r\n\r\nGET k\r\n",
    "no dollar": b"GET k\r\n*1\r\nGET\r\nGET k\r\n",
    "line end for dollar": b"*1\r\n\r\n",
    "line feed for dollar": b"*1\r\n\n\r\n",
    "high byte for dollar": b"*1\r\n\xff\r\n",
    "count is no number": b"*x\r\n",
    "count is empty": b"*\r\n",
    "count has a sign": b"*+1\r\n",
    "count has a zero": b"*01\r\n",
    "count is minus zero": b"*-0\r\n",
    "count is too small": b"*-9223372036854775809\r\n",
    "count is small": b"*-9223372036854775808\r\nGET k\r\n",
    "count is large": b"*2147483648\r\n",
    "length is negative": b"*1\r\n$-1\r\n",
    "length is no number": b"*1\r\n$x\r\n",
    "length has a zero": b"*1\r\n$03\r\nGET\r\n",
    "length is large": b"*1\r\n$536870913\r\n",
    "second length": b"*2\r\n$3\r\nGET\r\n$x\r\n",
    "error in multi": b"MULTI\r\nGET k\r\n*1\r\n$x\r\n",
    "error while off": b"CLIENT REPLY OFF\r\n*1\r\n$x\r\n",
    "sloppy line ends": b"*2\rx$3\rxGETab$1\r\nkcdGET k\r\n",
    "nul hides the rest": b"GET k\r\nGE\0T k\r\nGET k\r\n",
    "nul in a count": b"*1\0\r\n$3\r\nGET\r\n",
    "incomplete": b"GET k\r\n*2\r\n$3\r\nGET\r\n$1\r\n",
    "inline too long": b"x" * 70_000,
    "count too long": b"*" + b"1" * 70_000,
    "length too long": b"*1\r\n$" + b"1" * 70_000,
    "name is empty": b"*1\r\n$0\r\n\r\n*2\r\n$0\r\n\r\n$1\r\na\r\n",
    "unknown and long": b"*3\r\n$200\r\n"
    + b"n" * 200
    + b"\r\n$100\r\n"
    + b"a" * 100
    + b"\r\n$100\r\n"
    + b"b" * 100
    + b"\r\n",
    "unknown in multi": b"MULTI\r\n*2\r\n$4\r\nF\nOO\r\n$3\r\na\0b\r\nEXEC\r\n",
    "unknown subcommand": b"*2\r\n$6\r\nCLIENT\r\n$200\r\n" + b"s" * 200 + b"\r\n*2\r\n$6\r\nCLIENT\r\n$3\r\na\nb\r\n",
}


def without_numbers_of_the_run(replies: bytes) -> bytes:
    """The id of the connection, which HELLO tells, is another in each run. And the gateway reports a later version."""
    replies = replies.replace(b"version\r\n$6\r\n7.0.15\r\n", b"version\r\n$5\r\n7.4.7\r\n")
    return re.sub(rb"(\$2\r\nid\r\n):\d+", rb"\1:0", replies)


def lines(transcript: str) -> bytes:
    """The transcript as inline commands."""
    return b"".join(line.encode() + b"\r\n" for line in transcript.split("|"))


def assert_same(talk: Talk, redis_port: int, gateway: Any, sent: bytes) -> None:
    expected = without_numbers_of_the_run(talk(redis_port, sent))

    assert without_numbers_of_the_run(talk(gateway.port, sent)) == expected


@pytest.mark.parametrize("transcript", TRANSCRIPTS.values(), ids=TRANSCRIPTS)
def test_inline_transcripts(talk: Talk, redis_port: int, gateway: Any, transcript: str) -> None:
    assert_same(talk, redis_port, gateway, lines(transcript))


@pytest.mark.parametrize("sent", RAW_TRANSCRIPTS.values(), ids=RAW_TRANSCRIPTS)
def test_raw_transcripts(talk: Talk, redis_port: int, gateway: Any, sent: bytes) -> None:
    assert_same(talk, redis_port, gateway, sent)


STEPS = (
    "MULTI|MULTI|EXEC|EXEC|DISCARD|WATCH k|WATCH k j|UNWATCH|SET k 1|SET j x|INCR k|INCR j|GET k|GET j|SELECT 1"
    "|SELECT 0|SELECT 77|RESET|HELLO 2|FOO x|SET k|EXEC x|CLIENT GETNAME|CLIENT SETNAME a|CLIENT REPLY ON"
    "|CLIENT REPLY OFF|CLIENT REPLY SKIP|CLIENT FOO"
)


@settings(max_examples=150, suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(st.lists(st.sampled_from(STEPS.split("|")), max_size=25))
def test_any_session(talk: Talk, redis_port: int, gateway: Any, script: list[str]) -> None:
    assert talk(redis_port, b"FLUSHALL\r\n") == b"+OK\r\n"
    gateway.call(gateway.invoker.reset)

    assert_same(talk, redis_port, gateway, lines("|".join(script)))
