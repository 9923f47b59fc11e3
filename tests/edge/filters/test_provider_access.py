"""A provider gateway uses a restricted backend only for the sites that its topology names."""

import hashlib
from dataclasses import replace
from pathlib import Path

import pytest

from edge.filters.context import GeneratedRouting
from edge.filters.provider_route.access import AllowedCallers
from edge.filters.provider_route.filter import ProviderRoute
from edge.wire.handler import Peer
from grid.contract.topology import parse_topology
from tests.edge.kit.filter_bench import FilterHarness
from tests.kit.certs import Authority
from tests.kit.topologies import backend, route, topology


@pytest.mark.parametrize(
    ("allowed", "name", "refusal"),
    [
        pytest.param(None, "anyone", None, id="no policy"),
        pytest.param([], "named", "site_not_allowed", id="a policy that selects no site"),
        pytest.param(["named"], "named", None, id="a peer with the name of the site"),
        pytest.param(["by-dns"], "peer-0", None, id="the DNS name of the site"),
        pytest.param(["by-pin"], "peer-0", None, id="the pin of the site"),
        pytest.param(["other"], "peer-0", "site_not_allowed", id="a site that only another backend allows"),
    ],
)
def test_callers(tmp_path, allowed, name, refusal):
    leaf = Authority(tmp_path).leaf("caller.test")
    callers = [
        {"site": "by-dns", "dns_name": "caller.test"},
        {"site": "by-pin", "cert_digest": hashlib.sha256(leaf.der).hexdigest()},
        {"site": "other", "dns_name": "other.test"},
    ]
    served = route("east", "pool", "backend-a")
    parsed = parse_topology(topology(backend(allowed_sites=allowed), routes=[served], callers=callers))
    bench = FilterHarness()
    generated = GeneratedRouting({"backend-a": parsed.clusters[0]}, (parsed,), Path())
    context = replace(bench.setup(), topology=generated)
    sent = {"candidate": served["candidate_id"], "request-id": "r", "revision": "1"}
    exchange = bench.exchange(
        fields={f"x-ai-routing-{field}": text for field, text in sent.items()},
        peer=Peer("192.0.2.7", 1, secure=True, certificate=leaf.der),
    )
    exchange.identity = name
    exchange.model = served["model"]
    ProviderRoute.build(ProviderRoute.config(provider_id="east"), context).on_body(exchange)
    assert exchange.refusal == refusal


def test_a_caller_without_a_known_name_or_a_certificate_is_refused():
    assert not AllowedCallers(frozenset({"east"}), frozenset({"east.test"}), frozenset()).admits("west", None)
