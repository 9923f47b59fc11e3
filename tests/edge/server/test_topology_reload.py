"""A provider gateway takes its routes, backends and credentials from topology files."""

import ssl
from contextlib import asynccontextmanager

import httpx
import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from edge.config.problems import ConfigRejected
from tests.edge.kit.in_process_gateway import built, edge
from tests.kit.certs import Authority, client_context
from tests.kit.topologies import backend, credential, hop, route, topology

pytestmark = pytest.mark.slow

CONFIG = """
listeners:
  - name: main
    address: 127.0.0.1:0
    filter_chains: [main]
    tls:
      certificates: [{{cert_path: {leaf.certificate}, key_path: {leaf.key}}}]
      client_ca: {{ca_path: {ca}}}
      client_cert_mode: require
filter_chains:
  - name: main
    filters:
      - {{filter: peer_identity_trust, trusted_peers: [{{organization: grid}}]}}
      - {{filter: json_body_field, field: model, header: X-Model}}
      - {{filter: provider_route, provider_id: p}}
      - {{filter: upstream_rewrite, clusters: [{{name: renamed, models: {{renamed: theirs}}}}]}}
      - {{filter: circuit_breaker, clusters: [{{name: "*", consecutive_failures: 3, recovery_window_secs: 600}}]}}
      - {{filter: credential_inject, credentials: [{{name: d, file: keys/token}}], default: default/d/token}}
      - {{filter: load_balancer}}
topology: {{files: [one.json, two.json], optional: true, credentials_dir: ., certs_dir: ., cluster_defaults: {{max_connections: 7}}}}
clusters: [{{name: replaced, endpoints: ["127.0.0.1:{port}"]}}]
"""


async def echo(request):
    headers = {name.lower(): value for name, value in request.headers.items()}
    status = 500 if request.path.startswith("/broken") else 200
    return web.json_response({"target": request.raw_path, **headers, **await request.json()}, status=status)


class Site:
    """A gateway with a plaintext and a TLS backend. Each cluster serves the model of its own name."""

    def __init__(self, gateway, client, port, tls_port):
        self.gateway, self.client, self.port, self.tls_port = gateway, client, port, tls_port

    async def publish(self, *clusters, file="one.json", **changes):
        routes = [route("s", "c", each["name"], each["name"]) for each in clusters]
        self.gateway.file.with_name(file).write_bytes(topology(*clusters, **{"routes": routes} | changes))
        assert await self.gateway.reloader.reload(), self.gateway.reloader.last_rejection

    async def ask(self, model, path="/v1/chat/completions", grid=None):
        headers = {
            "x-ai-routing-candidate": route("s", "c", model, model)["candidate_id"],
            "x-ai-routing-request-id": "r",
            "x-ai-routing-revision": "1",
            "authorization": "Bearer customer",
            **({"x-ai-routing-grid": grid} if grid else {}),
        }
        return await self.client.post(path, json={"model": model}, headers=headers)


@asynccontextmanager
async def echo_server(context=None):
    server = RawTestServer(echo)
    await server.start_server(ssl=context)
    yield server.port
    await server.close()


@pytest.fixture
def authority(tmp_path):
    return Authority(tmp_path, "ca")


@pytest.fixture
async def site(tmp_path, authority):
    leaf = authority.leaf("site", names=("127.0.0.1", "api.test"), organizations=("grid",))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(leaf.certificate, leaf.key)
    for name, source in (("ca.crt", authority.path), ("tls.crt", leaf.certificate), ("tls.key", leaf.key)):
        (tmp_path / name).write_bytes(source.read_bytes())
    (tmp_path / "keys").mkdir()
    (tmp_path / "keys/token").write_text("secret\n")
    async with (
        echo_server() as port,
        echo_server(context) as tls_port,
        edge(tmp_path, CONFIG.format(leaf=leaf, ca=authority.path, port=port)) as gateway,
        httpx.AsyncClient(
            base_url=f"https://127.0.0.1:{gateway.port()}", verify=client_context(authority, leaf), timeout=60
        ) as client,
    ):
        yield Site(gateway, client, port, tls_port)


async def test_routes_come_and_go_and_unchanged_clusters_are_kept(site):
    assert (await site.ask("a")).status_code == 403
    await site.publish(backend("a", site.port))
    before = site.gateway.server.config.clusters["a"]
    await site.publish(backend("renamed", site.port), file="two.json")
    assert site.gateway.server.config.clusters["a"].cluster is before.cluster
    assert before.model.max_connections == 7
    assert [(await site.ask(model)).json()["model"] for model in ("a", "renamed")] == ["a", "theirs"]
    assert (await site.ask("a", "/v1/files")).status_code == 404
    await site.publish(file="two.json")
    assert (await site.ask("renamed")).status_code == 403


