"""While two sites leave the last release under traffic, every mix of versions books what the vendor bills."""

import json
import os
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import httpx
import pytest
import yaml

from edge.money.storage.usage_file import read_totals
from tests.compat.test_grid_rollout import released_admin
from tests.grid.kit.host_sites import HostSite, edit_yaml, wait_for
from tests.grid.kit.paid_sites import add_filter_after, edit_filters, site_client
from tests.grid.kit.resources import provider
from tests.kit import release
from tests.kit.certs import Authority, server_context

pytestmark = [pytest.mark.slow, pytest.mark.long]

HOSTS = {"east": f"127.244.{os.getpid() % 250}.1", "west": f"127.244.{os.getpid() % 250}.2"}
VENDOR = "api.openai.com"
USAGE = {"prompt_tokens": 2000, "prompt_tokens_details": {"cached_tokens": 1000}, "completion_tokens": 1000}
RATES = {"gpt-4.1-mini": (0.4, 0.1, 1.6), "gpt-5.1": (1.25, 0.125, 10), "too-new": (3, 0.2, 7)}
"""USD per million input, cached and output tokens. An answer has a thousand of each."""
CAP = {"usdPerMonth": 1000}
PROVIDERS = {
    "guide": ({"listedAs": "gpt-4.1-mini"} | CAP, {"chat": None}),
    "shared": (CAP, {"gpt-4.1-mini": None, "gpt-5.1": None}),
    "each": (
        CAP,
        {"gpt-4": {"listedAs": "gpt-5.1"}, "new": {"inputPrice": 3, "cacheReadPrice": 0.2, "outputPrice": 7}},
    ),
}
"""The `spending` and the models' `prices` of providers that the last release prices correctly."""
RENAMES = {"chat": "gpt-4.1-mini", "gpt-4": "gpt-5.1", "new": "too-new"}
MODELS = [model for _, models in PROVIDERS.values() for model in models]
ORDERS = {
    "the API's site first": "east operator, add model, east edge, east provider, drop renames, west operator, west edge",
    "the API's site last": "west operator, west edge, east operator, east provider, add model, drop renames, east edge",
}


class Vendor(BaseHTTPRequestHandler):
    """The provider gateway's proxy, which answers in the vendor's place. `server.bill` is by the client's model."""

    protocol_version = "HTTP/1.1"

    def do_CONNECT(self):
        self.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n")
        with suppress(OSError), self.server.tls.wrap_socket(self.connection, server_side=True) as inner:
            Vendor(inner, self.client_address, self.server)
        self.close_connection = True

    def do_POST(self):
        asked = json.loads(self.rfile.read(int(self.headers["content-length"])))
        self.server.bill.append((asked["user"], sum(RATES[asked["model"]]) / 1000))
        body = json.dumps({"choices": [], "usage": USAGE}).encode()
        self.wfile.write(
            b"HTTP/1.1 200 OK\r\ncontent-type: application/json\r\ncontent-length: %d\r\n\r\n%b"
            % (len(body), body)
        )

    def log_message(self, *_):
        pass


@contextmanager
def vendor(authority):
    with ThreadingHTTPServer(("127.0.0.1", 0), Vendor) as server, ThreadPoolExecutor(1) as pool:
        server.tls, server.bill = server_context(authority.leaf(VENDOR, names=(VENDOR,))), []
        pool.submit(server.serve_forever, 0.05)
        try:
            yield server
        finally:
            server.shutdown()


def declare(folder, *, with_model):
    for name, (spending, prices) in PROVIDERS.items():
        models = [{"name": model, "prices": each} for model, each in prices.items()]
        for entry in models:
            if with_model and entry["name"] in RENAMES:
                entry["model"] = RENAMES[entry["name"]]
        spec = {"backendKind": "api_provider", "endpoint": f"https://{VENDOR}/v1", "spending": spending}
        document = provider(name, gridNetworkRef="production", models=models, **spec)
        (folder / f"resources/{name}.yaml").write_text(
            yaml.safe_dump(document | {"metadata": {"name": name}})
        )


