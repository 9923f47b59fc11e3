"""A default applies only where the client chose nothing."""

import json

import pytest

from edge.filters.upstream_rewrite.options import Params
from edge.filters.upstream_rewrite.params import with_params
from tests.edge.kit import exchanges
from tests.edge.kit.short_form_gateway import Office, in_virtual_time

CHAT = "chat/completions"
WARM = {"temperature": 0.7}
LIMIT = {"max_tokens": 100}
ROWS = {
    "absent": (CHAT, {"default": WARM}, {}, WARM),
    "null": (CHAT, {"default": WARM}, {"temperature": None}, WARM),
    "zero is a choice": (CHAT, {"default": WARM}, {"temperature": 0}, {"temperature": 0}),
    "a limit under another name": (CHAT, {"default": LIMIT}, {"max_completion_tokens": 900}, {"max_completion_tokens": 900}),
    "the API's name for it": ("responses", {"default": LIMIT}, {}, {"max_output_tokens": 100}),
    "an API without one": ("embeddings", {"default": LIMIT}, {}, {}),
    "below a ceiling": (CHAT, {"default": LIMIT, "set": {"max_tokens": 500}}, {}, LIMIT),
    "counting tokens": ("messages/count_tokens", {"default": WARM}, {}, {}),
}  # fmt: skip


@pytest.mark.parametrize(("path", "params", "given", "sent"), ROWS.values(), ids=ROWS)
def test_what_the_server_gets(path, params, given, sent):
    request = exchanges.request(b"POST", f"/v1/{path}".encode(), None, json.dumps(given).encode())
    assert json.loads(with_params(request, Params(**params))) == sent


@pytest.mark.slow
@in_virtual_time
async def test_the_short_form_sends_a_default_and_reserves_by_it(tmp_path):
    async with Office(tmp_path) as office:
        server = await office.add(default_params=LIMIT, spending={"input_price": 0, "output_price": 1000})
        await office.start(usd_per_day=1, timeout_secs=5)
        asks = [office.later("work 4") for _ in range(3)]  # one at a time, the third would time out
        assert [(await each).status for each in asks] == [200] * 3
    assert json.loads(server.backend.received[0].body)["max_tokens"] == 100


@pytest.mark.parametrize("kind", ["set", "default"])
@pytest.mark.parametrize(
    ("path", "given", "name"),
    [(CHAT, {}, "max_completion_tokens"), (CHAT, {"max_completion_tokens": 100}, "max_completion_tokens"), (CHAT, LIMIT, "max_tokens"), ("completions", {}, "max_tokens")],
)  # fmt: skip
def test_openai_gets_the_older_name_of_the_limit_only_from_the_client(kind, path, given, name):
    request = exchanges.request(b"POST", f"/v1/{path}".encode(), None, json.dumps(given).encode())
    assert json.loads(with_params(request, Params(**{kind: LIMIT}), is_openai=True)) == {name: 100}
