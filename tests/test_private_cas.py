"""Each HTTPS client accepts the CA of `openssl req -x509`, as curl and kubectl do, and refuses a stranger."""

import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import aiohttp
import pytest

from forge.errors import OperationFailed
from forge.host.tools.downloads import fetch
from forge.tls import client_context
from grid.kube import client
from grid.kube.api import CONFIG_MAP, KubeError
from grid.reconcile.observe import metrics_scraper
from grid.tls import system_context
from tests.kit.certs import Authority, server_context

OBJECT = b'{"metadata": {"name": "a"}}'


class Server(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.send_header("content-length", str(len(OBJECT)))
        self.end_headers()
        self.wfile.write(OBJECT)

    def log_message(self, *_):
        pass


async def download(url, _ca):
    return json.loads(fetch(url, threading.Event()))


async def given_ca(url, ca):
    async with aiohttp.ClientSession() as http, http.get(url, ssl=client_context(str(ca))) as response:
        return json.loads(await response.read())


async def scrape(url, _ca):
    async with metrics_scraper.session() as http, http.get(url, ssl=True) as response:
        return json.loads(await response.read())


async def operator(url, ca):
    kubeconfig = ca.with_name("kubeconfig")
    settings = {
        "clusters": [{"name": "c", "cluster": {"server": url, "certificate-authority": str(ca)}}],
        "contexts": [{"name": "c", "context": {"cluster": "c", "user": "c"}}],
        "users": [{"name": "c", "user": {"token": "t"}}],
        "current-context": "c",
    }
    kubeconfig.write_text(json.dumps(settings))
    kube = await client.connect(kubeconfig=str(kubeconfig))
    try:
        return await kube.get(CONFIG_MAP, "a", "default")
    finally:
        await kube.close()


@pytest.mark.parametrize("get", [download, given_ca, scrape, operator])
async def test_a_ca_without_a_key_usage(tmp_path, monkeypatch, request, get):
    own, stranger = Authority(tmp_path, is_plain=True), Authority(tmp_path, "stranger")
    server = ThreadingHTTPServer(("127.0.0.1", 0), Server)
    server.socket = server_context(own.leaf("127.0.0.1")).wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
    for end in (server.server_close, server.shutdown, system_context.cache_clear):
        request.addfinalizer(end)

    async def trusting(authority):
        monkeypatch.setenv("SSL_CERT_FILE", str(authority.path))
        system_context.cache_clear()
        return await get(f"https://127.0.0.1:{server.server_port}", authority.path)

    assert await trusting(own) == json.loads(OBJECT)
    with pytest.raises((OperationFailed, aiohttp.ClientError, KubeError), match="certificate"):
        await trusting(stranger)
