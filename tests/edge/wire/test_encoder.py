"""The bytes of encoded heads."""

import pytest

from edge.wire.encoder import host_line, reply_head, request_head
from edge.wire.messages import Reply, Request, UnsafeField


@pytest.mark.parametrize(
    ("method", "body", "length"),
    [
        (b"POST", b"abc", b"content-length: 3\r\n"),
        (b"POST", b"", b"content-length: 0\r\n"),
        (b"GET", b"", b""),
    ],
)
def test_a_request_keeps_its_header_order_and_gets_a_length(
    method: bytes, body: bytes, length: bytes
) -> None:
    request = Request(b"/v1?%b")
    request.method, request.fields, request.body = method, {b"b": b"%d", b"a": b""}, body
    expected = (
        method + b" /v1?%b HTTP/1.1\r\nhost: up\r\nvia: 1.1 praxis\r\nb: %d\r\na: \r\n" + length + b"\r\n"
    )
    assert request_head(request, host_line("up")) == expected


@pytest.mark.parametrize(("local", "via"), [(False, b"via: 1.1 praxis\r\n"), (True, b"")])
def test_a_reply_keeps_repeated_headers_apart(local: bool, via: bytes) -> None:
    encoded = reply_head(Reply(404, [(b"a", b"1"), (b"a", b"2")], local), b"content-length: 0\r\n")
    assert encoded == b"HTTP/1.1 404 Not Found\r\na: 1\r\na: 2\r\n" + via + b"content-length: 0\r\n\r\n"


@pytest.mark.parametrize("field", [(b"a", b"1\r\nb: 2"), (b"a", b"1\n"), (b"a", b"\r1"), (b"a\r\nb", b"1")])
def test_a_line_break_that_bypassed_the_setters_is_not_encoded(field: tuple[bytes, bytes]) -> None:
    request = Request(b"/")
    request.fields = dict([field])
    with pytest.raises(UnsafeField):
        request_head(request, host_line("up"))
    with pytest.raises(UnsafeField):
        reply_head(Reply(200, [field]), b"")
