"""A gateway prices a request once, and reports its own refusals and the limits that it cannot apply."""

import dataclasses
import json
import time
from contextlib import asynccontextmanager

import httpx
import pytest
from msgspec import UNSET
from msgspec.structs import replace

from edge.admin.limits import limit_report
from edge.admin.status import full_status
from edge.keys.key_store import create_key
from edge.server import usage_saver
from grid.contract.status import Outcome
from grid.crd.gateway_conditions import gateway_conditions
from grid.crd.gateway_report import gateway_report
from grid.reconcile.metrics import OperatorMetrics
from tests.edge.kit.in_process_gateway import edge
from tests.grid.kit.broken_sites import model_server
from tests.grid.kit.observed_states import lab, settle
from tests.kit.overlays import candidate, current, put

pytestmark = pytest.mark.slow

CAP = {"usd_per_month": 100, "input_price": 2000, "output_price": 0}
PRICE = {"input": 1000}
CHAT = "/v1/chat/completions"
EMBEDDINGS = "/v1/embeddings"
RESPONSES = "/v1/responses"
SPEECH = "/v1/audio/speech"


@pytest.fixture(scope="module")
def server():
    with model_server() as made:
        made.answer = '{"choices": [], "usage": {"prompt_tokens": 1000, "completion_tokens": 1}}'
        yield made


@asynccontextmanager
async def gateway(folder, server, prices, usage, others=(), *, external=True, **overlay):
    """Run a gateway whose model `m` is at the cluster `vendor`, and yield it with a client."""
    put(
        folder / "overlay.json",
        current([candidate(name="m", cluster="vendor", external=external), *others], **overlay),
    )
    key = create_key(folder / "keys.json", "acme")
    (folder / "affinity-key").write_text("k" * 32)
    filters = [
        {"filter": "api_key_auth", "file": "keys.json"},
        {"filter": "json_body_field", "field": "model", "header": "X-Model"},
        {"filter": "quota", "prices": prices},
        {
            "filter": "grid_route",
            "overlay_file": "overlay.json",
            "affinity": {"secret_file": "affinity-key"},
            "logical_models": {"alias": {"models": ["down"]}},
        },
        {"filter": "usage", "file": "usage.db", "spend_path": "/v1/spend", **usage},
        {"filter": "load_balancer"},
    ]
    endpoints = [f"127.0.0.1:{server.server_port}"]
    config = {
        "admin": {"address": "127.0.0.1:0"},
        "listeners": [{"name": "main", "address": "127.0.0.1:0", "filter_chains": ["main"]}],
        "filter_chains": [{"name": "main", "filters": filters}],
        "clusters": [{"name": name, "endpoints": endpoints} for name in ("vendor", "unused")],
    }
    headers = {"Authorization": f"Bearer {key}"}
    async with (
        edge(folder, json.dumps(config)) as made,
        httpx.AsyncClient(base_url=made.url(), headers=headers, timeout=20) as client,
    ):
        yield made, client


def capped_at(cluster):
    return {"upstreams": [{"cluster": cluster, "model": "m", "spending": CAP}]}


def judged(status, mode="enforce"):
    policy = {"mode": mode, "tenants": [{"tenantId": "acme", "capUsd": 3}]}
    network = lab(spec={"budgetPolicy": policy}).networks[0]
    statuses = {(ref.namespace, ref.name): status for ref in network.spec.gateway_refs}
    return list(gateway_conditions(network, statuses))


@pytest.mark.parametrize(
    ("prices", "usage", "fault"),
    [
        ({}, {}, "no price for m"),
        ({"m:latest": PRICE}, {}, "no price for m"),
        ({"*": {"input": 0}}, {}, ""),
        ({}, {"paid": {"m": CAP}}, ""),
        ({}, capped_at("vendor"), ""),
        ({"m": PRICE}, capped_at("unused"), "cluster unused matches no route"),
        ({"m": PRICE}, {"paid": {"n": CAP}}, "the cap of n"),
        ({"m": PRICE}, {"usd_per_day": 3}, "usage.usd_per_day limits nothing"),
    ],
)
async def test_a_limit_that_cannot_apply_fails_a_condition(tmp_path, server, prices, usage, fault):
    async with gateway(tmp_path, server, prices, usage) as (made, _):
        status = full_status(made.readiness)
    (condition,) = judged(status)
    assert condition.holds is (not fault)
    assert fault in condition.message
    assert bool(judged(status, "report")) == (bool(fault) and "price" not in fault)
    (of_older_gateway,) = judged(replace(status, limits=UNSET))
    assert of_older_gateway.holds is not True


