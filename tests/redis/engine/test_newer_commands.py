"""What Redis has gained since 7.0, beside Redis 8.8 and Valkey 9.1, and in a state of format 5."""

from __future__ import annotations

import re
from contextlib import closing
from random import Random

import pytest

from quorate.redis.engine import Pipeline, Transaction, encode_operation
from quorate.redis.engine.operation import Waiting
from support.redis.listening import Follower, Listener
from support.redis.random_commands import NEWER_TEMPLATES, random_command
from support.redis.replies import check_reply, parsed_reply
from support.redis.subjects import SINCE_7_4, Subject, command
from support.samples import short_and_long

REWORDED = re.compile(rb"(?<=Unbalanced ).*|, IFNE, IFDEQ, or IFDNE")
"""Quorate keeps the older text of an error, and names only the conditions that it has."""


def beside(oracle, protocol=2):
    oracle.start_over(protocol)
    subject = Subject(protocol)
    seconds, microseconds = parsed_reply(oracle.ask("TIME"))
    subject.time = int(seconds) * 1_000_000 + int(microseconds)
    return subject


@pytest.mark.parametrize("family", NEWER_TEMPLATES)
@pytest.mark.parametrize("protocol", [2, 3])
@pytest.mark.parametrize("seeds", short_and_long(4, 60))
def test_replies_and_notifications_are_those_of_redis(family, protocol, seeds, newer_server):
    oracle = newer_server()
    own = {template.split()[0] for template in NEWER_TEMPLATES[family]} | {"RENAME", "DEL", "COPY", "EXISTS", "DBSIZE"}
    with closing(Listener(oracle.port, oracle)) as listener:
        for seed in range(seeds):
            subject, choose = beside(oracle, protocol), Random(f"{family} {protocol} {seed}").choice
            follower = Follower(subject)
            for each in (subject, oracle):
                each.ask("CONFIG", "SET", "notify-keyspace-events", "KEAn")
            for _ in range(700):
                words = random_command(choose, family)
                if words[0] in own:
                    arguments = [word.encode("latin-1") for word in words]
                    expected, found = oracle.ask(*arguments), subject.ask(*arguments)
                    name = "HSCAN NOVALUES" if words[0] == "HSCAN" and "NOVALUES" in words else words[0]
                    if expected != b"-ERR invalid cursor\r\n":  # Redis 7.0 takes "" and -1 for cursors
                        check_reply(name, REWORDED.sub(b"", expected), REWORDED.sub(b"", found), words)
                    assert follower.heard() == listener.heard(), words


def test_conditions_are_those_of_valkey(newer_server):
    oracle = newer_server("valkey")
    subject, choose = beside(oracle), Random(1).choice
    lines = "SET K V|SET K V IFEQ V|SET K V IFEQ V XX|DELIFEQ K V|DELIFEQ K V|DELIFEQ K|GET K|HSET K V V|DEL K"
    for _ in range(1000):
        words = [choose({"K": "ab", "V": "xy"}.get(word, [word])) for word in choose(lines.split("|")).split()]
        assert subject.ask(*words) == oracle.ask(*words), words


def test_a_condition_reads_a_string_in_pages(subject):
    subject.ask("SETRANGE", "k", 0, "x" * 5000)
    assert [subject.ask("DELIFEQ", "k", "x" * 4999 + last) for last in "yx"] == [b":0\r\n", b":1\r\n"]


def test_msetex_removes_expired_keys_faster_than_it_adds_them(subject):
    for turn in range(20):
        subject.ask("MSETEX", 50, *(part for key in range(50) for part in (f"{turn} {key}", "v")), "PX", 1)
        subject.time += 2000
    assert len(subject.service._keyspace.databases[0].table) == 50


def in_format_5(name, count):
    """All that older replicas can be asked about a command, and the digest afterwards."""
    subject, words = Subject(state_format=5), [name, *["1"] * count]
    service, sent = subject.service, command(*words)
    subject.ask("SET", "1", "1")
    subject.ask("CONFIG", "SET", "maxmemory", 1)
    pipeline = encode_operation(Pipeline(0, 2, sent))
    operations = [pipeline, encode_operation(Transaction(0, 2, sent, []))]
    operations.append(encode_operation(Waiting(Pipeline(0, 2, sent), b"line", 1, 0)))
    results = [service.execute(operation, subject.context()) for operation in operations]
    results += [service.query(pipeline, subject.context()), subject.ask("COMMAND", "INFO", name)]
    for function in ("call", "acl_check_cmd"):
        results.append(subject.ask("EVAL", f"return redis.{function}(unpack(ARGV))", 0, *words))
    return [result.replace(name, b"?") for result in results], service.only_reads_in(pipeline, 5), subject.checkpoint(1)


@pytest.mark.parametrize("name", sorted(SINCE_7_4))
def test_in_format_5_a_new_command_is_like_any_unknown_one(name):
    for count in (0, 2, 5):
        assert in_format_5(name, count) == in_format_5(b"z" * len(name), count)


@pytest.mark.parametrize("line", ["SET k v IFEQ v", "HSCAN h 0 NOVALUES", "SCAN 0 NOVALUES", "XREAD STREAMS s +"])
def test_in_format_5_a_new_option_is_like_any_unknown_one(line):
    subject = Subject(state_format=5)
    subject.ask("HSET", "h", "f", "v")
    unknown = line.replace("IFEQ", "what").replace("NOVALUES", "what").replace("+", "what")
    assert subject.ask(*line.split()) == subject.ask(*unknown.split())