@pytest.mark.parametrize(
    ("given", "expected"),
    [
        (None, {}),
        (credential(), {"authorization": "Bearer secret"}),
        (credential(strategy="api_key"), {"x-api-key": "secret"}),
        (credential(strategy="api_key", header="Api-Key"), {"api-key": "secret"}),
    ],
)
async def test_a_backend_gets_only_its_own_credential(site, given, expected):
    await site.publish(backend("a", site.port, credential=given))
    seen = (await site.ask("a")).json()
    assert {
        name: value for name, value in seen.items() if "secret" in value or "customer" in value
    } == expected


async def test_an_https_api_is_verified_by_the_system_cas(site, authority, monkeypatch):
    api = {"transport": "tls", "sni": "api.test", "base_path": "/openai"}
    await site.publish(backend("untrusted", site.tls_port, **api))
    assert (await site.ask("untrusted")).status_code == 503
    monkeypatch.setenv("SSL_CERT_FILE", str(authority.path))
    await site.publish(backend("a", site.tls_port, **api))
    seen = (await site.ask("a", "/v1/embeddings?x=1")).json()
    assert (seen["target"], seen["host"]) == ("/openai/v1/embeddings?x=1", f"127.0.0.1:{site.tls_port}")


async def test_a_missing_credential_fails_only_its_backend_until_it_appears(site, tmp_path):
    await site.publish(backend("a", site.port, credential=credential(key="late")), backend("b", site.port))
    refused = await site.ask("a")
    assert (refused.status_code, refused.headers["x-ai-provider-unsent"]) == (503, "1")
    assert (await site.ask("b")).status_code == 200
    assert tmp_path / "keys/late" not in site.gateway.server.config.secrets
    (tmp_path / "keys/late").write_text("new")
    assert await site.gateway.reloader.reload()
    assert (await site.ask("a")).json()["authorization"] == "Bearer new"


async def test_a_configured_cluster_replaces_the_generated_one(site):
    await site.publish(backend("replaced", site.tls_port, credential=credential()))
    assert (await site.ask("replaced")).json()["authorization"] == "Bearer secret"


@pytest.mark.parametrize(
    ("networks", "has_grid_id", "reached"),
    [
        pytest.param(["red", "blue"], True, ["red", "blue", 403], id="two networks"),
        pytest.param(["red"], True, ["red", 403, "red"], id="one network"),
        pytest.param(["red", "blue"], False, ["red", "blue", 403], id="two networks of an older operator"),
        pytest.param(["red"], False, ["red"] * 3, id="one network of an older operator"),
    ],
)
async def test_networks_with_one_candidate_reach_their_own_backends(site, networks, has_grid_id, reached):
    for name, file in zip(networks, ("one.json", "two.json"), strict=False):
        scope = {"network": f"local-{name}", "grid_id": name} if has_grid_id else {"network": name}
        cluster = backend(name, site.port, base_path=f"/{name}")
        await site.publish(cluster, file=file, routes=[route("s", "c", name, "m")], **scope)
    replies = [await site.ask("m", grid=grid) for grid in ("red", "blue", None)]
    assert [r.json()["target"].split("/")[1] if r.is_success else r.status_code for r in replies] == reached


async def test_a_cluster_that_two_networks_define_differently_is_left_out(site, caplog):
    for name, file in (("red", "one.json"), ("blue", "two.json")):
        moving = hop("gateway-s", "s", f"{name}.test:8443")
        clusters = backend("pool", site.port, base_path=f"/{name}"), backend("same", site.port), moving
        site.gateway.file.with_name(file).write_bytes(topology(*clusters, network=name))
    assert await site.gateway.reloader.reload(), site.gateway.reloader.last_rejection
    assert set(site.gateway.server.config.clusters) == {"replaced", "same", "gateway-s"}
    assert [each.cluster for each in caplog.records if "two networks" in each.message][-1:] == ["pool"]


async def test_each_generated_cluster_has_its_own_circuit(site):
    await site.publish(backend("a", site.port, base_path="/broken"), backend("b", site.port))
    assert [(await site.ask(model)).status_code for model in "aaaab"] == [500, 500, 500, 503, 200]


async def test_a_broken_or_deleted_file_keeps_the_last_good_routes(site, tmp_path):
    await site.publish(backend("a", site.port))
    (tmp_path / "one.json").write_text("{")
    assert not await site.gateway.reloader.reload()
    assert "one.json is not a valid topology" in site.gateway.reloader.last_rejection
    assert (await site.ask("a")).status_code == 200
    (tmp_path / "one.json").unlink()
    assert await site.gateway.reloader.reload()
    assert (await site.ask("a")).status_code == 200


async def test_a_missing_file_fails_the_start_unless_optional(site):
    file = site.gateway.file
    file.write_text(file.read_text().replace("optional: true", "optional: false"))
    with pytest.raises(ConfigRejected, match=r"topology.files\[0\]: .*does not exist"):
        built(file)
