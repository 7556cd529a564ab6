"""A conformance kit that checks whether a service is deterministic and has working checkpoints.

    from quorate.services.conformance import assert_conforms

    def test_my_service():
        assert_conforms("mypackage.counter:CounterService", [b"add 1", b"get", b"add 2"])

The kit runs the same operations in two processes with different hash seeds, as two replicas would. Every result and
every checkpoint digest must be equal. In each process it also checks that

- checkpoints stay as they are while the service goes on, and their nodes match their digests;
- a new instance behaves the same after `install`, and so does the old one after `revert`;
- queries change nothing, and `release` works;
- garbage gets an answer and no exception.

The kit tries only the operations that it is given. So choose them well, above all those that write.
"""

from quorate.services.conformance.kit import assert_conforms, check
from quorate.services.conformance.plan import Finding, Step
from quorate.services.conformance.walk import BadNode, leaves_of

__all__ = ["BadNode", "Finding", "Step", "assert_conforms", "check", "leaves_of"]
