"""No line of a private key's body is shown, and the ordinary lines around it are."""

import base64
import json
import random
import textwrap
from urllib.parse import quote

import pytest

from forge.spec.redaction.logs import LogRedactor
from forge.spec.redaction.private_keys import PrivateKeyLines, last_lines

BEGIN, END = "-----BEGIN RSA PRIVATE KEY-----", "-----END RSA PRIVATE KEY-----"
ORDINARY = [
    "ready",
    "shutting down",
    "sha256:" + "0123456789abcdef" * 4,
    "at org/springframework/beans/factory/support/AbstractBeanFactory",
    "IllegalArgumentException",
    "GET /api/v1/namespaces/default/pods/web/log 200",
]


def body(seed, width=64):
    numbers = random.Random(seed)
    data = b"\x30\x82" + numbers.randbytes(6 * 48 + numbers.randrange(8, 46))
    return textwrap.wrap(base64.b64encode(data).decode(), width)


def between(lines, other):
    return [one for line in lines for one in (line, other)]


FORMS = {
    "plain": lambda key: key,
    "with empty lines": lambda key: between(key, ""),
    "between other log lines": lambda key: between(key, "GET /health 200"),
    "with headers": lambda key: [
        key[0],
        "Proc-Type: 4,ENCRYPTED",
        "DEK-Info: AES-128-CBC,0A1B",
        "",
        *key[1:],
    ],
    "with a prefix": lambda key: [f"12:00:{n} INFO [a{n:x}] {line}" for n, line in enumerate(key)],
    "indented, with CRLF": lambda key: [f"    {line}\r" for line in key],
    "in colour": lambda key: [f"\x1b[32m{line}\x1b[0m" for line in key],
    "as logfmt": lambda key: [f"level=info msg={line} n=1" for line in key],
    "as JSON lines": lambda key: [json.dumps({"msg": line + "\n"}).replace("/", "\\/") for line in key],
    "as bytes": lambda key: [repr(f"{line}\n".encode()) for line in key],
    "in one message": lambda key: [f"INFO key: {key[0]}", *key[1:-1], f"{key[-1]} loaded"],
    "in a shell's trace": lambda key: [f"+ KEY='{key[0]}", *key[1:-1], f"{key[-1]}'"],
    "by Node.js": lambda key: [*(f"  '{line}\\n' +" for line in key[:-1]), f"  '{key[-1]}\\n',"],
    "as an indented list": lambda key: json.dumps(key, indent=2).split("\n"),
    "as a list with a prefix": lambda key: [f"INFO {line}" for line in json.dumps(key, indent=2).split("\n")],
    "as one JSON string": lambda key: [json.dumps({"key": "\n".join(key)})],
    "as one list": lambda key: [repr(key)],
    "joined by spaces": lambda key: [" ".join(key)],
    "joined without spaces": lambda key: ["".join(key)],
    "in a URL": lambda key: ["GET /?key=" + quote("\n".join(key))],
}


def as_text(lines):
    return LogRedactor([]).text("\n".join(lines))


def as_stream(lines):
    return "\n".join(map(PrivateKeyLines().mask, lines))


def as_backlog(lines):
    return "\n".join(PrivateKeyLines().mask_all(lines))


def leaks(secret, shown):
    plain = shown.replace("\\/", "/").replace("%2B", "+").replace("%3D", "=")
    return [line for line in secret if len(line) > 5 and line[:12] in plain]


@pytest.mark.parametrize("width", [64, 70, 76, 32])
@pytest.mark.parametrize("form", FORMS)
def test_a_key_is_masked_wherever_the_log_ends(form, width):
    for seed in range(5):
        secret = body(seed, width)
        log = FORMS[form]([BEGIN, *secret, END])
        for show in (as_text, as_stream):
            for end in range(len(log)):
                assert leaks(secret, show(log[: end + 1])) == []
            assert show([*ORDINARY, *log, *ORDINARY]).count("\n".join(ORDINARY)) == 2


@pytest.mark.parametrize("width", [64, 70, 76])
@pytest.mark.parametrize("form", FORMS)
def test_a_key_is_masked_wherever_the_log_begins(form, width):
    for seed in range(3):
        secret = body(seed, width)
        full_lines = [line for line in secret if len(line) == width]
        log = FORMS[form]([BEGIN, *secret, END])
        for start in range(len(log)):
            for show in (as_text, as_backlog):
                assert leaks(secret, show(log[start:])) == []
                assert leaks(full_lines, show(log[start : start + 2])) == []


