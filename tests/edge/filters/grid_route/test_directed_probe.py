"""A probe's ticket chooses among the candidates that its API key may use, and does nothing else."""

import time

import pytest

from edge.admin.status import full_status
from grid.contract.probe_ticket import HEADER, write_ticket
from tests.edge.kit.redis_servers import chat, front, gateway_config
from tests.grid.kit.broken_sites import model_server
from tests.kit.overlays import candidate, current, put

KEY = b"k" * 32
NO_MONEY = {"paid": {"shared-model": {"usd_per_month": 0, "input_price": 1, "output_price": 1}}}


@pytest.fixture(scope="module")
def ports():
    with model_server() as own, model_server() as paid:
        own.answer = '{"from": "own"}'
        paid.answer = '{"from": "paid"}'
        yield {"own": own.server_port, "paid": paid.server_port}


@pytest.mark.parametrize(
    ("case", "expected"),
    [
        pytest.param({}, '"paid"', id="it reaches a fallback"),
        pytest.param({"route": {"spread": "least_request"}}, '"paid"', id="also under least_request"),
        pytest.param({"key": b"x" * 32}, "probe_refused", id="signed with another key"),
        pytest.param({"age_s": 3600}, "probe_refused", id="expired"),
        pytest.param({"route": {"affinity": None}}, "probe_refused", id="an edge without a key"),
        pytest.param({"tenant": "nobody"}, "unauthorized", id="no API key"),
        pytest.param({"route": {"default_external_egress": "deny"}}, "probe_refused", id="no egress"),
        pytest.param({"paid": {"admission_state": "existing_only"}}, "probe_refused", id="draining"),
        pytest.param({"usage": NO_MONEY}, "upstream_spending_cap", id="at its cap"),
    ],
)
async def test_a_ticket_for_the_fallback(tmp_path, ports, case, expected):
    own = candidate("own", cluster="own", rank=0, external=False)
    paid = candidate("paid", cluster="paid", rank=1, external=True, **case.get("paid", {}))
    put(tmp_path / "overlay.json", current([own, paid]))
    (tmp_path / "key").write_bytes(KEY)
    route = {"filter": "grid_route", "overlay_file": "overlay.json", "affinity": {"secret_file": "key"}}
    filters = [
        route | case.get("route", {}),
        {"filter": "usage", "file": "usage.db", **case.get("usage", {})},
    ]
    ticket = write_ticket(case.get("key", KEY), paid["stable_id"], time.time() - case.get("age_s", 0))
    headers = {"Authorization": f"Bearer {case.get('tenant', 'acme')}", HEADER: ticket}
    async with front(tmp_path, gateway_config(filters, ports, None)) as gateway:
        reply = await gateway.client.post("/v1/chat/completions", headers=headers, json=chat())
        assert expected in reply.text
        assert not any(each.failures for each in full_status(gateway.edge.readiness).outcomes)
        assert (await gateway.ask()).json() == {"from": "own"}
