"""What makes a receipt valid, by Quorate's verifier and by one that follows the reference page."""

import json
import tomllib
from base64 import b64decode, b64encode
from collections import Counter, defaultdict, deque
from dataclasses import dataclass
from datetime import UTC, datetime
from decimal import Decimal
from enum import Enum
from importlib import import_module
from random import Random

import pytest
from click.testing import CliRunner
from msgspec import Raw
from msgspec.structs import replace
from nacl.exceptions import BadSignatureError

import quorate
from proofs import other_verifier
from quorate.auth.fingerprint import fingerprint
from quorate.cli.main import cli
from quorate.files.protocol import calls as file_calls
from quorate.files.protocol.operations import Write
from quorate.folders.cluster_file import render_configuration
from quorate.objects.engine.words import WORDS
from quorate.objects.values import codec
from quorate.objects.wire.calls import WITH_TYPES, Call, ReturnedWithTypes, encode_plain
from quorate.proofs import files
from quorate.proofs.readable import describe_exchange, describe_operation
from quorate.proofs.trust import oldest_fingerprint
from quorate.proofs.verification import verify
from quorate.redis.engine import operation as redis
from quorate.redis.engine.pieces import Generous, Whole, encode_part
from quorate.redis.tools import redis_operation
from support.core.group import configuration_of, key_pair
from support.proofs import receipt_of, with_members

FIRST = configuration_of(4)
SAME_MEMBERS = with_members(FIRST, 1, 2, 3, 4)
OTHER_MEMBERS = with_members(SAME_MEMBERS, 5, 6, 7, 8)
HISTORY = [FIRST, SAME_MEMBERS, OTHER_MEMBERS]
STRANGERS = replace(FIRST, replicas=with_members(FIRST, 9, 10, 11, 12).replicas)


def by_the_other(data, trusted):
    return other_verifier.verify(json.loads(data), tomllib.loads(render_configuration(trusted)))


def assert_refused(fields, trusted=FIRST):
    data = json.dumps(fields).encode()
    for anchor in (trusted, fingerprint(trusted)):
        with pytest.raises(quorate.InvalidProof):
            verify(data, anchor)
    with pytest.raises((ValueError, BadSignatureError)):
        by_the_other(data, trusted)


@pytest.mark.parametrize("signing", range(3))
@pytest.mark.parametrize("trusted", range(3))
def test_keys_of_any_time_verify_and_so_does_an_earlier_fingerprint(signing, trusted):
    data = receipt_of(HISTORY[signing])
    proved = verify(data, HISTORY[trusted])
    assert (proved.call, proved.result, proved.sequence_number, proved.configuration) == ("add 5", "5", 7, signing)
    assert (proved.time, proved.client) == (datetime(2027, 1, 15, 8, tzinfo=UTC), key_pair(200).public_key.hex())
    assert by_the_other(data, HISTORY[trusted]) == (b"add 5", b"5")
    if trusted <= signing:
        assert verify(data, fingerprint(HISTORY[trusted])) == proved
    else:
        with pytest.raises(quorate.InvalidProof, match="not of the cluster with this fingerprint"):
            verify(data, fingerprint(HISTORY[trusted]))


def test_a_file_write_with_a_token_proves_nothing():
    cluster = replace(FIRST, service="quorate.files")
    plain, with_token = (file_calls.encode_call(file_calls.Call(Write(2, 0, b"900"), token=one)) for one in (b"", b"t"))
    data = receipt_of(cluster, plain)
    assert verify(data, cluster, allow_failed=True).operation == by_the_other(data, cluster)[0] == plain
    fields = json.loads(receipt_of(cluster, with_token))
    assert_refused(fields, cluster)
    assert_refused(fields | {"cluster": fields["cluster"] | {"service": "counter"}}, cluster)


def changed_bytes(text):
    data = b64decode(text)
    for at in range(len(data)):
        yield b64encode(data[:at] + bytes([data[at] ^ 1]) + data[at + 1 :]).decode()