@pytest.mark.parametrize("show", [as_text, as_stream, as_backlog])
@pytest.mark.parametrize(
    "lines",
    [
        pytest.param([f"error: expected {BEGIN}", *ORDINARY], id="a quoted BEGIN line"),
        pytest.param([BEGIN, *ORDINARY], id="a BEGIN line by itself"),
        pytest.param([*ORDINARY, f"error: found no {END}"], id="a quoted END line"),
        pytest.param([f"expected {BEGIN}", *ORDINARY, f"expected {END}"], id="both, far apart"),
        pytest.param([f"a key is between {BEGIN} and {END}"], id="both in one line"),
        pytest.param(
            ["-----BEGIN CERTIFICATE-----", *body(1), "-----END CERTIFICATE-----"], id="a certificate"
        ),
    ],
)
def test_a_log_without_a_key_is_unchanged(show, lines):
    assert show(lines) == "\n".join(lines)


@pytest.mark.parametrize("show", [as_text, as_backlog])
def test_a_key_in_a_diff_is_masked_wherever_the_log_begins(show):
    secret = body(1)
    log = [f"+{line}" for line in (BEGIN, *secret, END)]
    for start in range(len(log)):
        assert leaks(secret, show(log[start:])) == []


@pytest.mark.parametrize("show", [as_text, as_stream, as_backlog])
def test_an_escaped_key_with_headers_is_masked_if_its_line_is_wrapped(show):
    secret = body(1)
    escaped = repr("\n".join(FORMS["with headers"]([BEGIN, *secret, END])))
    assert leaks(secret, show(textwrap.wrap(escaped, 80))) == []


@pytest.mark.parametrize("show", [as_text, as_stream, as_backlog])
@pytest.mark.parametrize("size", [30, 32, 33, 64, 300])
def test_other_base64_after_a_quoted_begin_line_is_shown(show, size):
    data = base64.b64encode(random.Random(size).randbytes(size)).decode()
    route = "GET /api/v1/Users/AB12CD/Orders/XY99ZT/Items/QWERTY/Details/View/All1 200"
    lines = [f"error: expected {BEGIN}", f"etag {data} status 200", route, f"sha512-{data}", "done"]
    assert show(lines) == "\n".join(lines)


@pytest.mark.parametrize("show", [as_text, as_stream, as_backlog])
def test_a_token_as_wide_as_a_key_does_not_hide_the_rest_of_its_line(show):
    token = body(1)[1]
    lines = [f"error: expected {BEGIN}", f"request id={token} failed", "request id=none failed"]
    assert show(lines) == "\n".join(lines).replace(token, "***")


def test_the_lines_between_a_quoted_begin_line_and_a_key_are_shown():
    shown = as_text([f"expected {BEGIN}", *ORDINARY, BEGIN, *body(1), END, "done"])
    assert shown.split("\n") == [f"expected {BEGIN}", *ORDINARY, "***", "done"]


def test_a_key_without_its_markers_or_in_base64_is_masked():
    bare = "MIIEvQIBADANBgkqhkiG9w0" + "".join(body(1))
    encoded = base64.b64encode("\n".join([BEGIN, *body(1), END]).encode()).decode()
    assert as_text([f"key: {bare}", f"tls.key: {encoded}"]) == "key: ***\ntls.key: ***"


@pytest.mark.parametrize("form", ["plain", "with empty lines", "with a prefix", "as JSON lines"])
def test_a_key_does_not_push_the_exception_out_of_an_excerpt(form):
    key = body(1) * 5
    log = [*["old"] * 30, "ValueError: bad key", *FORMS[form]([BEGIN, *key, END]), "exiting"]
    excerpt = LogRedactor(()).lines(last_lines(log, 20))
    assert "ValueError: bad key" in excerpt
    assert 0 < excerpt.count("old") < 20
    assert not any(line in "".join(excerpt) for line in key)


def test_an_excerpt_without_a_key_is_the_last_lines():
    log = [*ORDINARY, "", "", *ORDINARY]
    assert [list(last_lines(lines, 7)) for lines in (log, log[:2], [])] == [log[-7:], log[:2], []]


@pytest.mark.parametrize("dump", [json.dumps, repr, lambda key: json.dumps(json.dumps(key))])
def test_only_the_private_part_of_a_jwk_is_masked(dump):
    public, private = (base64.urlsafe_b64encode(random.Random(n).randbytes(32)).decode()[:43] for n in (1, 2))
    masked = LogRedactor(()).text(dump({"kty": "EC", "x": public, "d": private}))
    assert (public in masked, private in masked) == (True, False)


@pytest.mark.parametrize("style", [{}, {"indent": 2}, {"separators": (",", ":")}])
def test_a_service_accounts_key_file_in_base64_is_masked(style):
    file = json.dumps({"type": "service_account", "private_key": "\n".join([BEGIN, *body(1), END])}, **style)
    assert LogRedactor(()).text(f"loaded {base64.b64encode(file.encode()).decode()}") == "loaded ***"
