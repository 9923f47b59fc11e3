"""The file of accepted affinity keys keeps any bytes, and names a damaged line."""

import codecs

import pytest

from grid.contract.accepted_keys import parse_accepted, render_accepted

KEYS = (bytes(range(32)), b"a key with its newline\n")


def test_keys_survive_an_editor_on_windows():
    saved = codecs.BOM_UTF8 + render_accepted(KEYS).replace(b"\n", b" \r\n\r\n")
    assert parse_accepted(saved) == KEYS


@pytest.mark.parametrize("line", [b"c2hvcnQ=", b"this is no Base64, although it is long", b"\xff"])
def test_a_short_or_damaged_key_is_refused(line):
    with pytest.raises(ValueError, match=r"^line 3 must be"):
        parse_accepted(render_accepted(KEYS) + line)
