"""Scrapes with a bearer token and mTLS, from a stub and from a live llama.cpp."""

import asyncio
from contextlib import asynccontextmanager
from dataclasses import replace

import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from grid.crd.base import SecretRef
from grid.crd.provider import read_provider
from grid.reconcile.observe.metrics_scraper import ProviderScraper, session
from grid.reconcile.observe.probe_credentials import ProbeCredentials
from grid.reconcile.observe.probe_settings import provider_probes
from tests.grid.kit.observed_states import NOW, lab, settle, with_provider
from tests.grid.kit.resources import provider
from tests.kit.certs import Authority, server_context
from tests.kit.eventually import soon

SECRET = {"namespace": "grid-system", "name": "grid-probe-credentials"}


@asynccontextmanager
async def scraping(folder, *documents):
    probes = provider_probes(map(read_provider, documents), {})
    async with session() as http, asyncio.TaskGroup() as group:
        credentials = ProbeCredentials(folder / "site", folder)
        scraper = ProviderScraper(http, lambda: NOW, lambda: None, lambda: 0, credentials=credentials)
        scraper.sync(group, {key: replace(each, every_s=0.02, timeout_s=30) for key, each in probes.items()})
        try:
            yield scraper
        finally:
            scraper.stop()


def status(document, scraper=None):
    results = {"health": scraper.health, "readings": scraper.readings} if scraper else {}
    return settle(with_provider(lab(**results), document))[0].providers[0].status


async def test_a_token_and_a_private_ca_are_used_and_follow_rotation(tmp_path):
    async def metrics(request):
        allowed = request.headers["Authorization"] == "Bearer right"
        return web.Response(status=200 if allowed else 401, text="tgi_queue_size 0\n")

    async def error_is(reason):
        await soon(lambda: scraper.scrape_errors().get("p") == reason, f"scrape error {reason}")

    authority, wrong = Authority(tmp_path, "engine-ca"), Authority(tmp_path, "ca")
    authority.leaf("operator", file="tls")
    server = RawTestServer(metrics)
    await server.start_server(ssl=server_context(authority.leaf("127.0.0.1"), clients=authority))
    config = {
        "bearerTokenSecretRef": SECRET,
        "tls": {"caSecretRef": SECRET, "clientCertificateSecretRef": SECRET},
    }
    document = provider("p", endpoint=str(server.make_url("")), metricsConfig=config)
    async with server, scraping(tmp_path, document) as scraper:
        await error_is("credential_unusable")
        (tmp_path / "token").write_text("old")
        await error_is("untrusted")
        authority.path.replace(wrong.path)
        await error_is("refused")
        (tmp_path / "token").write_text("right\n")
        await soon(lambda: status(document, scraper).phase == "Available", "successful scrapes")


@pytest.mark.parametrize(
    "ref", [{"name": "site-tls"}, {"name": "other"}, {"key": "site/token"}, {"key": ".."}, {"key": "lines"}]
)
def test_a_token_must_be_one_line_in_the_probe_secret(tmp_path, ref):
    (tmp_path / "site").mkdir()
    for name, text in {"token": "canary", "site/token": "canary", "lines": "canary\nmore"}.items():
        (tmp_path / name).write_text(text)
    with pytest.raises(OSError, match=r"^(?!.*canary)"):
        ProbeCredentials(tmp_path / "site", tmp_path).token(SecretRef(**SECRET | ref))


def test_a_token_in_another_secret_is_reported():
    document = provider(metricsConfig={"bearerTokenSecretRef": SECRET | {"name": "other"}})
    reasons = {each.type: each.reason for each in status(document).conditions}
    assert (reasons["Ready"], reasons["MetricsRead"]) == ("Available", "MetricsTokenSecretMissing")


@pytest.mark.parametrize(("kind", "queue"), [("tgi", 0), ("vllm", None)])
async def test_an_empty_page_means_idle_only_for_tgi(tmp_path, kind, queue):
    async def empty(_):
        return web.Response()

    async with RawTestServer(empty) as server:
        document = provider("p", endpoint=str(server.make_url("")), providerKind=kind, metricsConfig={})
        async with scraping(tmp_path, document) as scraper:
            await soon(scraper.has_synced, "a scrape")
            assert scraper.readings["p"].signals.queue == queue


@pytest.mark.long
@pytest.mark.llama
async def test_llama_cpp_is_open_when_idle_and_scores_lower_with_a_queue(llama_cpp, tmp_path):
    (tmp_path / "token").write_text(llama_cpp.token)
    document = provider("p", endpoint=llama_cpp.url, metricsConfig={"bearerTokenSecretRef": SECRET})
    anonymous = provider("anonymous", endpoint=llama_cpp.url, metricsConfig={})

    def score():
        world, _ = settle(with_provider(lab(health=scraper.health, readings=scraper.readings), document))
        return next(each.score for each in world.stored[0].overlay.candidates if each.site == world.site)

    async def generate():
        body = {"prompt": "Once", "max_tokens": 2000, "ignore_eos": True, "stream": True}
        headers = {"Authorization": f"Bearer {llama_cpp.token}"}
        async with scraper.http.post(f"{llama_cpp.url}/v1/completions", json=body, headers=headers) as reply:
            reply.raise_for_status()
            await reply.read()

    async with scraping(tmp_path, document, anonymous) as scraper:
        await soon(lambda: scraper.scrape_errors() == {"anonymous": "refused"}, "a 401")
        await soon(lambda: status(document, scraper).admission.reason == "open", "an open provider")
        idle = score()
        async with asyncio.TaskGroup() as group:
            requests = [group.create_task(generate()) for _ in range(5)]
            await soon(lambda: score() == pytest.approx(idle - 0.7), "four waiting requests")
            for request in requests:
                request.cancel()
        await soon(lambda: score() == idle, "an empty queue")
