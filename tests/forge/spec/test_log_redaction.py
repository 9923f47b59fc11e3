"""Masking of exported logs."""

import pytest

from forge.spec.redaction.logs import LogRedactor


@pytest.mark.parametrize(
    ("line", "masked"),
    [
        ('got a"b/c', "got ***"),
        (r'{"v": "a\"b/c"}', '{"v": "***"}'),
        ("a%22b%2Fc YSJiL2M= 6122622f63", "*** *** ***"),
        ("12:00 second line", "12:00 ***"),
        ("Authorization: Bearer unknown ok", "Authorization: Bearer *** ok"),
        ('{"password": "unknown"} ?api_key=unknown&a=1', '{"password": "***"} ?api_key=***&a=1'),
        ("postgres://me:unknown@db/x", "postgres://***@db/x"),
        ("a eyJa.bb.cc z", "a *** z"),
        ("-----BEGIN EC PRIVATE KEY-----\nunknown\n-----END EC PRIVATE KEY-----\nnext", "***\nnext"),
        ('ready=true secret "db" not found', 'ready=true secret "db" not found'),
    ],
)
def test_masking(line, masked):
    assert LogRedactor([b'a"b/c', b"first line\nsecond line\n", b"true", b""]).text(line) == masked
