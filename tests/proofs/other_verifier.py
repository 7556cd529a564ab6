"""A verifier of receipts that follows docs/reference/proofs.md, and uses no code of Quorate.

python other_verifier.py RECEIPT CLUSTER.TOML
"""

import json
import sys
import tomllib
from base64 import b64decode
from hashlib import sha256
from pathlib import Path

from msgspec import msgpack
from nacl.signing import VerifyKey


def require(condition, what):
    if not condition:
        raise ValueError(what)


def digest(data):
    return sha256(data).digest()


def u64(number):
    return number.to_bytes(8, "big")


class Transition:
    def __init__(self, text):
        membership, border, checkpoint, self.certificate = msgpack.decode(b64decode(text))
        self.number, self.previous, self.replicas, *_ = msgpack.decode(membership)
        self.digest = digest(b"quorate configuration" + u64(border) + checkpoint + membership)


class Configuration:
    def __init__(self, cluster, replicas, last):
        self.keys = [bytes.fromhex(replica["public_key"]) for replica in replicas]
        self.number = last.number if last else 0
        self.domain = bytes.fromhex(cluster["cluster_id"] + cluster["incarnation"]) + (last.digest if last else b"")
        self.identity = digest(b"quorate members" + digest(self.domain) + b"".join(self.keys))
        self.quorum = (len(self.keys) + (len(self.keys) - 1) // 3 + 2) // 2

    def require_quorum(self, signed):
        """Each is a replica, what it has signed, and its signature."""
        for replica, data, signature in signed:
            require(0 <= replica < len(self.keys), "no such replica")
            VerifyKey(self.keys[replica]).verify(data, signature)
        require(len({replica for replica, _, _ in signed}) == len(signed) >= self.quorum, "no quorum")


def read(cluster):
    chain = [Transition(text) for text in cluster.get("chain", [])]
    return Configuration(cluster, cluster["replicas"], chain[-1] if chain else None), chain


def follow(trusted, present, chain):
    for transition in (one for one in chain if one.number > present.number):
        require((transition.number, transition.previous) == (present.number + 1, present.identity), "a gap")
        signed = []
        for frame in transition.certificate:
            payload, signature, *_ = msgpack.decode(frame)
            tag, named, replica, *_ = msgpack.decode(payload)
            require((tag, named) == (23, transition.digest), "another transition")
            signed.append((replica, present.domain + payload, signature))
        present.require_quorum(signed)
        present = Configuration(trusted, transition.replicas, transition)
    return present


def verify(receipt, trusted):
    """The operation and its result. It raises if the receipt is not valid."""
    require((receipt["format"], receipt["version"]) == ("quorate-receipt", 1), "another format")
    (signing, chain), (known, known_chain) = read(receipt["cluster"]), read(trusted)
    if signing.identity not in [transition.previous for transition in known_chain]:
        require(follow(trusted, known, chain).identity == signing.identity, "other replicas")
    request, result = b64decode(receipt["request"]), b64decode(receipt["result"])
    data = b"quorate receipt" + signing.domain + digest(b"quorate request" + request)
    data += u64(receipt["sequence_number"]) + u64(receipt["time"])
    data += digest(b"quorate reply" + msgpack.encode([0, [result]]))
    signing.require_quorum([(one["replica"], data, b64decode(one["signature"])) for one in receipt["signatures"]])
    operation = msgpack.decode(request)[4][0]
    if trusted["service"] == "quorate.files":  # it cannot tell reads from writes, so it allows a token in neither
        require(not any(msgpack.decode(operation)[4:]), "a call with a token")
    return operation, result


if __name__ == "__main__":
    print(*verify(json.loads(Path(sys.argv[1]).read_text()), tomllib.loads(Path(sys.argv[2]).read_text())))
    require("quorate" not in sys.modules, "it has used Quorate")
