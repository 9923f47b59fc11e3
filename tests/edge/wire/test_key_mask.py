"""A provider's key is hidden however an upstream spells it, and wherever the response is cut."""

import pytest

from edge.wire.key_mask import KeyMask, shows_error
from edge.wire.messages import Reply

KEY = b'a/b+"c'


@pytest.mark.parametrize("spelling", [KEY, rb"a/b+\"c", rb"a\/b+\"c", b"a%2Fb%2B%22c"])
def test_a_key_is_hidden_in_headers_and_across_two_pieces(spelling):
    text, hidden = (b"the key %b is wrong" % each for each in (spelling, b"*" * len(spelling)))
    for cut in range(len(text) + 1):
        mask, reply = KeyMask(KEY), Reply(401, [(b"www-authenticate", text)])
        assert mask.begin(reply)
        assert reply.fields == [(b"www-authenticate", hidden)]
        assert mask.rewrite(text[:cut], last=False) + mask.rewrite(text[cut:], last=True) == hidden


@pytest.mark.parametrize(
    ("piece", "expected"),
    [
        (b'{"error": {}}', True),
        (b"data: {}\n\nevent: error\n", True),
        (b"error: no", True),
        (b'{"error": null}', False),
        (b'{"content": "an error: no"}', False),
    ],
)
def test_an_error_is_recognised_despite_a_good_status(piece, expected):
    assert shows_error(piece) is expected
