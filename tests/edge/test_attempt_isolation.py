"""Each attempt starts from the clean request: a real gateway, TLS backends and sequences of failures."""

import itertools
import json
import random
from collections import Counter
from contextlib import AsyncExitStack

import pytest

from tests.edge.kit import raw_http
from tests.edge.kit.in_process_gateway import edge
from tests.kit.backends import OK, backend, closed_ports
from tests.kit.certs import Authority, server_context
from tests.kit.overlays import candidate, document, encoded
from tests.kit.repeats import some_of

pytestmark = pytest.mark.slow

UNSENT = b"HTTP/1.1 503 Unavailable\r\nx-ai-provider-unsent: 1\r\ncontent-length: 0\r\n\r\n"
ERROR = b"HTTP/1.1 500 Error\r\ncontent-length: 0\r\n\r\n"
KINDS = ("authorization", "x-api-key", "x-other-key", "keyless", "hop")
ORDERS = list(itertools.permutations(("credential_inject", "circuit_breaker", "load_balancer")))


def configuration(folder, sites, order=ORDERS[0], *, tls=None, extra=(), failures=2):
    """Write the overlay and secrets and return the configuration. sites: (kind, port) in rank order."""
    candidates, credentials, clusters, hops = [], [], [], []
    for rank, (kind, port) in enumerate(sites):
        name = f"site-{rank}"
        (folder / name).write_text(f"secret-{rank}")
        secret = {"namespace": "grid", "name": name, "key": "token"}
        strategy = {"strategy": "api_key", "header": kind} if kind.startswith("x-") else {}
        credentials.append({**secret, **strategy, "file": name})
        reference = None if kind == "keyless" else {"strategy": "bearer_token", "secretRef": secret}
        candidates.append(candidate(name, cluster=name, rank=rank, credential=reference))
        clusters.append({"name": name, "endpoints": [f"127.0.0.1:{port}"], "tls": tls})
        if kind == "hop":
            hops.append(name)
    (folder / "overlay.json").write_bytes(encoded(document(candidates)))
    breaker = {"consecutive_failures": failures, "recovery_window_secs": 600}
    options = {
        "credential_inject": {"credentials": credentials},
        "circuit_breaker": {"clusters": [{"name": each["name"], **breaker} for each in clusters]},
        "load_balancer": {"clusters": clusters},
    }
    filters = [
        {"filter": "json_body_field", "field": "model", "header": "X-Model"},
        {
            "filter": "grid_route",
            "overlay_file": "overlay.json",
            "provider_hop_clusters": hops,
            "max_attempts": 16,
        },
        *extra,
        *({"filter": name, **options[name]} for name in order),
    ]
    listener = {"name": "main", "address": "127.0.0.1:0", "filter_chains": ["main"]}
    return json.dumps({"listeners": [listener], "filter_chains": [{"name": "main", "filters": filters}]})


async def send(gateway, count):
    """Send distinct requests on one connection, where the gateway reuses serialized headers."""
    bodies = [b'{"model":"shared-model","id":"%03d"}' % number for number in range(count)]
    requests = [raw_http.post(body, b"/v1/chat", b"Authorization: Bearer secret-client") for body in bodies]
    async with raw_http.client(gateway.port()) as client:
        return [(await client.exchange(request)).status for request in requests]


def secrets(request):
    return {name.decode(): value.decode() for name, value in request.fields.items() if b"secret" in value}


def own_secret(kind, rank):
    if kind in ("keyless", "hop"):
        return {}
    return {kind: f"Bearer secret-{rank}" if kind == "authorization" else f"secret-{rank}"}


def unreliable(kind, rng, executed):
    """A 503 shows that no work was done only from a provider gateway, or a server that had just failed."""
    last = OK

    async def answer(request, wire):
        nonlocal last
        outcome = rng.choice([OK, OK, ERROR, UNSENT, UNSENT, None])
        is_refusal = outcome is UNSENT and (kind == "hop" or last is not OK)
        last = outcome
        if not is_refusal:
            executed[request.body] += 1
        if outcome is None:
            wire.reset()
        else:
            await wire.send(outcome)

    return answer


@pytest.mark.parametrize(
    "seed", [*range(24), *(pytest.param(n, marks=pytest.mark.long) for n in some_of(range(24, 300)))]
)
async def test_no_backend_sees_a_foreign_credential_or_a_request_twice(tmp_path, seed):
    rng, executed = random.Random(seed), Counter()
    authority = Authority(tmp_path)
    contexts = {
        "up": server_context(authority.leaf(names=("localhost",))),
        "untrusted": server_context(Authority(tmp_path, "other").leaf("stranger")),
    }
    states = ["down", "down", "untrusted", "up", "up", "up"]
    rng.shuffle(states)
    async with AsyncExitStack() as stack:
        sites, servers = [], {}
        for rank, state in enumerate(states):
            kind = rng.choice(KINDS)
            if state == "down":
                [port] = stack.enter_context(closed_ports(1))
            else:
                serving = backend(unreliable(kind, rng, executed), tls=contexts[state])
                servers[rank] = await stack.enter_async_context(serving)
                port = servers[rank].port
            sites.append((kind, port))
        tls = {"sni": "localhost", "ca": {"ca_path": str(authority.path)}}
        text = configuration(tmp_path, sites, ORDERS[seed % len(ORDERS)], tls=tls)
        await send(await stack.enter_async_context(edge(tmp_path, text)), 20)

    assert set(executed.values()) == {1}
    for rank, server in servers.items():
        kind = sites[rank][0]
        hop_header = candidate(f"site-{rank}", cluster=f"site-{rank}")["stable_id"].encode()
        assert len({request.body for request in server.received}) == len(server.received)
        for request in server.received:
            assert secrets(request) == own_secret(kind, rank)
            assert request.fields.get(b"x-ai-routing-candidate") == (hop_header if kind == "hop" else None)


@pytest.mark.parametrize("order", ORDERS, ids="-".join)
async def test_the_breaker_counts_and_guards_later_attempts(tmp_path, order):
    with closed_ports(1) as [dead]:
        async with backend(ERROR) as failing, backend() as healthy:
            sites = [("x-api-key", dead), ("x-other-key", failing.port), ("authorization", healthy.port)]
            async with edge(tmp_path, configuration(tmp_path, sites, order, failures=1)) as gateway:
                assert await send(gateway, 2) == [500, 200]
    assert [secrets(request) for request in healthy.received] == [own_secret("authorization", 2)]


async def test_a_later_attempt_keeps_the_request_timeout(tmp_path):
    with closed_ports(1) as [dead]:
        async with backend(b"") as silent:
            sites = [("keyless", dead), ("keyless", silent.port)]
            text = configuration(tmp_path, sites, extra=[{"filter": "timeout", "timeout_ms": 50}])
            async with edge(tmp_path, text) as gateway:
                assert await send(gateway, 1) == [504]


async def test_a_router_that_overrides_the_candidate_drops_its_credential(tmp_path):
    routes = [{"path_prefix": "/", "cluster": "site-1"}]
    router = {"filter": "router", "routes": routes, "conditions": [{"when": {"path": "/v1/chat"}}]}
    async with backend() as chosen, backend() as override:
        sites = [("authorization", chosen.port), ("keyless", override.port)]
        async with edge(tmp_path, configuration(tmp_path, sites, extra=[router])) as gateway:
            assert await send(gateway, 1) == [200]
    assert [secrets(request) for request in override.received] == [{}]
