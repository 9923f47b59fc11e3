"""Model grants per tenant."""

import pytest

from edge.chain import McpMessage
from edge.filters.key_grants import KeyGrants
from edge.filters.model_authorization.filter import ModelAuthorization
from tests.edge.kit.filter_bench import FilterHarness, on_body, status_of

TENANTS = {"acme": ["shared-model", "llama-*"], "all": ["*"], "none": []}


@pytest.mark.parametrize(
    ("tenant", "model", "status"),
    [
        pytest.param("acme", "shared-model", None, id="by name"),
        pytest.param("acme", "llama-3/8b", None, id="by pattern"),
        pytest.param("acme", "shared-model-2", 403, id="a longer name"),
        pytest.param("acme", "Shared-Model", 403, id="another case"),
        pytest.param("acme", "llama.3", 403, id="a dot is not a wildcard"),
        pytest.param("all", "anything", None, id="everything"),
        pytest.param("none", "shared-model", 403, id="an empty list"),
        pytest.param("unknown", "shared-model", 403, id="a tenant not listed"),
        pytest.param(None, "shared-model", 403, id="no tenant"),
        pytest.param("acme", None, None, id="a request without a model"),
    ],
)
def test_grants_by_tenant_and_model(tenant: str | None, model: str | None, status: int | None) -> None:
    bench = FilterHarness()
    exchange = bench.exchange(bench.build(ModelAuthorization, tenants=TENANTS))
    exchange.tenant, exchange.model = tenant, model
    assert status_of(on_body(exchange)) == status


@pytest.mark.parametrize(
    ("tenant", "status"),
    [
        pytest.param("acme", 403, id="who may use some"),
        pytest.param("all", None, id="who may use every one"),
    ],
)
def test_a_body_whose_model_nobody_read_may_name_any(tenant: str, status: int | None) -> None:
    bench = FilterHarness()
    exchange = bench.exchange(bench.build(ModelAuthorization, tenants=TENANTS), body=b'{"model": "other"}')
    exchange.tenant = tenant
    assert status_of(on_body(exchange)) == status


def test_the_default_is_for_those_not_listed() -> None:
    bench = FilterHarness()
    exchange = bench.exchange(bench.build(ModelAuthorization, tenants=TENANTS, default=["small-*"]))
    exchange.tenant, exchange.model = "newcomer", "small-1"
    assert on_body(exchange) is None
    assert exchange.allowed_models == frozenset({"small-*"})


@pytest.mark.parametrize(
    ("tenant", "key_models", "alias", "model", "body", "allowed"),
    [
        pytest.param("all", None, None, "a", b"{}", {"*"}, id="an unlimited key"),
        pytest.param("all", {"a"}, None, "a", b"{}", {"a"}, id="a listed model"),
        pytest.param("all", {"a"}, None, "b", b"{}", None, id="another model"),
        pytest.param("all", {"a"}, None, None, b"{}", None, id="a model that nobody read"),
        pytest.param("acme", {"llama-3"}, "llama-3", "b", b"{}", {"llama-3"}, id="the client's name counts"),
        pytest.param("acme", {"a"}, None, "a", b"{}", None, id="a key adds nothing to its tenant"),
        pytest.param("acme", {"a", "llama-3"}, None, None, b"", {"llama-3"}, id="a listing meets both"),
    ],
)
def test_a_keys_models_narrow_its_tenants(tenant, key_models, alias, model, body, allowed):
    bench = FilterHarness()
    exchange = bench.exchange(bench.build(ModelAuthorization, tenants=TENANTS), KeyGrants(), body=body)
    exchange.tenant, exchange.logical_model, exchange.model = tenant, alias, model
    exchange.key_models = key_models and frozenset(key_models)
    assert status_of(on_body(exchange)) == (None if allowed else 403)
    assert allowed is None or exchange.allowed_models == allowed


@pytest.mark.parametrize(
    ("tenant", "tool", "status"),
    [("acme", "read_file", None), ("acme", None, None), ("acme", "delete", 403), ("all", None, 403)],
)
def test_tools_need_a_grant_of_their_own(tenant, tool, status):
    bench = FilterHarness()
    exchange = bench.exchange(bench.build(ModelAuthorization, tenants=TENANTS, tools={"acme": ["read_*"]}))
    exchange.tenant, exchange.mcp = tenant, McpMessage("tools/call" if tool else "tools/list", 1, tool)
    assert status_of(on_body(exchange)) == status
    assert exchange.mcp.allowed_tools == (None if status else {"read_*"})
