import json

import pytest

from edge.routing.affinity import AffinitySecret
from edge.routing.prefix import prefix_key
from tests.kit.routing import SECRET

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


def key(body, tenant="acme", model="m", secret=SECRET):
    return prefix_key(secret, tenant, model, body if isinstance(body, bytes) else json.dumps(body).encode())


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
    ],
)
def test_the_key_follows_the_opening(first, second, same):
    assert key(first)
    assert (key(first) == key(second)) is same


def test_the_key_differs_by_tenant_model_and_secret():
    body = {"messages": [USER]}
    other = AffinitySecret(b"another secret!!")
    assert len({key(body), key(body, tenant="other"), key(body, model="n"), key(body, secret=other)}) == 4


@pytest.mark.parametrize(
    "body", [b"", b"--form", b"[]", b"{}", b'{"messages":[{"role":7}]}', b'{"messages":' + b"[" * 100_000]
)
def test_a_body_without_a_readable_prompt_has_no_key(body):
    assert key(body) is None
