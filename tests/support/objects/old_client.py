"""Calls without types, as the clients of 0.2 sent them. Stored batches hold such calls."""

import msgspec

from quorate.objects.proxy import opened
from quorate.objects.values import codec
from quorate.objects.wire import calls as encoding
from quorate.objects.wire.calls import Call, Returned, decode_answer, encode_plain


def untyped(pending):
    """Encode a call by position, with its defaults unless the class is a battery."""
    method, info = pending.method, pending.info
    bound, names = codec.read(pending._arguments, pending._opened.scope), list(method.types)
    while names and info.is_battery and names[-1] not in bound:
        names.pop()
    arguments = encoding.encode([bound[name] if name in bound else method.defaults[name] for name in names])
    return Call(info.name, pending._opened.name, method.name, msgspec.Raw(arguments))


def send_untyped(*calls):
    """Send calls that `quorate.call` has made, and return their results."""
    operation = encode_plain(list(map(untyped, calls)))
    answer = calls[0].cluster.ask(operation, all(call.method.only_reads for call in calls))
    if not isinstance(told := decode_answer(answer), Returned):
        raise calls[told.index]._error(told)
    results = (call.method.returns.read_format_2(value) for call, value in zip(calls, told.values, strict=True))
    return [call.method.returns.adapt(result) for call, result in zip(calls, results, strict=True)]


def fall_back_to_untyped(monkeypatch):
    """Let proxies repeat without types what format 2 refuses, so that tests can write data in that format."""
    results_of = opened.results_of

    def repeating(calls, answer):
        is_refused = b"the replicas have no replicated class ;" in answer
        return send_untyped(*calls) if is_refused else results_of(calls, answer)

    monkeypatch.setattr(opened, "results_of", repeating)
