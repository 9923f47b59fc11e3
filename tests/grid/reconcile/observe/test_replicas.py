"""A Service is scored by all of its ready pods. The Service is named `localhost`, so that it resolves."""

import asyncio
import itertools
from contextlib import AsyncExitStack, asynccontextmanager

import pytest
from aiohttp import web

from grid.crd.network import read_network
from grid.crd.provider import MetricsConfig, read_provider
from grid.kube.api import ENDPOINT_SLICE, SERVICE
from grid.reconcile.decide.pipeline import ReconcileState, decide
from grid.reconcile.observe.metrics_parser import read_exposition
from grid.reconcile.observe.metrics_scraper import ProviderScraper, session
from grid.reconcile.observe.probe_credentials import ProbeCredentials
from grid.reconcile.observe.probe_settings import provider_probes
from grid.reconcile.observe.replica_load import ReplicaHistory, combine, concurrency, with_counters
from grid.reconcile.observe.replicas import ReplicaFinder, ready_addresses, service_name
from tests.grid.kit.fake_kube import FakeKube
from tests.grid.kit.observed_states import NOW, lab, with_provider
from tests.grid.kit.operators import identity
from tests.grid.kit.resources import network, provider
from tests.kit.certs import Authority, server_context
from tests.kit.eventually import soon

SYSTEM = "grid-system"


def vllm(kv=0.0, waiting=0, running=0):
    return f"vllm:kv_cache_usage_perc {kv}\nvllm:num_requests_waiting {waiting}\nvllm:num_requests_running {running}\n"


def endpoint_slice(*ips, port=8000, name="http", ready=True):
    return {
        "addressType": "IPv6" if ":" in ips[0] else "IPv4",
        "ports": [{"name": name, "port": port}],
        "endpoints": [{"addresses": [ip], "conditions": {"ready": ready}} for ip in ips],
    }


@asynccontextmanager
async def server(page, tls=None):
    """Yield a port and the requests that it got. Without a page, it answers 500."""
    requests = []

    async def answer(request):
        requests.append((request.headers, request.protocol))
        return web.Response(text=page, status=200 if page else 500)

    runner = web.ServerRunner(web.Server(answer))
    await runner.setup()
    try:
        await web.TCPSite(runner, "127.0.0.1", 0, ssl_context=tls).start()
        yield runner.addresses[0][1], requests
    finally:
        await runner.cleanup()


async def scrape(pages, *, kube=None, cluster_ip="127.0.0.1", served=None, credentials=None, **config):
    """Scrape twice. Return the sample, and the requests to the Service's own address and to each pod."""
    kube = kube or FakeKube()
    async with AsyncExitStack() as stack:
        servers = [await stack.enter_async_context(server(page, served)) for page in (vllm(kv=1), *pages)]
        (front, _), *pods = servers
        spec = {"clusterIP": cluster_ip, "ports": [{"name": "http", "port": front}]}
        await kube.create(SERVICE, {"metadata": {"name": "localhost", "namespace": SYSTEM}, "spec": spec})
        for port, _ in pods:
            metadata = {
                "name": str(port),
                "namespace": SYSTEM,
                "labels": {"kubernetes.io/service-name": "localhost"},
            }
            await kube.create(
                ENDPOINT_SLICE, {"metadata": metadata, **endpoint_slice("127.0.0.1", port=port)}
            )
        url = f"{'https' if served else 'http'}://localhost:{front}"
        declared = read_provider(provider("p", endpoint=url, metricsConfig=config))
        networks = {"production": read_network(network(metricsRefreshInterval="100ms"))}
        async with session() as http, asyncio.TaskGroup() as group:
            finder = ReplicaFinder(kube, SYSTEM, lambda: NOW)
            scraper = ProviderScraper(
                http, lambda: NOW, lambda: None, lambda: 0, credentials=credentials, replicas=finder
            )
            scraper.sync(group, provider_probes([declared], networks))
            await soon(lambda: "p" in scraper.readings and scraper.readings["p"].number > 1, "two scrapes")
            sample = scraper.readings["p"]
            scraper.stop()
    return sample, [requests for _, requests in servers]


