import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from edge.routing.prompts.prefix import read_prompt
from edge.routing.sessions.affinity import AffinitySecret
from tests.edge.kit.routing import SECRET

pytestmark = pytest.mark.slow

SYSTEM, USER = {"role": "system", "content": "Be brief."}, {"role": "user", "content": "Why?"}
LATER = [{"role": "assistant", "content": "Because."}, {"role": "user", "content": "And?"}]
LONG = "x" * 9000
MARKED = {
    "role": "user",
    "content": [{"type": "text", "text": "Why?", "cache_control": {"type": "ephemeral"}}],
}


def billed(stamp, text):
    lines = (f"x-anthropic-billing-header: cch={stamp};", text)
    return {"system": [{"type": "text", "text": line} for line in lines], "messages": [USER]}


def keys(body, scope="acme", model="m", secret=SECRET):
    encoded = body if isinstance(body, bytes) else json.dumps(body).encode()
    prompt = read_prompt(secret, scope, model, encoded)
    return prompt and tuple(prompt.keys)


def user(*blocks):
    return {"messages": [{"role": "user", "content": list(blocks)}]}


def picture(url):
    return {"type": "image_url", "image_url": {"url": url}}


@pytest.mark.parametrize(
    ("first", "second", "same"),
    [
        ({"messages": [SYSTEM, USER]}, {"stream": True, "messages": [SYSTEM, USER, *LATER]}, True),
        ({"messages": [SYSTEM, USER]}, {"messages": [SYSTEM, LATER[1]]}, False),
        ({"messages": [SYSTEM, USER]}, {"messages": [USER]}, False),
        ({"system": "a", "messages": [USER]}, {"system": "b", "messages": [USER]}, False),
        ({"messages": [MARKED]}, {"messages": [USER, *LATER]}, True),
        (billed(1, "a"), billed(2, "a"), True),
        (billed(1, "a"), billed(1, "b"), False),
        ({"input": [USER]}, {"input": [USER, *LATER]}, True),
        ({"instructions": "a", "input": "q"}, {"instructions": "b", "input": "q"}, False),
        ({"prompt": LONG}, {"prompt": LONG + " more"}, True),
        ({"prompt": [1, 2]}, {"prompt": [1, 3]}, False),
        ({"tools": [{"name": "a"}], **user("q")}, {"tools": [{"name": "b"}], **user("q")}, False),
        (
            {"tools": [{"name": "a"}], **user("q")},
            {"tools": [{"name": "a", "cache_control": {}}], **user("q")},
            True,
        ),
        (user(picture("a")), user(picture("a"), "and?"), True),
        (user(picture("a")), user(picture("b")), False),
    ],
)
def test_a_prompt_that_continues_another_shares_its_keys(first, second, same):
    assert keys(first)
    opening = keys(first)[:14]  # the first 8 KiB; the last block of a text that grows is cut anew
    assert (opening == keys(second)[: len(opening)]) is same


def test_no_key_is_shared_across_scopes_models_or_secrets():
    body = {"prompt": LONG}
    other = AffinitySecret(b"another secret!!")
    found = [*keys(body), *keys(body, scope="other"), *keys(body, model="n"), *keys(body, secret=other)]
    assert len(set(found)) == len(found)


@given(st.integers(4096, 1_000_000))
def test_a_shared_opening_is_found_to_within_an_eighth(size):
    bodies = [json.dumps(user("x" * size + end * 5000)).encode() for end in "ab"]
    first, second = (read_prompt(SECRET, "acme", "m", body) for body in bodies)
    shared = first.bytes_in(len(set(first.keys) & set(second.keys)))
    assert size * 7 / 8 <= shared <= size + len("user\n")
    assert len(first.keys) < 70


@pytest.mark.parametrize(
    "body", [b"", b"--form", b"[]", b"{}", b'{"messages":[{"role":7}]}', b'{"messages":' + b"[" * 100_000]
)
def test_a_body_without_a_readable_prompt_has_no_key(body):
    assert keys(body) is None
