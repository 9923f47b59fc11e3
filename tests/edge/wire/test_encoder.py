"""Cached header encoding equals uncached encoding after any filter changes."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from edge.wire.encoder import reply_head, request_head
from edge.wire.messages import Reply, Request, RequestHeaderCache, ResponseHeaderCache

CAME: dict[bytes, bytes] = {b"user-agent": b"x", b"accept": b"*/*", b"authorization": b"Bearer k"}
PREFIXES = (b" HTTP/1.1\r\nhost: a", b" HTTP/1.1\r\nhost: b")
NAMES = st.sampled_from([b"user-agent", b"accept", b"authorization", b"x-request-id", b"x-model"])
CHANGES = st.lists(st.tuples(NAMES, st.none() | st.sampled_from([b"1", b"*/*", b"other"])), max_size=4)


@given(st.lists(st.tuples(CHANGES, st.sampled_from(PREFIXES), st.binary(max_size=3)), max_size=6))
def test_requests(turns: list[tuple[list[tuple[bytes, bytes | None]], bytes, bytes]]) -> None:
    """Each turn has the headers that filters set or remove, the destination and the body."""
    remembered = RequestHeaderCache()
    for changes, prefix, body in turns:
        request = Request(b"/v1")
        request.method, request.fields, request.body = b"POST", CAME.copy(), body
        for name, value in changes:
            if value is None:
                request.remove(name)
            else:
                request.fields[name] = bytes(bytearray(value))  # equal, but a different object
        plain = b"".join(request_head(request, prefix))
        request.sent = remembered
        assert b"".join(request_head(request, prefix)) == plain


@given(st.lists(st.tuples(st.integers(0, 4), CHANGES), max_size=6))
def test_replies(turns: list[tuple[int, list[tuple[bytes, bytes | None]]]]) -> None:
    """Each turn has the number of leading headers that a filter removes, and those appended."""
    came = list(CAME.items())
    passed = ResponseHeaderCache(came)
    for taken, changes in turns:
        fields = came[taken:] + [(name, value) for name, value in changes if value is not None]
        plain = b"".join(reply_head(Reply(200, fields.copy()), b""))
        assert b"".join(reply_head(Reply(200, fields, passed=passed), b"")) == plain


def test_only_unchanged_headers_are_cached() -> None:
    remembered = RequestHeaderCache()
    for n in range(3):
        request = Request(b"/")
        request.method, request.fields, request.sent = b"GET", CAME.copy(), remembered
        request.fields[b"x-request-id"] = b"%d" % n
        request_head(request, PREFIXES[0])
    assert remembered.names == list(CAME)
    assert remembered.text == b"user-agent: x\r\naccept: */*\r\nauthorization: Bearer k\r\n"
