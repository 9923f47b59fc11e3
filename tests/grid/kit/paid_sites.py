"""Stand-in model servers, and sites on this machine that get a paid API as the guide describes."""

import json
import ssl
import threading
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import httpx
import yaml

from tests.grid.kit.host_sites import edit_yaml
from tests.kit.guides import blocks

GUIDE = "docs/guides/grid/providers.md#providers-outside-the-grid"
USD_PER_ANSWER = 2.0
"""A million tokens in and out, at the guide's prices."""
PRICES = {"input_price": 0.40, "output_price": 1.60}


class _Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        self.answer(200 if self.path == "/health" else 404, {})

    def do_POST(self):
        body = json.loads(self.rfile.read(int(self.headers["content-length"])))
        self.server.stand_in.answers += 1
        headers = {name.lower(): value for name, value in self.headers.items()}
        usage = {"prompt_tokens": 10**6, "completion_tokens": 10**6}
        self.answer(200, {"by": self.server.name, "model": body["model"], "headers": headers, "usage": usage})

    def answer(self, status, body):
        data = json.dumps(body).encode()
        self.send_response(status)
        self.send_header("content-type", "application/json")
        self.send_header("content-length", str(len(data)))
        self.end_headers()
        self.wfile.write(data)

    def log_message(self, *_):
        pass


class StandIn:
    """A server without metrics. Its answers have its name and the headers that it received."""

    def __init__(self, name):
        self.name = name
        self.port = 0
        self.answers = 0
        self._server = None
        self.start()
        self.url = f"http://127.0.0.1:{self.port}"

    def start(self):
        self._server = ThreadingHTTPServer(("127.0.0.1", self.port), _Handler)
        self._server.name = self.name
        self._server.stand_in = self
        self.port = self._server.server_port
        threading.Thread(target=self._server.serve_forever, args=(0.05,)).start()

    def stop(self):
        if self._server is not None:
            self._server.shutdown()
            self._server.server_close()
        self._server = None


def edit_filters(file, change):
    edit_yaml(file, lambda config: change(config["filter_chains"][0]["filters"]))


def add_filter_after(file, name, entry):
    edit_filters(file, lambda filters: filters.insert([f["filter"] for f in filters].index(name) + 1, entry))


def extend_usage(file, options):
    edit_filters(file, lambda filters: next(f for f in filters if f["filter"] == "usage").update(options))


def add_api(folder, url, spending="", *, is_renamed_by_gateway=False):
    """Add the guide's key and provider to a site's folder. *spending* replaces the guide's.

    The guide's vendor lists the model, and the stand-in at *url* is priced alike.
    """
    secret, text = blocks(GUIDE, "yaml")
    (folder / "secrets/vendor.yaml").touch(0o600)
    (folder / "secrets/vendor.yaml").write_text(secret)
    provider = yaml.safe_load(text.replace("https://api.openai.com", url))
    spec = provider["spec"]
    (model,) = spec["models"]
    spec["spending"] = spending or spec["spending"] | {"listedAs": model["model"]}
    if is_renamed_by_gateway:
        rule = {"name": "backend-vendor", "models": {model["name"]: model.pop("model")}}
        add_filter_after(
            folder / "provider.yaml", "usage", {"filter": "upstream_rewrite", "clusters": [rule]}
        )
    (folder / "resources/vendor.yaml").write_text(yaml.safe_dump(provider))


@contextmanager
def site_client(site, url=None):
    """A client with the site's key, for its edge or for the gateway at *url*."""
    key = (site.folder / "secrets/api-key.header").read_text().strip().split(": ")
    trust = ssl.create_default_context(cafile=site.folder / "public.crt")
    url = url or f"https://{site.address}:9443"
    with httpx.Client(base_url=url, headers=[key], verify=trust, trust_env=False, timeout=60) as client:
        yield client


def chat(client, headers=None):
    return client.post("/v1/chat/completions", json={"model": "chat", "max_tokens": 1}, headers=headers)


def who_answers(client):
    """Return the name of the server that answers, or the error's code; None if the gateway is not up."""
    with suppress(httpx.TransportError):
        answer = chat(client).json()
        return answer.get("by") or answer["error"]["code"]
    return None


def spent(client, key=None):
    return client.get("/v1/spend", headers=key).json()["month"]["usd"]
