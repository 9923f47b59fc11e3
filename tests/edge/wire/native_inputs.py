"""Inputs for `native_fuzz`: valid messages, smuggling shapes, and damaged versions of both."""

from itertools import pairwise

from edge.wire.framing import METHODS
from edge.wire.header_names import HOP_BY_HOP
from edge.wire.limits import Limits
from tests.edge.wire.smuggling import CORPUS, NEXT

REQUEST = (
    b"PUT /a?b HTTP/1.1\r\nHost: h:1\r\nConnection: keep-alive\r\nContent-Length: 2\r\nX-a: b c\r\n\r\nok"
)
RESPONSE = b"HTTP/1.1 200 OK\r\nConnection: keep-alive\r\nContent-Length: 2\r\nX-a: b c\r\n\r\nok"
STREAM = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n"
SMUGGLING = [row.raw for row in CORPUS if len(row.raw) < 2_000]

_NUMBERS = [
    b"0",
    b"2",
    b"02",
    b"+2",
    b"-1",
    b"2, 2",
    b"2 2",
    b"0x2",
    b"70000",
    b"9" * 18,
    b"9" * 19,
    b"0" * 19,
]
_CODINGS = [
    b"chunked",
    b"Chunked",
    b"gzip, chunked",
    b"chunked, chunked",
    b"identity",
    b"chunke",
    b"chunkedx",
]
_OPTIONS = [b"keep-alive", b"Keep-Alive", b"close", b"upgrade", b"x-a", b"keep-alive, x-a", b"keep-aliv"]
_SPECIAL = {
    **{name: [b"h2c", b"close", b"timeout=5"] for name in HOP_BY_HOP},
    b"content-length": _NUMBERS,
    b"transfer-encoding": _CODINGS,
    b"connection": _OPTIONS,
    b"expect": [b"100-continue", b"x"],
    b"host": [b"a", b"[::1]:80", b"a b", b"a@b", b"a:123456", b"a,b", b"h" * 256],
}
_NAMES = [
    b"x-a",
    b"cookie",
    b"x_a",
    b"x.a",
    b"hos",
    b"hosts",
    b"content-lengt",
    b"n" * 64,
    b"n" * 65,
    b"n" * 300,
]
_VALUES = [b"1", b"a b", b"a: b", b"", b" a", b"a ", b"a\t", b"a\tb", b"\xc3\xa9", b"v" * 200]
_TARGETS = [b"/", b"//", b"/a#b", b"*", b"http://a/", b"/a?b?c=%00", b"/" + b"t" * 40]
_JUNK = [
    *(bytes([byte]) for byte in b"\r\n\0\t :,;#_\x7f\x80\xff019"),
    b"\r\n",
    b"\r\n\r\n",
    b"\r\n ",
    b"HTTP/1.1",
]
_CHUNKS = [
    b"0\r\n\r\n",
    b"2\r\nok\r\n0\r\n\r\n",
    b"2;e=1\r\nok\r\n0\r\nX: 1\r\n\r\n",
    b"2\r\nok\r\n0\r\nConnection: close\r\n\r\n",
    b"%x\r\n%b\r\n0\r\n\r\n" % (len(RESPONSE), RESPONSE),
    b"%x\r\n%b\r\n0\r\n\r\n" % (len(NEXT), NEXT),
]


def neighbours(message, alphabet):
    """Every prefix, and every message with one byte deleted, replaced or inserted."""
    for at in range(len(message) + 1):
        yield message[:at]
        yield message[:at] + message[at + 1 :]
        for byte in alphabet:
            yield message[:at] + bytes([byte]) + message[at + 1 :]
            yield message[:at] + bytes([byte]) + message[at:]


def with_special_headers(message):
    """The message with each header that affects framing or forwarding, once and twice."""
    for name, values in _SPECIAL.items():
        for value in values:
            line = b"%b: %b\r\n" % (name, value)
            without = [each for each in message.splitlines(True) if not each.lower().startswith(name + b":")]
            for base in (message, b"".join(without)):
                yield base.replace(b"\r\n", b"\r\n" + line, 1)
                yield base.replace(b"\r\n", b"\r\n" + line * 2, 1)


def limits(chance):
    if chance.random() < 0.6:
        return Limits()
    return Limits(
        head_bytes=chance.choice([chance.randrange(30, 200), 16_384]),
        fields=chance.randrange(1, 12),
        target_bytes=chance.choice([1, 40, 41, 8192]),
        pipelined=chance.choice([1, 2, 32]),
    )


