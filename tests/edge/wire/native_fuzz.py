"""Compare a build of the C extension with llhttp and the Python encoder. `test_native.py` runs this.

    python -m tests.edge.wire.native_fuzz LIBRARY CHECK SEED ROUNDS

Two parsers get the same reads, one with the extension and one without, and must agree after each.
"""

import gc
import importlib.util
import random
import sys
import tracemalloc
from collections import Counter
from contextlib import suppress

from edge.wire.encoder import join_head
from edge.wire.limits import Limits
from edge.wire.messages import UnsafeField
from edge.wire.request_parser import RequestParser
from edge.wire.response_parser import ResponseParser
from tests.edge.wire import native_inputs as inputs

_REQUEST = (
    *("method", "target", "minor", "host", "repeated", "declared_length", "body", "parts", "received"),
    *("complete", "expects_continue", "keep_alive", "fault", "raw_bytes"),
)
_RESPONSE = (
    *(
        "until",
        "length",
        "pieces",
        "raw",
        "raw_bytes",
        "complete",
        "excess",
        "faulty",
        "reusable",
        "has_begun",
    ),
)
_SAMPLE = b"\0\t\n\r !#,-/09:AZ_az~\x7f\x80\xff"  # the ends of each class of bytes
_LONG_ROUNDS = 10_000
handled = Counter()
"""The extension's calls, by whether it handled the input."""


def counted(function):
    def call(*args):
        result = function(*args)
        handled[result is not None] += 1
        return result

    return call


def compare_requests(native, reads, limits, serves=lambda: True):
    parsers = RequestParser(limits, counted(native.parse_request)), RequestParser(limits, None)
    for read in reads:
        seen, is_served = [], serves()
        for parser in parsers:
            _feed(parser, read)
            queue = parser.requests
            requests = [[*r.fields.items(), *(getattr(r, name) for name in _REQUEST)] for r in queue]
            seen.append((requests, parser.closed, parser.head_bytes, parser.large))
            while is_served and queue and queue[0].complete and not queue[0].fault:
                queue.popleft()
        assert seen[0] == seen[1], (reads, limits, *seen)
    for parser in parsers:
        parser.close()


def _feed(parser, data):
    if parser.large is not None:
        with parser.room() as room:
            count = min(len(room), len(data))
            room[:count] = data[:count]
        parser.filled(count)
        data = data[count:]
    if data:
        parser.feed(data)


def compare_responses(native, reads, method=lambda: b"POST"):
    parsers = ResponseParser(counted(native.parse_response)), ResponseParser(None)
    for read in reads:
        seen, next_method = [], method()
        for parser in parsers:
            if parser.complete and (parser.reply is None or (parser.reusable and not parser.excess)):
                parser.expect(next_method)
            parser.feed(read)
            reply = parser.reply
            head = reply and (reply.status, reply.fields, reply.received, reply.local)
            seen.append((head, *(getattr(parser, name) for name in _RESPONSE)))
            parser.pieces, parser.raw = [], None
        assert seen[0] == seen[1], (reads, *seen)
    assert parsers[0].end() == parsers[1].end()
    for parser in parsers:
        parser.close()


def requests(native, chance, rounds):
    near = inputs.neighbours(inputs.REQUEST, range(256) if rounds >= _LONG_ROUNDS else _SAMPLE)
    for message in (*inputs.SMUGGLING, *inputs.with_special_headers(inputs.REQUEST), *near):
        if native.parse_request(message, 1 << 16):  # otherwise both parsers run the same code
            compare_requests(native, [message, inputs.REQUEST], Limits())
    for size in range(len(inputs.REQUEST)):
        for limit in ("head_bytes", "fields", "target_bytes"):
            compare_requests(native, [inputs.REQUEST], Limits(**{limit: size}))
        compare_requests(native, [inputs.REQUEST[:size], inputs.REQUEST[size:], inputs.REQUEST], Limits())
    compare_requests(native, [inputs.REQUEST] * 4, Limits(pipelined=2), lambda: False)
    for batch in range(80):  # enough names to evict each special one from the extension's cache
        lines = b"".join(b"%x: 1\r\n" % chance.getrandbits(32) for _ in range(batch))
        compare_requests(native, [inputs.REQUEST, b"GET / HTTP/1.1\r\nHost: a\r\n%b\r\n" % lines], Limits())
    handled.clear()
    for _ in range(rounds):
        reads = inputs.reads(chance, [inputs.request(chance) for _ in range(chance.randint(1, 4))])
        compare_requests(native, reads, inputs.limits(chance), lambda: chance.random() < 0.9)


