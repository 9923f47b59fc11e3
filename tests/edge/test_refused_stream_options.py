"""An API that refuses to report usage still serves, and no client can make the gateway stop asking."""

import json

import pytest

from tests.edge.kit.model_servers import STREAM_END, STREAM_HEAD, chunk, refusal
from tests.edge.kit.short_form_gateway import Office, in_virtual_time
from tests.edge.kit.two_hops import response
from tests.kit.backends import backend

pytestmark = pytest.mark.slow

ANSWER = STREAM_HEAD + chunk({"choices": [{"delta": {"content": "word"}}]}) + STREAM_END
OWN = {"stream_options": {"include_usage": True}}
SEARCH = {"data_sources": []}
ROWS = {
    "it is remembered": ([b"stream_options"], [{}, {}], [200, 200], [True, False, False]),
    "the client's own": ([b"stream_options"], [OWN, {}], [400, 200], [True, True, False]),
    "only beside a field": ([b"stream_options", b"data_sources"], [SEARCH, {}], [200, 200], [True, False, True]),
    "another mistake": ([b"bogus"], [{"stream_options": {"bogus": 1}}, {}], [400, 200], [True, False, True]),
}  # fmt: skip


@pytest.mark.parametrize(("refused", "requests", "statuses", "asked"), ROWS.values(), ids=ROWS)
@in_virtual_time
async def test_a_refused_request_is_sent_again_without_it(tmp_path, refused, requests, statuses, asked):
    async def answer(request, wire):
        is_refused = all(word in request.body for word in refused)
        await wire.send(refusal(400, "stream_options: not permitted") if is_refused else ANSWER)

    async with backend(answer) as api, Office(tmp_path) as office:
        spending = {"input_price": 0, "output_price": 10**6}
        office.model["servers"] = [{"url": f"http://127.0.0.1:{api.port}", "spending": spending}]
        await office.start(usd_per_month=100)
        assert [(await office.ask(stream=True, **each)).status for each in requests] == statuses
        month = json.loads((await office.get(b"/v1/spend")).body)["month"]
    assert [b"include_usage" in request.body for request in api.received] == asked
    assert month["usd"] == month["estimated_usd"] == statuses.count(200)


VAGUE = refusal(400, "Invalid request.")
BLAMES_SEED = response(400, body=b'{"error": {"message": "Not a number.", "param": "seed"}}')
BAD = {"seed": "bad"}
UNNAMED_ROWS = {
    "it was the field": (VAGUE, b"stream_options", [{}, {}], [200, 200], [True, False, True, False]),
    "it was not": (VAGUE, b"bad", [BAD, {"seed": 1}], [400, 200], [True, False, True]),
    "the API has accepted it": (VAGUE, b"bad", [{}, BAD], [200, 400], [True, True]),
    "it blames another": (BLAMES_SEED, b"bad", [BAD], [400], [True]),
}


@pytest.mark.parametrize(
    ("error", "refused", "requests", "statuses", "asked"), UNNAMED_ROWS.values(), ids=UNNAMED_ROWS
)
@in_virtual_time
async def test_a_refusal_that_does_not_name_the_field(tmp_path, error, refused, requests, statuses, asked):
    async def answer(request, wire):
        await wire.send(error if refused in request.body else ANSWER)

    async with backend(answer) as api, Office(tmp_path) as office:
        spending = {"input_price": 1, "output_price": 1}
        office.model["servers"] = [{"url": f"http://127.0.0.1:{api.port}", "spending": spending}]
        await office.start()
        assert [(await office.ask(stream=True, **each)).status for each in requests] == statuses
    assert [b"include_usage" in request.body for request in api.received] == asked