@pytest.mark.parametrize("signing", [FIRST, OTHER_MEMBERS], ids=["first", "later"])
def test_no_signed_field_can_be_changed(signing):
    fields = json.loads(receipt_of(signing))
    cluster, (signed, *others) = fields["cluster"], fields["signatures"]
    changes = [{name: text} for name in ("request", "result") for text in changed_bytes(fields[name])]
    changes += [{name: fields[name] + 1} for name in ("sequence_number", "time", "version")]
    changes += [{"cluster": cluster | {name: "33" * 16}} for name in ("cluster_id", "incarnation")]
    changes += [{"cluster": cluster | {"replicas": cluster["replicas"][:3]}}]
    changes += [{"signatures": [signed | {"replica": one}, *others]} for one in (3, 4)]
    changes += [{"signatures": others}, {"signatures": [*others, others[0]]}, {"signatures": []}]
    for change in changes:
        assert_refused(fields | change)


@pytest.mark.parametrize(
    "other",
    [
        receipt_of(FIRST, b"add 6"),
        receipt_of(FIRST, sequence_number=8),
        receipt_of(replace(FIRST, cluster_id="33" * 16)),
        receipt_of(replace(FIRST, incarnation="33" * 16)),
        receipt_of(SAME_MEMBERS),
    ],
    ids=["operation", "number", "cluster", "incarnation", "configuration"],
)
def test_no_signature_can_be_moved(other):
    fields, theirs = json.loads(receipt_of(FIRST)), json.loads(other)["signatures"]
    assert_refused(fields | {"signatures": theirs})
    assert_refused(fields | {"signatures": [*fields["signatures"][:2], theirs[2]]})


@pytest.mark.parametrize("trusted", HISTORY, ids=range(3))
def test_the_keys_in_the_file_prove_nothing(trusted):
    """Nor does a chain that strangers have signed, with the true founders beside it."""
    forged = replace(with_members(STRANGERS, 9, 10, 11, 12), founded_with=SAME_MEMBERS.founded_with)
    for signing in (STRANGERS, forged, replace(STRANGERS, incarnation="33" * 16)):
        assert_refused(json.loads(receipt_of(signing)), trusted)


def test_a_receipt_outlasts_a_restore_and_says_so():
    restored = OTHER_MEMBERS.anew("33" * 16, restored=True)
    assert "another incarnation" in verify(receipt_of(OTHER_MEMBERS), restored).assumptions[-1]
    assert "another incarnation" not in verify(receipt_of(OTHER_MEMBERS), OTHER_MEMBERS).assumptions[-1]
    with pytest.raises(quorate.InvalidProof, match="of that time"):
        verify(receipt_of(FIRST), restored)


@pytest.mark.parametrize(
    ("content", "reason"),
    [
        (b"", "damaged, or no receipt"),
        (receipt_of(FIRST)[:-40], "damaged, or no receipt"),
        (b'{"a":' + b"[" * 100_000, "damaged, or no receipt"),
        (b'{"format": "\\u001b[2J", "version": 1}', "is no receipt"),
        (b'{"format": "quorate-receipt", "version": 2}', "has version 2"),
    ],
    ids=["empty", "truncated", "deep", "escape", "newer"],
)
def test_a_damaged_file_is_refused_clearly(content, reason):
    with pytest.raises(quorate.InvalidProof, match=reason) as raised:
        verify(content, FIRST)
    assert str(raised.value).isprintable()


def test_founders_that_are_no_text_vouch_for_nothing():
    signing = replace(SAME_MEMBERS, founded_with=SAME_MEMBERS.founded_with.replace(b"127", b"\xff"))
    with pytest.raises(quorate.InvalidProof):
        verify(receipt_of(signing), fingerprint(FIRST))


def test_an_oversized_file_is_not_read(tmp_path):
    with (tmp_path / "large").open("wb") as file:
        file.truncate(files.FILE_BYTES_MAX << 6)
    with pytest.raises(quorate.InvalidProof, match="more than 128 MiB"):
        quorate.verify_receipt(tmp_path / "large", fingerprint=fingerprint(FIRST))