@pytest.mark.parametrize(
    ("price", "budget", "applies"),
    [(PRICE, {"usd_per_day": 3}, False), ({"input": 0}, {"usd_per_day": 3}, True), (PRICE, {}, True)],
)
async def test_a_budget_that_counts_a_model_without_stopping_it(tmp_path, server, price, budget, applies):
    own = candidate(name="own", cluster="unused")
    async with gateway(tmp_path, server, {"own": price}, {"paid": {"m": CAP}} | budget, [own]) as (made, _):
        (condition,) = judged(full_status(made.readiness))
    assert condition.holds is applies
    assert ("count own at the cluster unused" in condition.message) is not applies


async def test_outcomes_and_limits_are_sent_only_on_request(tmp_path, server):
    optional = {"spend", "outcomes", "limits"}
    async with gateway(tmp_path, server, {}, capped_at("vendor")) as (made, client):
        for query, fields in (
            ("", {"spend"}),
            ("?outcomes", optional - {"limits"}),
            ("?outcomes&limits", optional),
        ):
            status = await client.get(f"http://127.0.0.1:{made.admin_port}/status{query}")
            assert optional & set(status.json()) == fields


@pytest.mark.parametrize(
    ("prices", "usage", "usd"),
    [({"m": PRICE}, {}, 1), ({}, capped_at("vendor"), 2), ({"*": PRICE}, {"paid": {"m": CAP}}, 2)],
)
async def test_the_usage_file_and_the_grid_get_one_amount(tmp_path, server, prices, usage, usd):
    async with gateway(tmp_path, server, prices, usage) as (made, client):
        await client.post(CHAT, json={"model": "m"})
        assert (await client.get("/v1/spend")).json()["month"]["usd"] == usd
        assert full_status(made.readiness).spend[0].micro_usd == {"acme": usd * 1_000_000}


@pytest.mark.parametrize(
    ("usage", "path", "code", "is_failing"),
    [
        ({"paid": {"m": CAP | {"usd_per_month": 0}}}, CHAT, 503, True),
        ({"paid": {"m": CAP}, "usd_per_day": 0}, CHAT, 429, False),
        ({}, "/v1/embeddings", 404, False),
    ],
)
async def test_a_refusal_counts_unless_the_caller_caused_it(tmp_path, server, usage, path, code, is_failing):
    async with gateway(tmp_path, server, {}, usage) as (made, client):
        assert (await client.post(path, json={"model": "m"})).status_code == code
        assert any(each.failures for each in full_status(made.readiness).outcomes) == is_failing


@pytest.mark.parametrize(
    ("answered", "refused", "code", "error", "external", "is_failing"),
    [
        pytest.param(CHAT, CHAT, 404, {}, False, True, id="the path is gone"),
        pytest.param(EMBEDDINGS, EMBEDDINGS, 405, {}, False, True, id="a file server has the port"),
        pytest.param(CHAT, CHAT, 400, {}, False, False, id="a bad body"),
        pytest.param(CHAT, CHAT, 501, {}, False, False, id="a feature that it lacks"),
        pytest.param(CHAT, CHAT, 404, {"param": "file_id"}, False, False, id="a field is blamed"),
        pytest.param(CHAT, EMBEDDINGS, 404, {}, False, False, id="an API that it never had"),
        pytest.param(RESPONSES, RESPONSES, 404, {}, False, False, id="a stored response may be gone"),
        pytest.param(SPEECH, SPEECH, 404, {}, False, False, id="a voice may be unknown"),
        pytest.param(CHAT, CHAT, 404, {}, True, False, id="a vendor may have no host for the request"),
    ],
)
async def test_a_models_only_server_fails_once_it_has_lost_its_path(
    tmp_path, answered, refused, code, error, external, is_failing
):
    with model_server() as server:
        server.path = answered
        async with gateway(tmp_path, server, {}, {}, external=external) as (made, client):

            async def fails_after(times, path, status):
                server.status = status
                for _ in range(times):
                    assert (await client.post(path, json={"model": "m"})).status_code == status
                return any(each.failures for each in full_status(made.readiness).outcomes)

            server.error |= error
            for _ in range(2):
                assert not await fails_after(1, answered, 200)
                assert not await fails_after(4, refused, code)
                assert await fails_after(1, refused, code) == is_failing