async def test_one_busy_pod_does_not_speak_for_the_service():
    sample, (front, *_) = await scrape([vllm(1, 8, 4), *[vllm(0, 0, 1)] * 3], queueCapacity=2)
    assert (sample.signals.kv_cache, sample.signals.queue, sample.waiting, sample.running) == (
        0.25,
        0.25,
        8,
        7,
    )
    assert (sample.learned_concurrency, sample.note, front) == (0, "", [])


@pytest.mark.parametrize(
    ("pages", "kv_cache", "note"),
    [([vllm(0.5), ""], 0.5, "1 of 2 replicas"), (["", ""], 1, "2 of 2 replicas")],
)
async def test_replicas_that_cannot_be_read_are_left_out_and_reported(pages, kv_cache, note):
    sample, _ = await scrape(pages)
    assert sample.signals.kv_cache == kv_cache
    world = with_provider(lab(readings={"p": sample}), provider("p", metricsConfig={}))
    (status,) = [
        each.status
        for each in decide(world, ReconcileState(), NOW).actions
        if hasattr(each, "status") and each.name == "p"
    ]
    (read,) = [each for each in status["conditions"] if each["type"] == "MetricsRead"]
    assert (read["status"], read["message"][: len(note)]) == ("True", note)


@pytest.mark.parametrize("why", ["forbidden", "another address", "turned off"])
async def test_otherwise_each_scrape_is_a_new_connection_to_the_url(why):
    sample, (front, *pods) = await scrape(
        [vllm()] * 2,
        kube=FakeKube(closed={SYSTEM} if why == "forbidden" else set()),
        cluster_ip="127.0.0.9" if why == "another address" else "127.0.0.1",
        perReplica=why != "turned off",
    )
    assert (sample.signals.kv_cache, pods, bool(sample.note)) == (1, [[], []], why == "forbidden")
    assert len({id(connection) for _, connection in front}) == len(front) > 1


async def test_pods_are_verified_by_the_name_of_the_service_and_get_its_token(tmp_path):
    authority = Authority(tmp_path)
    (tmp_path / "token").write_text("secret")
    sample, (front, *pods) = await scrape(
        [vllm()] * 2,
        served=server_context(authority.leaf("pod", names=("localhost",))),
        credentials=ProbeCredentials(
            identity(tmp_path / "site", authority, authority.leaf("site")), tmp_path
        ),
        bearerTokenSecretRef={"namespace": SYSTEM, "name": "grid-probe-credentials"},
        tls={"caSecretRef": {"namespace": SYSTEM, "name": "site-tls"}},
    )
    assert (sample.note, front) == ("", [])
    for headers, _ in itertools.chain(*pods):
        assert (headers["Host"].partition(":")[0], headers["Authorization"]) == ("localhost", "Bearer secret")


@pytest.mark.parametrize(
    ("host", "found"),
    [
        ("vllm", (SYSTEM, "vllm")),
        ("vllm.models", ("models", "vllm")),
        ("vllm.models.svc.cluster.local.", ("models", "vllm")),
        ("vllm-0.vllm.models.svc", None),
        ("api.example.com", None),
        ("10.96.0.7", None),
        ("fd00::7", None),
    ],
)
def test_only_names_of_services_are_looked_up(host, found):
    assert service_name(host, SYSTEM) == found