def responses(native, chance, rounds):
    statuses = [inputs.RESPONSE.replace(b"200", b"%03d" % status) for status in range(1000)]
    for seed in (inputs.RESPONSE, inputs.STREAM):
        near = inputs.neighbours(seed, range(256) if rounds >= _LONG_ROUNDS else _SAMPLE)
        for message in (*statuses, *inputs.with_special_headers(seed), *near):
            if native.parse_response(message, 1 << 16):
                compare_responses(native, [message, b"0\r\n\r\n" * (seed is inputs.STREAM) or seed])
        statuses = []
    handled.clear()
    for _ in range(rounds):
        reads = inputs.reads(chance, [inputs.response(chance) for _ in range(chance.randint(1, 4))])
        compare_responses(native, reads, lambda: chance.choice([b"POST", b"POST", b"GET", b"HEAD"]))


def encoder(native, chance, rounds):
    encode = counted(native.encode_head)
    sizes = [(b"", [(b"n", b"v" * size)], b"") for size in range((1 << 20) - 9, (1 << 20) - 4)]
    for start, fields, end in (*sizes, *(inputs.head_parts(chance) for _ in range(rounds * 4))):
        expected = None
        with suppress(UnsafeField, TypeError):
            expected = join_head(start, fields, end)
        found = encode(start, fields, end)
        assert found is None or found == expected, (start, fields, end, found)
        if found is not None:
            lines = found[len(start) : len(found) - len(end) - 2]
            assert lines.count(b"\r\n") == lines.count(b"\r") == lines.count(b"\n") == len(fields)


def memory(native, chance, rounds):
    """Neither memory nor reference counts change, whether a call succeeds, gives up or raises."""
    calls = [(native.parse_request, args) for args in ((), (b"",), ("", 1), (b"", ""), (b"", 1 << 70))]
    calls += [(native.encode_head, ()), (native.parse_response, (inputs.RESPONSE, -1))]
    for _ in range(min(rounds, 5000) // 4):
        calls.append((native.parse_request, (inputs.request(chance), 4096)))
        calls.append((native.parse_response, (inputs.response(chance), 4096)))
        calls.append((native.encode_head, inputs.head_parts(chance)))
    method, _, _, (name,), *_ = native.parse_request(inputs.REQUEST, 4096)
    usual = [
        (native.parse_request, (inputs.REQUEST, 4096)),
        (native.parse_response, (inputs.RESPONSE, 4096)),
        (native.encode_head, (b"start", {name: method}, b"end")),
    ]
    watched = [None, method, name, *(arg for _, args in calls for arg in args if not isinstance(arg, int))]

    def run():
        for function, args in calls + usual:
            with suppress(TypeError, OverflowError):
                handled[function(*args) is not None] += 1
        for function, args in usual:
            _fail_each_allocation(function, args)
        gc.collect()
        return tracemalloc.get_traced_memory()[0], sum(map(sys.getrefcount, watched))

    tracemalloc.start()
    _, _, before, after = run(), run(), run(), run()
    assert after[0] - before[0] < 200, f"{after[0] - before[0]} bytes leaked"  # the results themselves
    assert after[1] == before[1], f"{after[1] - before[1]} references leaked"


def _fail_each_allocation(function, args):
    try:
        import _testcapi
    except ImportError:  # some distributions package it separately
        return
    expected = function(*args)
    for allocation in range(20):
        gc.collect()  # empties the free lists
        try:
            _testcapi.set_nomemory(allocation, allocation + 1)
            try:
                found = function(*args)
            finally:
                _testcapi.remove_mem_hooks()
        except MemoryError:
            continue
        assert found == expected


CHECKS = {check.__name__: check for check in (requests, responses, encoder, memory)}


def main(library, check, seed, rounds):
    native = importlib.util.module_from_spec(importlib.util.spec_from_file_location("_heads", library))
    gc.freeze()
    CHECKS[check](native, random.Random(int(seed)), int(rounds))
    sys.stdout.write(
        f"{check}: the extension handled {handled[True]} inputs and passed on {handled[False]}\n"
    )
    assert min(handled[True], handled[False]) > handled.total() / 10, "the inputs hardly test both paths"


if __name__ == "__main__":
    main(*sys.argv[1:])
