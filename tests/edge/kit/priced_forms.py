"""A vendor that keeps its own bill, and a gateway in front of it in the short form, the full form or a grid.

The vendor is the gateway's proxy, and answers a tunnel to its host itself, so nothing leaves this machine.
"""

import asyncio
import json
import shutil
from contextlib import AsyncExitStack
from dataclasses import dataclass, replace
from urllib.parse import urlsplit

from pydantic.alias_generators import to_camel

from edge.keys.key_store import create_key
from edge.money.prices.tariffs import PROBES
from edge.money.storage.usage_file import read_totals
from grid.crd.network import read_network
from grid.mesh.state_codec import decode_capacities, encode_capacities
from tests.edge.kit import raw_http
from tests.edge.kit.in_process_gateway import edge
from tests.edge.kit.model_servers import STREAM_HEAD, now
from tests.edge.kit.two_hops import MODEL_FILTER, key_pair, response
from tests.grid.kit.observed_states import NOW, lab, settle, with_provider
from tests.grid.kit.resources import gateway, network, provider
from tests.kit.backends import backend
from tests.kit.certs import Authority, server_context
from tests.kit.overlays import candidate, current, put
from tests.kit.ports import free_port

TOKENS_PER_S = 60
TIMEOUT_S = 40
SITE = "provider-east"
_STEP_TOKENS = 10


@dataclass
class Call:
    """What the vendor is to do with a request: think for `hidden` tokens, and then write `shown`."""

    model: str
    prompt: str
    hidden: int
    shown: int
    streams: bool


class Vendor:
    """`rates` has each model's USD per million input, output and cached tokens. `bill` has each request's USD."""

    def __init__(self, tls, rates, *, reports_cost=False, finishes_streams=False, headers=b""):
        self._headers = headers
        self.bill = []
        self.probes_usd = 0.0
        self.calls = []
        self.ended = asyncio.Semaphore(0)
        self._tls, self._rates = tls, rates
        self._reports_cost, self._finishes_streams = reports_cost, finishes_streams
        self._cache = set()

    async def answer(self, request, wire):
        if request.line.startswith(b"CONNECT"):
            await wire.send(b"HTTP/1.1 200 OK\r\n\r\n")
            await wire.writer.start_tls(self._tls)
            return
        asked = json.loads(request.body)
        if asked["model"] not in self._rates:
            await wire.send(response(404))
            return
        if "metadata" not in asked:  # the gateway's probe
            usage, usd = self._usage(Call(asked["model"], "ping", 0, 1, False), 1)
            self.probes_usd += usd
            await wire.send(response(200, body=json.dumps({"choices": [], "usage": usage}).encode()))
            return
        call, made = self.calls[asked["metadata"]["call"]], 0
        call = replace(call, model=asked["model"])  # a vendor bills the name that it gets
        total = call.hidden + call.shown
        try:
            if call.streams:
                await wire.send(STREAM_HEAD + _event({"choices": [{"delta": {"role": "assistant"}}]}))
            while made < total:
                await asyncio.sleep(_STEP_TOKENS / TOKENS_PER_S)
                has_left = wire.reader.at_eof() or wire.reader.exception()
                if call.streams and has_left and not self._finishes_streams:
                    break
                made += _STEP_TOKENS
                if call.streams and made > call.hidden and not has_left:
                    await wire.send(_event({"choices": [{"delta": {"content": " the" * _STEP_TOKENS}}]}))
        finally:
            usage, usd = self._usage(call, made)
            self.bill.append(usd)
            self.ended.release()
        if call.streams:
            report = {"choices": [], "usage": usage} if "stream_options" in asked else {"choices": []}
            await wire.send(_event(report) + _event("[DONE]") + b"0\r\n\r\n")
        else:
            whole = response(200, body=json.dumps({"choices": [], "usage": usage}).encode())
            await wire.send(whole.replace(b"\r\n", b"\r\n" + self._headers, 1))

    def _usage(self, call, output):
        prompt = len(call.prompt) // 4
        cached = prompt if (call.model, call.prompt) in self._cache else 0
        self._cache.add((call.model, call.prompt))
        input_rate, output_rate, cache_rate = self._rates[call.model]
        usd = ((prompt - cached) * input_rate + cached * cache_rate + output * output_rate) / 1e6
        usage = {"prompt_tokens": prompt, "completion_tokens": output}
        usage["prompt_tokens_details"] = {"cached_tokens": cached}
        if self._reports_cost:
            usd = usage["cost"] = usd * 1.055
        return usage, usd


