"""The head patterns that release 0.1.0 exported."""

from __future__ import annotations

import pytest

from edge.wire import messages
from edge.wire.repeats import (
    MOST_BYTES,
    HeadPattern,
    RequestHeaderCache,
    ResponseHeaderCache,
    fixed_length_pattern,
)
from tests.edge.kit.raw_http import get

HEAD = b"POST /a HTTP/1.1\r\nHost: a\r\nContent-Length: 5\r\nX: 1\r\n\r\n"


@pytest.mark.parametrize(
    ("read", "body_at"),
    [
        pytest.param(HEAD + b"hello", len(HEAD), id="the same"),
        pytest.param(HEAD.replace(b"5", b"12") + b"hello, there", len(HEAD) + 1, id="another length"),
        pytest.param(HEAD + b"hell", 0, id="a byte missing"),
        pytest.param(HEAD + b"hello!", 0, id="a byte too many"),
        pytest.param(HEAD.replace(b"5", b"") + b"", 0, id="no digits"),
        pytest.param(HEAD.replace(b"5", b"+5") + b"hello", 0, id="a sign"),
        pytest.param(HEAD.replace(b"5", b"5 ") + b"hello", 0, id="a blank"),
        pytest.param(HEAD.replace(b"5", b"5,5") + b"hello", 0, id="a list"),
        pytest.param(HEAD.replace(b"5", "\u0665".encode()) + b"hello", 0, id="digits of another script"),
        pytest.param(HEAD.replace(b"5", b"5\r\nX: 2") + b"hello", 0, id="a field more"),
        pytest.param(HEAD.replace(b"/a", b"/b") + b"hello", 0, id="another target"),
        pytest.param(HEAD.replace(b"X: 1", b"X: 2") + b"hello", 0, id="another field"),
        pytest.param(HEAD.lower() + b"hello", 0, id="other letters"),
        pytest.param(b"\r\n" + HEAD + b"hello", 0, id="an empty line before"),
        pytest.param(b"", 0, id="nothing"),
    ],
)
def test_heads_that_hit_the_cache(read: bytes, body_at: int) -> None:
    pattern = fixed_length_pattern(HEAD + b"hello", 5)
    assert pattern is not None
    assert pattern.body_at(read) == body_at


@pytest.mark.parametrize(
    ("read", "body_bytes"),
    [
        pytest.param(b"\r\n\r\n" + HEAD + b"hello", 5, id="empty lines before it"),
        pytest.param(HEAD + b"hello\r\n", 5, id="something after it"),
        pytest.param(HEAD.replace(b": 5", b":\t5") + b"hello", 5, id="a length written unusually"),
        pytest.param(HEAD.replace(b"5", b"4") + b"\r\n\r\n" + b"\r\n\r\n", 4, id="a body like a head's end"),
        pytest.param(b"GET / HTTP/1.1\r\nX: " + b"x" * MOST_BYTES + b"\r\n\r\n", 0, id="a long head"),
    ],
)
def test_heads_that_are_not_cached(read: bytes, body_bytes: int) -> None:
    assert fixed_length_pattern(read, body_bytes) is None


def test_a_head_without_a_body_is_recognised_whole() -> None:
    pattern = fixed_length_pattern(get(b"/a"), 0)
    assert isinstance(pattern, HeadPattern)
    assert pattern.body_at(get(b"/a")) == len(get(b"/a"))
    assert pattern.body_at(get(b"/a") + b"x") == 0


def test_the_caches_are_still_found_under_their_first_names() -> None:
    assert (messages.Sent, messages.Passed) == (RequestHeaderCache, ResponseHeaderCache)
    assert not hasattr(messages, "Other")