def connect(config, server, authority):
    tls = {"sni": VENDOR, "ca": {"ca_path": str(authority.path)}}
    cluster = {"endpoints": [f"{VENDOR}:443"], "tls": tls, "proxy": f"http://127.0.0.1:{server.server_port}"}
    names = [{"name": f"backend-{name}"} for name in PROVIDERS]
    edit_yaml(config, lambda gateway: gateway.update(clusters=[each | cluster for each in names]))
    rules = [each | {"models": RENAMES} for each in names]
    add_filter_after(config, "usage", {"filter": "upstream_rewrite", "clusters": rules})


def keep_asking(site, answers, stop):
    with site_client(site) as client:
        while not stop.is_set():
            for model in MODELS:
                with suppress(httpx.TransportError):  # its edge restarts
                    reply = client.post("/v1/chat/completions", json={"model": model, "user": model})
                    answers[site.folder.name, model] += reply.is_success
            stop.wait(0.2)


def end(site, *parts):
    for part in parts:
        site.processes[part].terminate()
        site.processes[part].wait()


def restart(site, part):
    end(site, part)
    log = site.folder / f"{part}.log"
    log.unlink()
    site.start(part)
    if part == "operator":  # requests do not pass through it, so they cannot show that it runs
        wait_for(lambda: "files read" in log.read_text(), True)


def books(*files):
    usd = Counter()
    for file in files:
        for row, amounts in read_totals(file).items():
            usd[row.model] += amounts.usd
    return dict(usd)


@pytest.mark.parametrize("steps", ORDERS.values(), ids=ORDERS)
def test_no_mix_of_versions_misprices_a_model(tmp_path, monkeypatch, steps):
    def await_every_model_at_both_edges():
        before = answers.copy()
        wait_for(
            lambda: sum(count >= 2 for count in (answers.copy() - before).values()), len(HOSTS) * len(MODELS)
        )

    released_admin(tmp_path, f"init east --host {HOSTS['east']} --hostname {HOSTS['east']}")
    released_admin(tmp_path, "request west")
    released_admin(tmp_path, f"invite west --seed {HOSTS['east']}:7946")
    released_admin(tmp_path, f"join west --host {HOSTS['west']} --hostname {HOSTS['west']}")
    sites = {name: HostSite(tmp_path / name, address) for name, address in HOSTS.items()}
    east, authority = sites["east"], Authority(tmp_path)
    answers, stop = Counter(), threading.Event()
    with ExitStack() as stack:
        server = stack.enter_context(vendor(authority))
        declare(east.folder, with_model=False)
        connect(east.folder / "provider.yaml", server, authority)
        monkeypatch.chdir(release.source(release.NEWEST))  # `python -m` prefers the current folder
        for site in sites.values():
            stack.callback(site.kill)
            site.start("operator", "edge")
        east.start("provider")
        monkeypatch.chdir(release.ROOT)
        pool = stack.enter_context(ThreadPoolExecutor(len(sites)))
        stack.callback(stop.set)
        clients = [pool.submit(keep_asking, site, answers, stop) for site in sites.values()]
        await_every_model_at_both_edges()

        for step in steps.split(", "):
            name, part = step.split()
            if step == "add model":
                declare(east.folder, with_model=True)
                wait_for(
                    lambda: [
                        east.status("inferenceproviders", each).get("observedGeneration")
                        for each in ("guide", "each")
                    ],
                    [2, 2],
                )
            elif step == "drop renames":
                edit_filters(
                    east.folder / "provider.yaml",
                    lambda all_: all_.remove(next(f for f in all_ if "clusters" in f)),
                )
                restart(east, "provider")
            else:
                restart(sites[name], part)
            await_every_model_at_both_edges()

        stop.set()
        for client in clients:
            client.result()
        end(sites["west"], "edge")
        end(east, "edge", "provider")
    bill = Counter()
    for model, usd in server.bill:
        bill[model] += usd
    assert books(east.folder / "usage/provider.usage.db") == pytest.approx(dict(bill))
    assert books(*(site.folder / "usage/edge.usage.db" for site in sites.values())) == pytest.approx(
        dict(bill)
    )
