"""Response parsing is independent of read boundaries and detects ambiguous framing."""

from itertools import pairwise

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from edge.wire.chunks import chunk_payloads
from edge.wire.framing import BodyFraming
from edge.wire.response_parser import ResponseParser

HEAD = b"HTTP/1.1 200 OK\r\n"
LENGTH = HEAD + b"Content-Length: 5\r\nX: 1\r\n\r\nhello"
CHUNKED = HEAD + b"Transfer-Encoding: chunked\r\n\r\n3;e=1\r\nhel\r\n2\r\nlo\r\n0\r\nT: 1\r\n\r\n"
CLOSE = HEAD + b"\r\nhello"
INTERIM = b"HTTP/1.1 100 Continue\r\nLink: x\r\n\r\n" + LENGTH

Seen = tuple[int | None, tuple[tuple[bytes, bytes], ...], bytes, bool, bool, bool, bool]


def _read(data: bytes, cuts: list[int], method: bytes = b"POST", *, then_close: bool = False) -> Seen:
    """Status, fields, body, and whether it is complete, faulty, followed by excess, reusable."""
    reader = ResponseParser()
    reader.expect(method)
    body = b""
    edges = [0, *sorted(cut % (len(data) + 1) for cut in cuts), len(data)]
    for start, end in pairwise(edges):
        if start == end:
            continue
        reader.feed(data[start:end])
        body += b"".join(reader.pieces if reader.raw is None else chunk_payloads(reader.raw))
        reader.pieces, reader.raw = [], None
    if then_close:
        reader.end()
    reply = reader.reply
    usable = reader.reusable and not reader.excess and not reader.faulty
    return (
        reply.status if reply else None,
        tuple(reply.fields) if reply else (),
        body,
        reader.complete,
        reader.faulty,
        reader.excess,
        usable,
    )


@pytest.mark.parametrize(
    ("data", "method", "expected"),
    [
        pytest.param(
            LENGTH, b"POST", (200, ((b"x", b"1"),), b"hello", True, False, False, True), id="a length"
        ),
        pytest.param(CHUNKED, b"POST", (200, (), b"hello", True, False, False, True), id="chunks"),
        pytest.param(CLOSE, b"POST", (200, (), b"hello", False, False, False, False), id="until the close"),
        pytest.param(
            INTERIM, b"POST", (200, ((b"x", b"1"),), b"hello", True, False, False, True), id="interim"
        ),
        pytest.param(
            LENGTH[:-1], b"POST", (200, ((b"x", b"1"),), b"hell", False, False, False, True), id="short"
        ),
        pytest.param(
            LENGTH + b"x", b"POST", (200, ((b"x", b"1"),), b"hello", True, False, True, False), id="long"
        ),
        pytest.param(
            LENGTH[:-5],
            b"HEAD",
            (200, ((b"x", b"1"),), b"", True, False, False, True),
            id="the head for a HEAD",
        ),
        pytest.param(
            LENGTH, b"HEAD", (200, ((b"x", b"1"),), b"", True, False, True, False), id="a body for a HEAD"
        ),
        pytest.param(b"nonsense\r\n\r\n", b"GET", (None, (), b"", False, True, False, False), id="nonsense"),
    ],
)
def test_response_parsing(data: bytes, method: bytes, expected: Seen) -> None:
    assert _read(data, [], method) == expected


REPLIES = [LENGTH, CHUNKED, CLOSE, INTERIM, LENGTH + LENGTH, CHUNKED + b"0", b"HTTP/1.1 204 N\r\n\r\n"]


@pytest.mark.slow
@given(st.sampled_from(REPLIES), st.lists(st.integers(0, 300), max_size=8), st.booleans())
@settings(max_examples=300)
@example(data=CHUNKED, cuts=[59, 66], then_close=False)
def test_any_split_parses_the_same(data: bytes, cuts: list[int], then_close: bool) -> None:
    assert _read(data, cuts, then_close=then_close) == _read(data, [], then_close=then_close)


@pytest.mark.slow
@given(st.integers(0, 200), st.binary(min_size=1, max_size=6))
@settings(max_examples=400)
def test_a_connection_is_reused_only_when_every_byte_is_accounted_for(at: int, junk: bytes) -> None:
    at %= len(LENGTH)
    damaged = LENGTH[:at] + junk + LENGTH[at:]
    status, _, body, complete, _, _, usable = _read(damaged, [])
    if usable and complete and status not in (204, 304):
        whole = damaged.lstrip(b"\r\n")  # leading blank lines are ignored
        assert whole.partition(b"\r\n\r\n")[2] == body


def test_a_second_reply_on_the_same_reader_starts_clean() -> None:
    reader = ResponseParser()
    for data, method, until in (
        (LENGTH, b"POST", BodyFraming.LENGTH),
        (CHUNKED, b"GET", BodyFraming.LAST_CHUNK),
    ):
        reader.expect(method)
        reader.feed(data)
        assert b"".join(reader.pieces) == b"hello"
        assert (reader.complete, reader.until, reader.reusable, reader.excess) == (True, until, True, False)
        reader.pieces = []


def test_only_the_close_ends_a_body_without_framing() -> None:
    assert _read(CLOSE, [], then_close=True)[3]
    assert not _read(LENGTH[:-1], [], then_close=True)[3]
    assert not _read(CHUNKED[:-4], [], then_close=True)[3]


def test_trailers_and_their_framing_names_change_nothing() -> None:
    data = HEAD + b"Transfer-Encoding: chunked\r\n\r\n1\r\nx\r\n0\r\nX-Late: 1\r\n\r\n"
    assert _read(data, [])[:4] == (200, (), b"x", True)


@pytest.mark.parametrize("status", [100, 103, 199])
@pytest.mark.parametrize(
    "rest",
    [b"Content-Length: 2\r\n\r\nno", b"Transfer-Encoding: chunked\r\n\r\n2\r\nno\r\n0\r\nT: 1\r\n\r\n"],
)
def test_an_interim_response_with_a_body_is_faulty(status: int, rest: bytes) -> None:
    interim = b"HTTP/1.1 %d Wait\r\n%b" % (status, rest)
    for cuts in ([], [len(interim)]):
        assert _read(interim + LENGTH, cuts) == (None, (), b"", False, True, False, False)


def test_an_interim_response_may_declare_that_it_is_empty() -> None:
    assert _read(b"HTTP/1.1 100 Continue\r\nContent-Length: 0\r\n\r\n" + LENGTH, []) == _read(LENGTH, [])