def test_the_command_shows_text_as_text_and_has_exit_codes(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "cluster.toml").write_text(render_configuration(FIRST))
    (tmp_path / "good").write_bytes(receipt_of(FIRST, b"add\x1b[2J\n  result     6"))
    (tmp_path / "bad").write_bytes(receipt_of(FIRST, signers=(0, 1)))

    def run(*words):
        return CliRunner().invoke(cli, ["receipt", *words], catch_exceptions=False)

    shown = run("verify", "good", "--keys", "cluster.toml")
    assert (shown.exit_code, shown.stdout.splitlines()[1]) == (0, "  call       add\\x1b[2J\\n  result     6")
    wanted = run("fingerprint", ".").stdout.strip()
    assert json.loads(run("verify", "good", "--fingerprint", wanted, "--json").stdout)["result"] == "5"
    refused = run("verify", "bad", "--keys", ".", "--json")
    assert (refused.exit_code, json.loads(refused.stdout)["valid"]) == (1, False)
    for words in (["good"], ["missing", "--keys", "."], ["good", "--keys", "gone"], ["good", "--fingerprint", "12"]):
        assert run("verify", *words).exit_code == 2


def calling(method, arguments):
    call = Call("shop:Till", "a", method, Raw(codec.write(arguments)))
    answer = encode_plain(ReturnedWithTypes([Raw(codec.write([1, "x"]))]))
    return describe_exchange("shop", encode_plain([WITH_TYPES, call]), answer)


def test_calls_are_readable_and_cannot_pass_for_others():
    assert calling("pay", {"amount": 5}) == ("shop:Till('a').pay(amount=5)", "[1, 'x']", False)
    assert calling("pay(9); b", {})[0] == "shop:Till('a').'pay(9); b'()"
    assert describe_exchange("shop", b"\xc1", b"") == ("b'\\xc1'", "b''", True)
    command = redis_operation([b"SET", b"a b", b"c", b"\n\\n\xff", b";", b""])
    assert describe_exchange("redis", command, b"+OK\r\n") == (r'SET "a b" c "\n\\n\xff" ";" ""', "OK", False)


DELETE = redis.encode_command([b"DEL", b"cart"])


@pytest.mark.parametrize(
    ("operation", "text"),
    [
        (redis.Transaction(0, 3, DELETE * 2, []), "MULTI; DEL cart; DEL cart; EXEC"),
        (
            redis.Transaction(0, 2, DELETE, [redis.Watched(3, b"a b", 7)]),
            'SELECT 3; WATCH "a b"; SELECT 0; MULTI; DEL cart; EXEC',
        ),
        (redis.Waiting(b"q", 1, 0, redis.Pipeline(2, 2, DELETE)), "SELECT 2; DEL cart"),
        (redis.Restricted(["flushall"], redis_operation([b"DEL", b"cart"])), "DEL cart"),
        (Generous(redis.encode_operation(redis.Restricted([], redis_operation([b"DEL", b"cart"])))), "DEL cart"),
        (Whole(b"n", 5), "Whole(name=b'n', count=5)"),
    ],
)
def test_redis_commands_are_readable_however_a_gateway_wraps_them(operation, text):
    assert describe_exchange("redis", encode_part(operation), b"-ERR no\r\n") == (text, "(error) ERR no", True)


def test_arguments_from_a_command_line_are_shown_as_the_text_that_was_signed():
    words = [(None, "5.10", Decimal("5.10")), ("to", "null", None), ("fee", "5", 500)]
    assert calling("pay", {WORDS: words})[0].endswith("pay(parse('5.10'), to=parse('null'), fee=parse('5', 500))")


@dataclass(frozen=True)
class Buy:
    what: object


class Sell(Buy):
    pass


Side = Enum("Side", "BUY")
LEAVES = [None, True, 1, 1.0, "1", Decimal("1.0"), b"1", b"\xff", b"\\xff", "\n", "\\n", "'\x1b", datetime(2030, 1, 2)]


