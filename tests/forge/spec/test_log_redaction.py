"""Masking of exported logs."""

import base64
import random

import pytest

from forge.spec.redaction.logs import _AFTER_LABEL, LogRedactor, credentials_in
from forge.spec.redaction.origins import known_values
from forge.spec.redaction.private_keys import PrivateKeyLines
from tests.forge.spec.reading import HEAD, load_text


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
        ("authorization: basic bWU6cHc= ok", "authorization: basic *** ok"),
        ("no basic auth credentials", "no basic auth credentials"),
        ("a eyJa.bb.cc z", "a *** z"),
        ("-----BEGIN EC PRIVATE KEY-----\nunknown\n-----END EC PRIVATE KEY-----\nnext", "***\nnext"),
        ("12:00 cmVzdA==\n12:00 -----END PRIVATE KEY-----\nnext", "***\nnext"),
        ('ready=true secret "db" not found', 'ready=true secret "db" not found'),
    ],
)
def test_masking(line, masked):
    assert LogRedactor([b'a"b/c', b"first line\nsecond line\n", b"true", b""]).text(line) == masked


@pytest.mark.parametrize(
    ("secret", "line", "masked"),
    [
        ("w@lnut/7731", "postgres://app:w@lnut/7731@db/shop", "postgres://***@db/shop"),
        (
            "walnut 9904;tail",
            "?pw=walnut+9904%3btail&a password=walnut 9904;tail x",
            "?pw=***&a password=*** x",
        ),
        ("abcdabcd", "x abcdabcdabcd y", "x *** y"),
        ("postgres", "pulled postgres:16 for postgres", "pulled postgres:16 for ***"),
        ("postgres:16", "postgres:16", "***"),
        ("unrelated", "redis://:un@known@cache/0", "redis://***@cache/0"),
        ("unrelated", "info: more information", "***: more information"),
    ],
)
def test_overlaps_words_and_names(secret, line, masked):
    assert LogRedactor([secret.encode()], ["info"], ["postgres:16"]).text(line) == masked


@pytest.mark.parametrize(
    "line",
    [
        "Access denied for user 'root'@'localhost' (using password: YES)",
        'err="[invalid bearer token, service account token has expired]"',
        'WWW-Authenticate: Bearer realm="https://auth.example.org/token"',
        "Basic authentication is enabled",
        "automountServiceAccountToken=false ssl.keystore.password=null",
        '{"password":"","user":"app"}',
        "cloning ssh://git@example.org/shop.git",
        "GET http://web:8080?email=bob@example.org 200",
    ],
)
def test_a_line_that_only_mentions_credentials_is_kept(line):
    assert LogRedactor([]).text(line) == line


@pytest.mark.parametrize(
    "line",
    [
        "sent Bearer walnut-7",
        '{"Authorization": ["Bearer walnut"]}',
        "map[Authorization:[Basic walnut]]",
        "password=no.walnut",
        "https://walnut7@example.org",
        "redis://app:wal?walnut=@cache",
    ],
)
def test_a_credential_that_resembles_such_a_line_is_masked(line):
    assert "walnut" not in LogRedactor([]).text(line)


def test_wrapped_base64_is_masked_on_every_line():
    secret = bytes(range(130))
    assert LogRedactor([secret]).text(base64.encodebytes(secret).decode()) == "***\n" * 3


@pytest.mark.parametrize(("name", "mark"), [("X", ", secret: true"), ("DB_PASSWORD", "")])
def test_the_pieces_of_a_password_that_breaks_a_url_are_masked(name, mark):
    service = f"{{name: a, image: i, env: {{URL: 'postgres://me:${{env:{name}}}@db/shop'}}}}"
    text = f"{HEAD}  inputs: [{{name: {name}{mark}}}]\n  services: [{service}]\n"
    loaded = load_text(text, environ={name: "Zq7x@Kw9vMj3t#R5"})
    masked = known_values(loaded).redactor().text('no host "Kw9vMj3t", user me, password "Zq7x"')
    assert masked == 'no host "***", user me, password "***"'


@pytest.mark.parametrize(
    ("line", "masked"), [("abc abcd", "abc ***"), ("words, sword word.", "words, sword ***.")]
)
def test_short_values_do_not_garble_the_text(line, masked):
    assert LogRedactor([b"abc", b"abcd"], ["word"]).text(line) == masked


@pytest.mark.parametrize("user", [b"", b"a:", b"bob:"])
def test_base64_is_masked_at_each_offset(user):
    assert LogRedactor([b"walnut-7731"]).text(base64.b64encode(user + b"walnut-7731").decode()) == "***"


def test_the_start_of_an_encoding_that_was_cut_short_is_masked():
    secret = b"a secret of some length"
    assert LogRedactor([secret]).text(secret.hex()[:16]) == "***"


def test_a_document_is_masked_at_any_depth_and_with_escaped_backslashes():
    forms = [r"wal\nut", r"wal\\nut", r"wal\\\\nut", "wal%5Cnut"]
    assert LogRedactor([rb"wal\nut"]).document({"a": [forms, 1]}) == {"a": [["***"] * 4, 1]}


@pytest.mark.parametrize("secret", [b"walnut", b"walnut7", b"walnut77"])
def test_base64_is_masked_whatever_surrounds_the_secret(secret):
    texts = [base64.b64encode(user + secret + b"@db").decode() for user in (b"", b"a:", b"bob:")]
    assert LogRedactor([secret]).text(" ".join(texts)) == "*** *** ***"


BEGIN, BODY, END = "-----BEGIN PRIVATE KEY-----", "MIIEvQ" * 10 + "IBAD", "-----END PRIVATE KEY-----"


def test_the_detail_lines_of_an_error_are_masked_as_one_text():
    assert LogRedactor([]).lines(["start", BEGIN, BODY, END, "crashed"]) == ("start", "***", "crashed")
    assert LogRedactor([]).lines([]) == ()


@pytest.mark.parametrize(
    ("lines", "shown"),
    [
        pytest.param([BEGIN, BODY, "QQ==", END, "ready"], [BEGIN, "***", "***", END, "ready"], id="a key"),
        pytest.param([f"I {BEGIN}", f"I {BODY}"], [f"I {BEGIN}", "***"], id="with a logger's prefix"),
        pytest.param([f"expected {BEGIN}", "bad file", "ready"], None, id="an error that quotes the header"),
        pytest.param(["-----BEGIN CERTIFICATE-----", BODY], None, id="a certificate"),
    ],
)
def test_a_private_key_is_masked_in_output_that_is_shown_line_by_line(lines, shown):
    assert list(map(PrivateKeyLines().mask, lines)) == (shown or lines)


def test_matching_at_each_label_finds_what_a_search_of_the_whole_text_finds():
    pieces = (
        "password", "Password: ", "x-api-key: ", "db.", "secret/", "token=", "secret_key=", '"', "'", "\\", ": ", ":",
        " ", "\n", "Bearer ", "basic ", "Authorization: ", "true", "abc", "é", "&", "a" * 40, "_pw=", "=",
    )  # fmt: skip
    chance = random.Random(0)
    for _ in range(3000):
        text = "".join(chance.choices(pieces, k=10))
        assert list(credentials_in(text)) == [match[1] for match in _AFTER_LABEL.finditer(text)], text
