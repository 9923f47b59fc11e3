"""An edge and provider gateways in this process, connected by mutual TLS."""

import hashlib
import json
from contextlib import AsyncExitStack

from tests.edge.kit import raw_http
from tests.edge.kit.in_process_gateway import edge
from tests.kit.backends import OK, backend
from tests.kit.certs import Authority
from tests.kit.eventually import soon
from tests.kit.overlays import candidate, current, put
from tests.kit.ports import free_port

CHAT = b"/v1/chat/completions"
BODY = b'{"model":"shared-model"}'
MODEL_FILTER = {"filter": "json_body_field", "field": "model", "header": "X-Model"}


def response(status, *headers, body=b"{}"):
    lines = (b"HTTP/1.1 %d X" % status, b"content-length: %d" % len(body), *headers, b"", body)
    return b"\r\n".join(lines)


def key_pair(leaf):
    return {"cert_path": str(leaf.certificate), "key_path": str(leaf.key)}


class TwoHops(AsyncExitStack):
    """Add sites in rank order, then start the edge. Tenants `acme` and `other` have the keys `key-of-NAME`."""

    def __init__(self, folder):
        super().__init__()
        self.folder = folder
        self.authority = Authority(folder)
        self.clusters = []
        self.providers = []

    async def add_backend(self, answer=OK, **cluster):
        server = await self.enter_async_context(backend(answer))
        self.clusters.append(
            {"name": f"site-{len(self.clusters)}", "endpoints": [f"127.0.0.1:{server.port}"], **cluster}
        )
        return server

    async def add_provider(self, answer=OK, **options):
        """Add a backend behind a provider gateway, and return the backend."""
        server = await self.enter_async_context(backend(answer))
        await self.add_gateway(server.port, **options)
        return server

    async def add_gateway(
        self,
        port,
        *,
        peer="edge.test",
        model="shared-model",
        ca=None,
        filters=(),
        paths=(),
        token=None,
        topology=None,
        routes=None,
        clusters=None,
        **listener,
    ):
        """Add a provider gateway for the backend on *port*."""
        name = f"site-{len(self.clusters)}"
        cluster = {"name": name, "endpoints": [f"127.0.0.1:{port}"]}
        route = {
            "candidate": {"name": model, "site": name, "cluster": name},
            "model": model,
            "paths": paths or [CHAT.decode()],
            "cluster": name,
        }
        chain = [
            {"filter": "peer_identity_trust", "trusted_peers": [{"dns_name": peer}]},
            *filters,
            MODEL_FILTER,
            {"filter": "provider_route", "provider_id": name, "routes": routes or [route]},
        ]
        if token:
            (self.folder / "token").write_text(token)
            secret = {"namespace": "grid", "name": "backend", "key": "token"}
            route["credential"] = {"secretRef": secret}
            chain.append(
                {
                    "filter": "credential_inject",
                    "credentials": [secret | {"file": str(self.folder / "token")}],
                }
            )
        listener["address"] = f"127.0.0.1:{free_port()}"  # stays closed if a test stops the gateway
        listener["tls"] = {
            "certificates": [key_pair(self.authority.leaf(name, names=(name,)))],
            "client_ca": {"ca_path": str((ca or self.authority).path)},
            "client_cert_mode": "require",
        }
        top = {}
        if topology:
            (self.folder / f"{name}.json").write_text(topology)
            top["topology"] = {"files": [str(self.folder / f"{name}.json")]}
        gateway = await self._start(name, chain, clusters or [cluster], listener, **top)
        leaf = self.authority.leaf("edge", names=("edge.test",))
        tls = {"sni": name, "ca": {"ca_path": str(self.authority.path)}, "client_cert": key_pair(leaf)}
        self.clusters.append({"name": name, "endpoints": [f"127.0.0.1:{gateway.port()}"], "tls": tls})
        self.providers.append(gateway)

    def affinity(self, **secrets):
        """Write the affinity secrets and return grid_route's option for them."""
        secrets = secrets or {"secret_file": "first"}
        for name in secrets.values():
            (self.folder / name).write_text(name * 16)
        return {"affinity": {option: str(self.folder / name) for option, name in secrets.items()}}

    async def access_log(self, count):
        await soon(lambda: len(self.edge.lines) >= count, f"{count} access log lines")
        return [json.loads(line) for line in self.edge.lines]

    async def start_edge(
        self, *, first=(), before_route=(), filters=(), route=None, candidates=None, listener=None, **top
    ):
        names = [cluster["name"] for cluster in self.clusters]
        overlay = self.folder / "overlay.json"
        put(
            overlay,
            current(
                candidates or [candidate(name, cluster=name, rank=rank) for rank, name in enumerate(names)]
            ),
        )
        keys = [
            {"sha256": hashlib.sha256(f"key-of-{tenant}".encode()).hexdigest(), "tenant": tenant}
            for tenant in ("acme", "other")
        ]
        hops = [cluster["name"] for cluster in self.clusters if "tls" in cluster]
        chain = [
            *first,
            {"filter": "api_key_auth", "keys": keys},
            MODEL_FILTER,
            *before_route,
            {
                "filter": "grid_route",
                "overlay_file": str(overlay),
                "provider_hop_clusters": hops,
                **(route or {}),
            },
            *filters,
        ]
        self.edge = await self._start("edge", chain, self.clusters, listener or {}, **top)

    async def post(self, *headers, body=BODY, tenant=b"acme", path=CHAT):
        auth = [b"Authorization: Bearer key-of-" + tenant] if tenant else []
        async with raw_http.client(self.edge.port()) as client:
            return await client.exchange(raw_http.post(body, path, *auth, *headers))

    async def statuses(self, count, **options):
        return [(await self.post(**options)).status for _ in range(count)]

    async def _start(self, name, chain, clusters, listener, *, follow=False, **top):
        config = {
            "listeners": [{"name": "main", "address": "127.0.0.1:0", "filter_chains": ["main"], **listener}],
            "filter_chains": [{"name": "main", "filters": [*chain, {"filter": "load_balancer"}]}],
            "clusters": clusters,
        }
        return await self._run(name, config | top, follow)

    async def _run(self, name, config, follow):
        return await self.enter_async_context(edge(self.folder / name, json.dumps(config), follow=follow))