def test_python_reads_a_shown_value_back():
    def value(depth):
        if not depth:
            return random.choice(LEAVES)
        items = [value(random.randrange(depth)) for _ in range(random.randrange(3))]
        pairs = dict(zip(random.sample(LEAVES, 2), items, strict=False))
        sequences = items, tuple(items), deque(items), deque(items, 5)
        mappings = pairs, Counter(pairs), defaultdict(list, pairs), defaultdict(None, pairs)
        return random.choice([*sequences, *mappings, set(pairs), Buy(items), Sell(items)])

    random = Random(0)
    for given in (value(3) for _ in range(300)):
        shown = calling("pay", {"x": given})[0].removeprefix("shop:Till('a').pay(x=")[:-1]
        read = eval(shown, globals() | {"datetime": import_module("datetime")})  # noqa: S307 - Python is the judge
        assert codec.write(read) == codec.write(given)


def test_no_argument_hides_another():
    call = calling("pay", {"note": "x" * 200_000, "side": Side.BUY, "digest": b"\xcc\x83!"})[0]
    assert call.endswith("side=<Side.BUY: 1>, digest=bytes.fromhex('cc8321'))")


def test_a_value_with_shared_parts_is_not_expanded_without_bound():
    value = ["x" * 1000]
    for _ in range(60):
        value = [value, value]
    assert calling("pay", {"x": slice(value)})[0].startswith("b")


@pytest.mark.parametrize("present", HISTORY, ids=lambda one: one.number)
def test_the_printed_fingerprint_vouches_for_receipts_from_before_and_after(present):
    for signing in HISTORY:
        assert quorate.verify_receipt(receipt_of(signing), fingerprint=oldest_fingerprint(present) + "\n").result == "5"


@pytest.mark.parametrize(
    ("service", "operation", "result"),
    [
        ("redis", redis_operation([b"INCR", b"paid"]), b"-ERR value is not an integer\r\n"),
        ("quorate.files", file_calls.encode_call(file_calls.Call(Write(2, 0, b"900"))), b"\x1c"),
        ("bank", encode_plain([("Account", "alice", "pay", [5])]), b"no answer"),
    ],
)
def test_the_receipt_of_a_failed_call_is_refused_unless_asked_for(service, operation, result, tmp_path):
    cluster, file, keys = replace(FIRST, service=service), tmp_path / "paid.json", tmp_path / "cluster.toml"
    file.write_bytes(receipt_of(cluster, operation, result))
    keys.write_text(render_configuration(cluster))
    words = ["receipt", "verify", str(file), "--keys", str(keys), "--json"]
    refused, accepted = (CliRunner().invoke(cli, words + more) for more in ([], ["--allow-failed"]))
    assert (refused.exit_code, json.loads(refused.stdout)["valid"]) == (1, False)
    assert (accepted.exit_code, json.loads(accepted.stdout)["has_failed"]) == (0, True)
    with pytest.raises(quorate.InvalidProof, match="the call failed"):
        quorate.verify_receipt(file, keys=keys)


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_a_receipt_that_was_saved_on_windows_is_valid(encoding):
    assert verify(receipt_of(FIRST).decode().replace("\n", "\r\n").encode(encoding), FIRST).result == "5"


@pytest.mark.parametrize(
    ("call", "text"),
    [
        (("", "", "*switch", ["ab"]), "upgrade_classes('ab')"),
        (("", "", "*version", []), "version()"),
        (("Account", "alice", "*delete", []), "delete(Account('alice'))"),
        (("Account", "", "*names", [None, 9]), "names(Account, None, 9)"),
        (("Account", "alice", "delete", []), "Account('alice').delete()"),
        (("", "", "*upgrade_classes", []), "''('').'*upgrade_classes'()"),
    ],
)
def test_built_in_calls_read_plainly_and_cannot_be_imitated(call, text):
    assert describe_operation("shop", encode_plain([call])) == text
