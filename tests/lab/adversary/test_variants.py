"""The liar that is derived from the definitions of the messages reaches all of them."""

from __future__ import annotations

from random import Random
from typing import get_args

import pytest
from hypothesis import HealthCheck, given, settings
from msgspec.structs import fields

from quorate.core.log import open_batch
from quorate.lab.adversary.traitor import Conspiracy, Tools
from quorate.lab.adversary.variants import NAMES_OF_MEMBERS, Said, Variants
from quorate.messages.codec import decode, encode, encode_batch
from quorate.messages.digests import NULL_DIGEST
from quorate.messages.protocol import Batch, FromReplica, PrePrepare
from support.core.group import Group
from support.messages import OF_TYPE

GROUP = Group(4)


def variants():
    return Variants(Tools(0, GROUP.authenticators[0], GROUP.configuration, Random(0), Conspiracy()))


def proposal():
    batch = open_batch(encode_batch(Batch(GROUP.wall, (GROUP.request((b"add 1",), 1, 1),))))
    return Said(PrePrepare(0, 1, batch.digest, 0), (batch.data,))


def all_of(made, change, said):
    return [made.completed(site.put(value), said) for site in made.sites(said) for value in change(site)]


@pytest.mark.parametrize("kind", get_args(FromReplica), ids=lambda kind: kind.__name__)
def test_each_field_of_each_message_gets_boundary_values_that_decode(kind):
    @settings(max_examples=3, deadline=None, suppress_health_check=list(HealthCheck))
    @given(OF_TYPE[kind])
    def check(message):
        made, said = variants(), Said(message, ())
        changed = [one.message for one in all_of(made, made.boundaries, said)]
        assert all(decode(encode(one)) == one for one in changed)
        for field in {field.name for field in fields(kind)} - {*NAMES_OF_MEMBERS}:
            if getattr(message, field) != ():
                assert any(getattr(one, field) != getattr(message, field) for one in changed), field

    check()


def test_the_null_requests_values_are_put_into_a_valid_proposal():
    made = variants()
    lies = all_of(made, made.nulls, proposal())
    batches = [open_batch(one.attachments[0]) for one in lies if made.is_valid(one, proposal())]
    assert sorted((batch.time, len(batch.requests)) for batch in batches) == [(0, 1), (GROUP.wall, 0)]
    assert NULL_DIGEST in {one.message.digest for one in lies}


def test_other_contents_keep_the_digest():
    made, said = variants(), proposal()
    lies = all_of(made, made.uncovered, said)
    assert {one.message for one in lies} == {said.message}
    assert len({said.attachments, *(one.attachments for one in lies)}) == len(lies) + 1 > 2