def _event(data):
    text = f"data: {data if isinstance(data, str) else json.dumps(data)}\n\n".encode()
    return b"%x\r\n%b\r\n" % (len(text), text)


class PricedGateway(AsyncExitStack):
    """*prices* has the `spending` of each model at *url*, and all of them share a monthly *cap*.

    Clients know a model by its entry in *aliases*, if it has one. A grid has that rename in the InferenceProvider,
    or *in_gateway* in the provider gateway's `upstream_rewrite`.
    """

    def __init__(self, folder, url, prices, cap, aliases=None, *, in_gateway=False):
        super().__init__()
        self.names = {model: (aliases or {}).get(model, model) for model in prices}
        self._renames = {alias: model for model, alias in self.names.items() if alias != model}
        self._in_gateway = in_gateway
        self.folder, self.url, self.prices, self.cap = folder, url, prices, cap
        self.host = urlsplit(url).hostname
        self.authority = Authority(folder)
        self.key = create_key(folder / "keys.json", "alice")
        (folder / "vendor-key").write_text("mock")

    async def start(self, form, rates, **habits):
        tls = server_context(self.authority.leaf(self.host, names=(self.host,)))
        self.vendor = Vendor(tls, rates, **habits)
        self._proxy = f"http://127.0.0.1:{(await self.enter_async_context(backend(self.vendor.answer))).port}"
        self.port = (await self._run("edge", await getattr(self, f"_{form}")())).port()

    async def ask(self, call, stop_after_s=None):
        """Return the status, or None if the client has pressed Stop."""
        self.vendor.calls.append(call)
        body = {"model": self.names[call.model], "messages": [{"role": "user", "content": call.prompt}]}
        body |= {"stream": call.streams, "max_tokens": 4000, "metadata": {"call": len(self.vendor.calls) - 1}}
        async with raw_http.client(self.port) as client:
            await client.send(raw_http.post(json.dumps(body).encode(), b"/v1/chat/completions", self._auth))
            try:
                return (await asyncio.wait_for(client.patient_reply(), stop_after_s)).status
            except TimeoutError:
                return None

    async def spend(self):
        async with raw_http.client(self.port) as client:
            return json.loads((await client.exchange(raw_http.get(b"/v1/spend", self._auth))).body)["month"]

    def paid_at_provider(self):
        """The USD in the provider gateway's usage file, without its probes."""
        totals = read_totals(self.folder / "provider/usage.db")
        return sum(amounts.usd for row, amounts in totals.items() if row.tenant != PROBES)

    def _rewrite(self, cluster):
        rule = {"name": cluster, "models": self._renames}
        return [{"filter": "upstream_rewrite", "clusters": [rule]}] if self._renames else []

    @property
    def _auth(self):
        return b"Authorization: Bearer " + self.key.encode()

    async def _run(self, name, config):
        return await self.enter_async_context(edge(self.folder / name, json.dumps(config), now=now))

    async def _short(self):
        server = {"url": self.url, "proxy": self._proxy, "ca_file": str(self.authority.path)}
        server["api_key_file"] = str(self.folder / "vendor-key")
        return {
            "listen": "127.0.0.1:0",
            "keys_file": str(self.folder / "keys.json"),
            "timeout_secs": TIMEOUT_S,
            "accounts": {"vendor": {"usd_per_month": self.cap}},
            "models": [
                {
                    "name": self.names[model],
                    "servers": [server | {"model": model, "spending": typed | {"account": "vendor"}}],
                }
                for model, typed in self.prices.items()
            ],
        }

    async def _full(self):
        routes = [
            {"name": model, "site": "s", "cluster": "api", "external": True} for model in self.names.values()
        ]
        upstreams = [
            {"cluster": "api", "model": self.names[model], "spending": typed | {"account": "vendor"}}
            for model, typed in self.prices.items()
        ]
        usage = {"upstreams": upstreams, "accounts": {"vendor": {"usd_per_month": self.cap}}}
        return self._edge(
            {"local_site": "s", "candidates": routes},
            usage,
            *self._rewrite("api"),
            clusters=[self._cluster("api")],
        )

    async def _grid(self):
        """The operators' own decisions carry the prices to the provider gateway, and by gossip to the edge."""
        typed = {
            model: {to_camel(name): usd for name, usd in each.items()} for model, each in self.prices.items()
        }
        first, *others = typed
        models = (
            [{"name": self.names[model], "prices": typed[model] or None} for model in typed]
            if others
            else [{"name": self.names[first]}]
        )
        for entry in models:
            if entry["name"] in self._renames and not self._in_gateway:
                entry["model"] = self._renames[entry["name"]]
        spec = {"spending": typed[first] | {"usdPerMonth": self.cap}, "models": models, "endpoint": self.url}
        site = lab(spec={"providerGateway": {"name": "gateway", "namespace": "grid-system"}}, site=SITE)
        site, decision = settle(
            with_provider(
                replace(site, capacities=()), provider("vendor", backendKind="api_provider", **spec)
            )
        )
        heard = decode_capacities(encode_capacities(decision.published, NOW), "production", SITE, 0, NOW)
        consumers = read_network(network("production", gateway(consumerConfig={"enabled": True})))
        control, _ = settle(replace(lab(*heard), networks=(consumers,)))

        port, cluster = free_port(), f"gateway-{SITE}-vendor"
        hops = _topology(control, "praxis-consumer-config")
        for hop in hops["clusters"]:
            hop["address"] = f"127.0.0.1:{port}"
        put(self.folder / "hops.json", json.dumps(hops).encode())
        routes = _topology(site, "grid-routes-production")
        put(self.folder / "routes.json", json.dumps(routes).encode())
        offered = [
            candidate(SITE, name=model, cluster=cluster, external=True) for model in self.names.values()
        ]
        put(self.folder / "overlay.json", current(offered, grid_id=routes.get("grid_id", "production")))
        leaf = self.authority.leaf("site", names=(f"{SITE}.grid.internal",))
        for name, file in {
            "ca.crt": self.authority.path,
            "tls.crt": leaf.certificate,
            "tls.key": leaf.key,
        }.items():
            shutil.copy(file, self.folder / name)

        filters = [
            {"filter": "peer_identity_trust", "trusted_peers": [{"dns_name": f"{SITE}.grid.internal"}]},
            MODEL_FILTER,
            {"filter": "provider_route", "provider_id": "provider"},
            {"filter": "usage", "file": "usage.db", "priced_only": True},
            *(self._rewrite("backend-vendor") if self._in_gateway else ()),
        ]
        tls = {
            "certificates": [key_pair(leaf)],
            "client_ca": {"ca_path": str(self.folder / "ca.crt")},
            "client_cert_mode": "require",
        }
        config = _full_form(filters, address=f"127.0.0.1:{port}", tls=tls)
        config["topology"] = {"files": [str(self.folder / "routes.json")], "certs_dir": str(self.folder)}
        await self._run("provider", config | {"clusters": [self._cluster("backend-vendor")]})
        topology = {
            "files": [str(self.folder / "hops.json")],
            "certs_dir": str(self.folder),
            "cluster_defaults": _TIMEOUTS,
        }
        return self._edge(
            {"overlay_file": str(self.folder / "overlay.json")},
            {"request_usage": ["*"], "request_external_usage": False},
            topology=topology,
        )

    def _cluster(self, name):
        tls = {"sni": self.host, "ca": {"ca_path": str(self.authority.path)}}
        return {
            "name": name,
            "endpoints": [f"{self.host}:443"],
            "tls": tls,
            "proxy": self._proxy,
            **_TIMEOUTS,
        }

    def _edge(self, route, usage, *later, **sections):
        filters = [
            {"filter": "request_id"},
            {"filter": "api_key_auth", "file": str(self.folder / "keys.json")},
            MODEL_FILTER,
            {"filter": "grid_route", **route},
            {"filter": "usage", "file": "usage.db", "spend_path": "/v1/spend", **usage},
            *later,
        ]
        return _full_form(filters, address="127.0.0.1:0") | sections


_TIMEOUTS = {"first_byte_timeout_ms": TIMEOUT_S * 1000, "read_timeout_ms": TIMEOUT_S * 1000}


def _topology(world, name):
    return json.loads(world.topologies["grid-system", name].data["topology.json"])


def _full_form(filters, **listener):
    return {
        "listeners": [{"name": "main", "filter_chains": ["main"], **listener}],
        "filter_chains": [{"name": "main", "filters": [*filters, {"filter": "load_balancer"}]}],
    }