async def test_an_answer_here_or_at_another_replica_ends_the_gateways_refusal(tmp_path, server):
    async with gateway(tmp_path, server, {}, {"paid": {"m": CAP | {"usd_per_month": 0}}}) as (made, client):
        await client.post(CHAT, json={"model": "m"})
        status = full_status(made.readiness)
        (refused,) = status.outcomes
        assert refused.cause == "the gateway's own 503 upstream_spending_cap"

        answered = Outcome(candidate=refused.candidate, at=refused.at + 1, answered=True)
        offered = made.readiness.routes()[0].view.snapshot.overlay.candidates
        report = gateway_report(replace(status, outcomes=(refused, answered)), offered)
        assert [each.failures for each in report.outcomes] == [0]

        made.file.write_text(made.file.read_text().replace('"usd_per_month": 0', '"usd_per_month": 9'))
        assert await made.reloader.reload()
        await client.post(CHAT, json={"model": "m"})
        assert not any(each.failures for each in full_status(made.readiness).outcomes)


@pytest.mark.parametrize(
    ("usage", "down", "not_applied"),
    [
        (capped_at("unused"), ["m", "unused", True], 0),
        (capped_at("unused"), ["m", "another", True], 1),
        (capped_at("unused"), ["m", "unused"], 1),
        ({"paid": {"n": CAP}}, ["n", "unused", True], 0),
        ({"paid": {"n": CAP}}, ["n", "unused", False], 1),
    ],
)
async def test_a_cap_whose_provider_is_only_down_raises_no_alert(tmp_path, server, usage, down, not_applied):
    async with gateway(tmp_path, server, {}, usage, unavailable_routes=[down]) as (made, _):
        status = full_status(made.readiness)
    world, decision = settle(lab())
    statuses = {(ref.namespace, ref.name): status for ref in world.networks[0].spec.gateway_refs}
    metrics = OperatorMetrics(lambda: True)
    metrics.record(dataclasses.replace(world, recent_statuses=statuses), decision, 0.0)
    assert f"\ngrid_limits_not_applied {not_applied}" in metrics.metrics.scrape().decode()


FREE = {"*": {"input": 0}}
AT_CAP = {"exhausted_tenants": ["acme"], "budget_resets": {"acme": 1_801_440_000}}
OWN_SERVER = candidate(name="m", cluster="unused", external=False, rank=1)


@pytest.mark.parametrize(
    ("prices", "usage", "others", "code"),
    [
        (FREE, {}, [OWN_SERVER], 200),
        (FREE, {}, [], 429),
        ({"m": PRICE}, {"paid": {"m": CAP | {"input_price": 0}}}, [], 200),
        (FREE, {"paid": {"m": CAP}}, [OWN_SERVER], 200),
        (FREE, {"paid": {"m": CAP}}, [], 429),
        (FREE | {"m": PRICE}, {}, [OWN_SERVER], 429),
        ({"n": PRICE}, {}, [OWN_SERVER], 429),
    ],
)
async def test_a_tenant_at_the_grids_cap_keeps_what_is_priced_0(
    tmp_path, server, prices, usage, others, code
):
    async with gateway(tmp_path, server, prices, usage, others, **AT_CAP) as (_, client):
        reply = await client.post(CHAT, json={"model": "m"})
        assert reply.status_code == code
        assert ("resets at 2027-02-01T00:00:00Z" in reply.text) == (code == 429)
        assert (await client.get("/v1/spend")).json()["month"]["usd"] == 0


