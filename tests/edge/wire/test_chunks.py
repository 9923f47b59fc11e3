"""The chunk fast path agrees with the parser on split and corrupted input."""

from itertools import pairwise

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from edge.wire.chunks import LAST_CHUNK, chunk_payloads, scan_chunks
from edge.wire.response_parser import ResponseParser

HEAD = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n"

Outcome = tuple[bytes, bool, bool, bool]


@pytest.mark.parametrize(
    ("read", "taken", "data"),
    [
        pytest.param(b"5\r\nhello\r\n", 10, [b"hello"], id="one"),
        pytest.param(b"A\r\n0123456789\r\n1\r\nx\r\n", 21, [b"0123456789", b"x"], id="two, a capital size"),
        pytest.param(b"2\r\n\r\n\r\n", 7, [b"\r\n"], id="data that looks like an end"),
        pytest.param(b"5\r\nhello", 0, [], id="without its end"),
        pytest.param(b"5\r\nhello\r\n3", 10, [b"hello"], id="and a part of another"),
        pytest.param(b"5\r\nhello\r\n0\r\n\r\n", 10, [b"hello"], id="and the last"),
        pytest.param(b"05\r\nhello\r\n", 0, [], id="a leading zero"),
        pytest.param(b"5;a=b\r\nhello\r\n", 0, [], id="an extension"),
        pytest.param(b"5\nhello\r\n", 0, [], id="a bare LF after the size"),
        pytest.param(b"5\r\nhello\n\n", 0, [], id="a bare LF after the data"),
        pytest.param(b"4\r\nhello\r\n", 0, [], id="too short a size"),
        pytest.param(b"fffff\r\nhello\r\n", 0, [], id="too long a size"),
        pytest.param(b"-5\r\nhello\r\n", 0, [], id="a sign"),
        pytest.param(b"5", 0, [], id="only a size"),
        pytest.param(b"", 0, [], id="nothing"),
    ],
)
def test_chunks_handled_by_the_fast_path(read: bytes, taken: int, data: list[bytes]) -> None:
    assert scan_chunks(read, 0) == (taken, sum(map(len, data)))
    assert scan_chunks(b"any" + read, 3) == (taken + 3, sum(map(len, data)))
    assert chunk_payloads(read[:taken]) == chunk_payloads(read[:taken] + LAST_CHUNK) == data


PIECES = st.sampled_from(
    [
        *(b"3\r\nabc\r\n", b"2\r\n\r\n\r\n", b"1\r\n\n\r\n", b"A\r\n0123456789\r\n", b"5;x=1\r\nhello\r\n"),
        *(b"003\r\nabc\r\n", b"0\r\n\r\n", b"0\r\nT: 1\r\n\r\n", b"3\nabc\r\n", b"3\r\nabcd\r\n", b"\r\n"),
        *(b"g\r\n", b"ffffffff\r\n", b"3 \r\nabc\r\n", b"0", b"1\r", b"HTTP/1.1 200 OK\r\n"),
    ]
)


@pytest.mark.slow
@given(
    pieces=st.lists(PIECES, max_size=6),
    cuts=st.lists(st.integers(0, 200), max_size=6),
)
@settings(max_examples=600)
def test_every_split_matches_the_parser(pieces: list[bytes], cuts: list[int]) -> None:
    data = HEAD + b"".join(pieces)
    bounds = sorted({0, len(data), *(cut % (len(data) + 1) for cut in cuts)})
    reads = [data[a:b] for a, b in pairwise(bounds)]
    assert _outcome(reads) == _outcome([data[at : at + 1] for at in range(len(data))])


@pytest.mark.parametrize("damage", [b"", b"x", b"\n", b"\r\n", b"0"])
def test_every_two_cuts_of_a_plain_body(damage: bytes) -> None:
    whole = HEAD + b"3\r\na\nc\r\n" + damage + b"4\r\nwxyz\r\n0\r\n\r\n"
    expected = _outcome([whole[at : at + 1] for at in range(len(whole))])
    for first in range(1, len(whole)):
        for second in range(first + 1, len(whole)):
            reads = [whole[:first], whole[first:second], whole[second:]]
            assert _outcome(reads) == expected


def test_a_read_of_whole_chunks_is_handed_on_as_it_is() -> None:
    reader = ResponseParser()
    reader.expect(b"POST")
    _feed(reader, HEAD + b"3\r\nabc\r\n")
    before = reader.raw
    _feed(reader, b"2\r\nde\r\n1\r\nf\r\n")
    assert (before, reader.raw, reader.raw_bytes) == (None, b"2\r\nde\r\n1\r\nf\r\n", 3)


def _outcome(reads: list[bytes]) -> Outcome:
    """Return the body and whether it is complete, malformed or followed by excess bytes.

    Byte-by-byte reads never contain a whole chunk, so they bypass the fast path.
    """
    reader = ResponseParser()
    reader.expect(b"POST")
    body = b""
    for at, read in enumerate(reads):
        if reader.complete and not b"".join(reads[at:]).strip(b"\r\n"):
            break  # trailing blank lines are allowed in the final read, but are excess in a later one
        _feed(reader, read)
        body += _taken(reader)
    return (body if not reader.faulty else b"", reader.complete, reader.faulty, reader.excess)


def _taken(reader: ResponseParser) -> bytes:
    data = b"".join(reader.pieces if reader.raw is None else chunk_payloads(reader.raw))
    assert reader.raw is None or (len(data) == reader.raw_bytes and not reader.pieces)
    reader.pieces, reader.raw = [], None
    return data


def _feed(reader: ResponseParser, read: bytes) -> None:
    reader.feed(read)


def test_a_connection_carries_stream_after_stream() -> None:
    reader = ResponseParser()
    for end in (LAST_CHUNK, b"0\r\nT: 1\r\n\r\n", LAST_CHUNK):
        reader.expect(b"POST")
        _feed(reader, HEAD + b"3\r\nabc\r\n")
        assert (_taken(reader), reader.complete, reader.reply is not None) == (b"abc", False, True)
        _feed(reader, b"1\r\nd\r\n" + end)
        assert (_taken(reader), reader.complete, reader.reusable, reader.excess) == (b"d", True, True, False)
