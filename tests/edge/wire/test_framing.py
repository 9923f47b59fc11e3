"""The framing rules, and the released shortcut for common heads."""

import pytest
from hypothesis import strategies as st

from edge.wire.framing import (
    RULES,
    BodyFraming,
    body_framing,
    strip_framing,
)
from edge.wire.limits import Limits
from edge.wire.messages import Request

LIMITS = Limits(fields=4, target_bytes=20)

FIELDS = {
    b"host": [b"a", b"a:1", b"b b", b"", b"[::1]", b"x@y"],
    b"content-length": [b"0", b"12", b"007", b"-1", b"x", b"1" * 30, b"1, 1", "\u0661".encode()],
    b"transfer-encoding": [b"chunked", b"gzip, chunked", b""],
    b"connection": [b"close", b"keep-alive", b"x-hop"],
    b"expect": [b"100-continue", b"x"],
    b"upgrade": [b"h2c"],
    b"te": [b"trailers"],
    b"x-hop": [b"1"],
    b"accept": [b"*/*"],
    b"x-a": [b"1"],
}

heads = st.builds(
    lambda method, target, fields: (method, target, fields),
    st.sampled_from([b"GET", b"POST", b"TRACE", b"CONNECT"]),
    st.sampled_from([b"/", b"/a?b#c", b"*", b"http://a/", b"x", b"/" + b"a" * 30]),
    st.fixed_dictionaries({}, optional={name: st.sampled_from(values) for name, values in FIELDS.items()}),
)


def _request(head: tuple[bytes, bytes, dict[bytes, bytes]]) -> Request:
    request = Request()
    request.method, request.target, fields = head
    request.fields = dict(fields)
    return request


def test_every_rule_names_its_source() -> None:
    assert all(rule.source.startswith("RFC ") for rule in RULES)
    assert all(400 <= rule.fault.status < 600 for rule in RULES)


def test_headers_listed_in_connection_are_stripped_as_hop_by_hop() -> None:
    head = (
        b"GET",
        b"/",
        {b"host": b"a", b"connection": b"X-Hop , close", b"x-hop": b"1", b"te": b"t", b"x-a": b"1"},
    )
    request = _request(head)
    strip_framing(request)
    assert request.fields == {b"x-a": b"1"}


@pytest.mark.parametrize(
    ("method", "status", "minor", "length", "coding", "expected"),
    [
        (b"GET", 200, 1, b"5", None, BodyFraming.LENGTH),
        (b"GET", 200, 1, None, b"chunked", BodyFraming.LAST_CHUNK),
        (b"GET", 200, 1, None, None, BodyFraming.CLOSE),
        (b"GET", 200, 0, None, None, BodyFraming.CLOSE),
        (b"HEAD", 200, 1, b"5", None, BodyFraming.HEAD),
        (b"GET", 204, 1, None, None, BodyFraming.HEAD),
        (b"GET", 304, 1, b"5", None, BodyFraming.HEAD),
        (b"GET", 200, 1, b"5", b"chunked", None),
        (b"HEAD", 200, 1, b"5", b"chunked", None),
        (b"GET", 200, 1, b"5, 5", None, None),
        (b"GET", 200, 1, b"", None, None),
        (b"GET", 200, 0, None, b"chunked", None),
        (b"GET", 200, 1, None, b"gzip, chunked", None),
    ],
)
def test_where_a_reply_ends(
    method: bytes,
    status: int,
    minor: int,
    length: bytes | None,
    coding: bytes | None,
    expected: BodyFraming | None,
) -> None:
    assert body_framing(method, status, minor, length, coding) is expected