async def test_an_api_that_reports_a_cost_is_not_free_at_the_grids_cap(tmp_path, server, monkeypatch):
    monkeypatch.setattr(server, "answer", server.answer.replace("}}", ', "cost": 1}}'))
    async with gateway(tmp_path, server, FREE, {}, [OWN_SERVER], **AT_CAP) as (made, client):
        for code in (200, 429):
            assert (await client.post(CHAT, json={"model": "m"})).status_code == code
        create_key(tmp_path / "keys.json", "another")
        assert await made.reloader.reload()
        assert (await client.post(CHAT, json={"model": "m"})).status_code == 429


@pytest.mark.parametrize(
    ("path", "model", "code"),
    [(CHAT, "down", 503), (CHAT, "alias", 503), ("/v1/messages/count_tokens", "m", 200)],
)
async def test_the_grids_cap_is_not_blamed_for_what_costs_nothing(
    tmp_path, server, monkeypatch, path, model, code
):
    monkeypatch.setattr(server, "path", path)
    async with gateway(tmp_path, server, FREE, {}, unavailable_models=["down"], **AT_CAP) as (_, client):
        assert (await client.post(path, json={"model": model})).status_code == code


async def test_a_response_at_a_paid_provider_cannot_be_continued_at_the_grids_cap(
    tmp_path, server, monkeypatch
):
    path = "/v1/responses"
    monkeypatch.setattr(server, "path", path)
    monkeypatch.setattr(
        server, "answer", '{"id": "resp_1", "usage": {"input_tokens": 1000, "output_tokens": 1}}'
    )
    setup = (tmp_path, server, FREE, {"paid": {"m": CAP}}, [OWN_SERVER])
    async with gateway(*setup) as (_, client):
        paid = (await client.post(path, json={"model": "m"})).json()["id"]
    async with gateway(*setup, **AT_CAP) as (_, client):
        refused = await client.post(path, json={"model": "m", "previous_response_id": paid})
        assert (refused.status_code, refused.json()["error"]["code"]) == (429, "budget_exhausted")
        assert (await client.get(f"{path}/{paid}")).is_success
        free = (await client.post(path, json={"model": "m"})).json()["id"]
        assert (await client.post(path, json={"model": "m", "previous_response_id": free})).is_success


@pytest.mark.parametrize("usage", [{}, {"paid": {"m": {"input_price": 0, "output_price": 0}}}])
async def test_a_restart_does_not_make_an_api_that_reports_costs_free(tmp_path, server, monkeypatch, usage):
    monkeypatch.setattr(server, "answer", server.answer.replace("}}", ', "cost": 1}}'))
    commit = usage_saver.commit  # slowed down, so that a request could overtake the first read of the file
    monkeypatch.setattr(usage_saver, "commit", lambda *args, **rest: time.sleep(0.1) or commit(*args, **rest))
    for overlay, code in (({}, 200), (AT_CAP, 429)):
        async with gateway(tmp_path, server, FREE, usage, **overlay) as (_, client):
            assert (await client.post(CHAT, json={"model": "m"})).status_code == code
            assert (await client.get("/v1/spend")).json()["month"]["usd"] == 1


@pytest.mark.parametrize(
    ("usage", "external", "is_reported"),
    [
        pytest.param({"usd_per_day": 3}, True, True, id="an API without a price"),
        pytest.param({"usd_per_day": 3}, False, False, id="an own server"),
        pytest.param({"usd_per_day": 3, "free_clusters": ["vendor"]}, True, False, id="a free API"),
        pytest.param({}, True, False, id="no budget"),
    ],
)
async def test_a_paid_model_that_passes_the_budgets_is_reported(
    tmp_path, server, usage, external, is_reported
):
    async with gateway(tmp_path, server, {"other": PRICE}, usage, external=external) as (made, _):
        assert (
            any("that API has no price" in each for each in limit_report(made.server.config).idle_caps)
            is is_reported
        )
