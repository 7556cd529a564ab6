"""Signed transitions, made without running a change."""

from msgspec.structs import replace

from quorate.auth.newcomer import authenticator_of
from quorate.client.changes import DesiredChange, next_step
from quorate.messages.members import Transition, encode_members
from quorate.messages.protocol import NewConfiguration


def successor_of(configuration, signers, leaving=()):
    """The next configuration, without the replicas with these ids. *signers* are key pairs."""
    keys = [member.public_key for member in configuration.replicas]
    wish = DesiredChange(tuple(keys[at] for at in leaving), number_min=configuration.number + 1)
    step = next_step(configuration, configuration.settings, wish, keys)
    transition = Transition(encode_members(step), configuration.border + 256, bytes(32))
    authenticators = [authenticator_of(key, configuration) for key in signers]
    frames = tuple(one.seal(NewConfiguration(transition.digest(), one.replica_id, 0)) for one in authenticators)
    return configuration.after(replace(transition, certificate=frames))