def request(chance):
    if chance.random() < 0.1:
        return _damaged(chance, chance.choice(SMUGGLING))
    method = _mostly(chance, chance.choice(sorted(METHODS)), [b"TRACE", b"CONNECT", b"get", b"GETS", b"PRI"])
    line = b"%b %b %b" % (method, _mostly(chance, b"/v1", _TARGETS), _version(chance))
    return _message(chance, line, _mostly(chance, [(b"host", b"a")], [[]]), NEXT, 0.1)


def response(chance):
    status = _mostly(chance, 200, [99, 100, 101, 103, 199, 204, 205, 304, 404, 599, 600, 2000])
    line = b"%b %d%b" % (_version(chance), status, _mostly(chance, b" OK", [b"", b" ", b"  a b", b" \xff"]))
    return _message(chance, line, [], RESPONSE, 0.4)


def reads(chance, messages):
    """Cut at some of the ends of messages and heads, where a real peer's writes end, and at random."""
    stream, cuts, at = b"".join(messages), set(), 0
    for message in messages:
        if chance.random() < 0.3:
            cuts.add(at + message.find(b"\r\n\r\n") + 4)
        for start in (b"GET /smuggled", b"HTTP/1.1 200"):  # a body that looks like a message
            cuts.add(at + max(message.find(start, 1), 0) * chance.randrange(2))
        at += len(message)
        cuts.add(at + _mostly(chance, 0, [-1, 1, 2, 3]))
    cuts = {cut for cut in cuts if chance.random() < 0.9}
    cuts |= {chance.randrange(at + 1) for _ in range(chance.choice([0, 0, 1, 4]))}
    edges = sorted({0, at, *(cut for cut in cuts if 0 < cut < at)})
    return [stream[begin:end] for begin, end in pairwise(edges)]


def head_parts(chance):
    """Arguments for an encoder, some with a line break or of an unusual type."""

    def text():
        made = chance.randbytes(chance.choice([0, 1, 3, 8, 20]))
        return _mostly(
            chance, made, [bytearray(made), made + b"\r", b"\n" + made, made + b"\r\nx: 1", "", None]
        )

    pairs = [(text(), text()) for _ in range(chance.randrange(5))]
    if chance.random() < 0.5:
        fields = {name: value for name, value in pairs if not isinstance(name, bytearray)}
    else:
        fields = [_mostly(chance, pair, [pair[:1], (*pair, b"x"), list(pair), None]) for pair in pairs]
    return text(), _mostly(chance, fields, [tuple(pairs), None]), text()


def _mostly(chance, usual, others):
    return usual if chance.random() < 0.92 else chance.choice(others)


def _version(chance):
    return _mostly(chance, b"HTTP/1.1", [b"HTTP/1.0", b"HTTP/2.0", b"HTTP/1.11", b"http/1.1"])


def _message(chance, line, fields, decoy, chunked_share):
    if chance.random() < chunked_share:
        body, framing = chance.choice(_CHUNKS), [(b"transfer-encoding", b"chunked")]
    else:
        body = b"b" * 70_000 if chance.random() < 0.01 else chance.choice([b"", b"ok", decoy])
        framing = [(b"content-length", b"%d" % len(body))]
    fields = [*fields, *_mostly(chance, framing, [[]])]
    for _ in range(_mostly(chance, chance.randrange(4), [8, 98, 99])):
        name = b"x-%d" % chance.randrange(5000)  # more than the extension caches
        fields.append((name, b"1"))
    while chance.random() < 0.2:
        fields.append((chance.choice(_NAMES), chance.choice(_VALUES)))
    while chance.random() < 0.2:
        name = chance.choice([*_SPECIAL, *[b"connection"] * 8])
        fields.append((name, chance.choice(_SPECIAL[name])))
    chance.shuffle(fields)
    case = chance.choice([bytes.lower, bytes.title, bytes.upper])
    lines = [b"%b: %b\r\n" % (case(name), value) for name, value in fields]
    return _damaged(chance, b"%b\r\n%b\r\n%b" % (line, b"".join(lines), body))


def _damaged(chance, message):
    while chance.random() < 0.15:
        at = chance.randrange(len(message) + 1)
        junk = chance.choice([*_JUNK, b"", chance.randbytes(1)])
        message = message[:at] + junk + message[at + chance.choice([0, 0, 1, 2, 9]) :]
    return message
