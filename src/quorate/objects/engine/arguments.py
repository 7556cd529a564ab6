"""Reads and checks the arguments of a call with the general codec."""

from __future__ import annotations

from functools import partial
from typing import Any

import msgspec

from quorate import features
from quorate.contract.nesting import with_equal_nesting
from quorate.objects.coordination.lock_queues import TICKET, has_queue, is_ticket
from quorate.objects.declaration.methods import Method
from quorate.objects.engine.json_calls import JsonMethod
from quorate.objects.engine.words import WORDS
from quorate.objects.storage.stored import StoredClass
from quorate.objects.values import codec
from quorate.objects.values.hints import ANY


@with_equal_nesting
def read_arguments(
    stored: StoredClass, method: Method, written: msgspec.Raw, state_format: int, *, has_types: bool = True
) -> tuple[dict[str, Any], int | None]:
    """Decode a call's arguments. Return them by name, with the caller's waiter id if it is queued for a lock. Raises
    TypeError if the method does not take them, or whatever a validator raises.
    """
    if type(method) is JsonMethod:
        return method.read_json(written, stored.scope, stored.enforcement, is_strict=stored.is_strict), None
    problem, ticket, enforcement = "", None, stored.enforcement
    read = partial(codec.read_arguments, scope=stored.scope, is_strict=stored.is_strict, validates=enforcement is None)
    if has_types:
        bound, problem = read(written)
        if type(bound) is dict and WORDS in bound and state_format >= features.OBJECT_INSPECTION:
            from quorate.legacy.words import bind_words

            bound, problem = read(written := msgspec.Raw(bind_words(method, bound[WORDS], stored.scope)))
    else:
        bound = method.read_arguments_format_2(written, stored.history.signatures.get(method.name, ()))
    if has_queue(stored.info, state_format) and type(bound) is dict and is_ticket(bound.get(TICKET)):
        ticket = bound.pop(TICKET)
    method.check(bound)
    if problem and stored.is_strict:
        raise TypeError(f"{method.title}: {problem}: does the client use another version of that class?")
    if enforcement is not None:
        enforcement.check_arguments(method, bound, bytes(written) if has_types else codec.write(bound))
    if stored.is_lenient:
        bound = {name: method.types.get(name, ANY).adapt(value) for name, value in bound.items()}
    return bound, ticket