@pytest.mark.parametrize(
    ("virtual", "port", "resolved", "expected"),
    [
        pytest.param(
            ["10.96.0.7"], 80, {"10.96.0.7"}, ["10.0.0.1:8000", "10.0.0.2:8000"], id="ready pods, once"
        ),
        pytest.param(["10.96.0.7"], 90, {"10.96.0.7"}, ["10.0.0.1:9000"], id="the URL's port"),
        pytest.param(["10.96.0.7"], 81, {"10.96.0.7"}, [], id="a port that it lacks"),
        pytest.param(["10.96.0.7"], 80, {"192.0.2.1"}, [], id="a name that resolves elsewhere"),
        pytest.param(["10.96.0.7", "fd00::7"], 80, {"fd00::7"}, ["[fd01::1]:8000"], id="IPv6"),
        pytest.param(
            ["10.96.0.7", "fd00::7"],
            80,
            {"10.96.0.7", "fd00::7"},
            ["10.0.0.1:8000", "10.0.0.2:8000"],
            id="dual stack",
        ),
        pytest.param(["None"], 81, {"10.0.0.2"}, ["10.0.0.2:81"], id="headless"),
    ],
)
def test_pods_are_those_that_the_url_would_reach(virtual, port, resolved, expected):
    ports = [{"name": "http", "port": 80}, {"name": "metrics", "port": 90}]
    service = {"spec": {"clusterIP": virtual[0], "clusterIPs": virtual, "ports": ports}}
    slices = [
        endpoint_slice("10.0.0.1", "10.0.0.2"),
        endpoint_slice("10.0.0.2"),
        endpoint_slice("10.0.0.3", ready=False),
        endpoint_slice("10.0.0.1", port=9000, name="metrics"),
        endpoint_slice("fd01::1"),
    ]
    assert ready_addresses(service, slices, port, resolved) == expected


def load(*scrapes):
    """Return the signals and concurrency after scrapes that each map a replica to its page."""
    histories = {}
    for now, texts in enumerate(scrapes):
        pages = {name: read_exposition(text.encode(), MetricsConfig()) for name, text in texts.items()}
        for name, page in pages.items():
            histories[name] = histories.get(name, ReplicaHistory()).add(page, now, is_new=True)
    found = combine(pages.values())
    return found, with_counters(found.signals, pages, histories), concurrency(pages, histories)


@pytest.mark.parametrize(
    ("replicas", "learned"),
    [
        pytest.param([(1, 1), (40, 0), (40, 0), (40, 0)], 0, id="a new pod with a queue caps nothing"),
        pytest.param([(1, 1), (0, 0)], 0, id="nor does it beside an idle one"),
        pytest.param([(8, 1), (8, 1), (1, 0)], 24, id="a new pod counts like the full ones"),
        pytest.param([(1, 1), (1, 1), (40, 0)], 54, id="a pod counts as more than it runs without a queue"),
    ],
)
def test_a_ceiling_needs_most_replicas_to_be_full(replicas, learned):
    pages = {name: vllm(0, waiting, running) for name, (running, waiting) in enumerate(replicas)}
    assert load(*[pages] * 5)[2] == learned


def counters(fast, slow):
    """Fast requests hit the prefix cache, and slow ones miss it."""
    buckets = {"0.1": fast, "10": fast + slow, "+Inf": fast + slow}
    page = "".join(f'vllm:e2e_request_latency_seconds_bucket{{le="{le}"}} {n}\n' for le, n in buckets.items())
    return page + f"vllm:prefix_cache_hits_total {fast}\nvllm:prefix_cache_queries_total {fast + slow}\n"


def test_counters_are_compared_within_each_replica():
    first = {"busy": counters(0, 5000), "quiet": counters(0, 0), "restarts": counters(900, 900)}
    second = {"busy": counters(999, 5000), "quiet": counters(0, 1), "restarts": counters(0, 0)}
    _, signals, _ = load(first, second)
    assert (signals.prefix_hit, round(signals.p99_ms)) == (0.999, 99)


def test_replicas_of_an_endpoint_picker_describe_one_pool():
    page = (
        "llm_d_epp_average_queue_size 1\nllm_d_epp_average_running_requests 2\nllm_d_epp_ready_endpoints {}\n"
    )
    found, _, learned = load(*[{"a": page.format(4), "b": page.format(4), "standby": page.format(0)}] * 5)
    assert (found.waiting, found.running, learned, found.healthy, found.reports_unhealthy) == (
        4,
        8,
        8,
        True,
        False,
    )
