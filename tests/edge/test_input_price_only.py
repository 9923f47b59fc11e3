"""An input price is enough for embeddings, and never makes generated text look free."""

import json

import pytest

from tests.edge.kit.model_servers import USAGE
from tests.edge.kit.short_form_gateway import Office, in_virtual_time
from tests.edge.kit.two_hops import response
from tests.kit.backends import backend

pytestmark = pytest.mark.slow


@pytest.mark.parametrize(
    ("path", "limits", "status", "usd", "unpriced"),
    [
        pytest.param(b"/v1/embeddings", {"usd_per_day": 1}, 200, 11e-6, 0, id="embeddings"),
        pytest.param(b"/v1/chat/completions", {}, 200, 11e-6, 1, id="text is unpriced"),
        pytest.param(b"/v1/chat/completions", {"usd_per_day": 1}, 503, 0, 0, id="text passes no budget"),
    ],
)
@in_virtual_time
async def test_a_model_without_an_output_price(tmp_path, path, limits, status, usd, unpriced):
    usage = USAGE | {"completion_tokens": 0} if b"embeddings" in path else USAGE
    answer = response(200, b"content-type: application/json", body=json.dumps({"usage": usage}).encode())
    async with backend(lambda _, wire: wire.send(answer)) as api, Office(tmp_path) as office:
        server = {"url": f"http://127.0.0.1:{api.port}", "model": "in-house", "spending": {"input_price": 1}}
        office.model["servers"] = [server]
        await office.start(**limits)
        assert (await office.ask(path=path)).status == status
        day = json.loads((await office.get(b"/v1/spend")).body)["day"]
    assert (day["usd"], day["unpriced_requests"]) == (usd, unpriced)
