"""Health checks and scrapes of healthy, slow and misbehaving providers."""

import asyncio
import contextlib
import dataclasses
import ssl
from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import replace
from pathlib import Path
from urllib.parse import urlsplit

import pytest

from grid.crd.base import EndpointTls
from grid.crd.network import read_network
from grid.crd.provider import MetricsConfig, read_provider
from grid.reconcile.observe.metrics_parser import MAX_BYTES
from grid.reconcile.observe.metrics_scraper import ProviderProbe, ProviderScraper, session
from grid.reconcile.observe.probe_credentials import ProbeCredentials
from grid.reconcile.observe.probe_settings import provider_probes
from grid.scoring.concurrency import SUSTAINED_SCRAPES
from grid.scoring.health import HealthThresholds, ProbeResult, ProviderPhase
from grid.scoring.signals import Signals
from tests.grid.kit.operators import identity
from tests.grid.kit.resources import network, provider
from tests.kit.backends import backend
from tests.kit.certs import Authority, server_context
from tests.kit.eventually import soon
from tests.kit.names import silent_first
from tests.kit.virtual_time import VirtualTimeLoop

pytestmark = pytest.mark.slow

ONCE = HealthThresholds(failures=1, successes=1)
Answer = Callable[[asyncio.StreamWriter], Awaitable[None]]


def said(status: str, body: bytes = b"") -> Answer:
    async def answer(writer: asyncio.StreamWriter) -> None:
        writer.write(f"HTTP/1.1 {status}\r\nContent-Length: {len(body)}\r\n\r\n".encode() + body)
        await writer.drain()

    return answer


async def hang(_: asyncio.StreamWriter) -> None:
    await asyncio.sleep(3600)


async def flood(writer: asyncio.StreamWriter) -> None:
    """Stream up to 100 MiB of metrics, until the client stops reading."""
    writer.write(b"HTTP/1.1 200 OK\r\n\r\n")
    with contextlib.suppress(ConnectionError):
        for _ in range(1600):
            writer.write(b"x" * 65536)
            await writer.drain()


async def rubbish(writer: asyncio.StreamWriter) -> None:
    writer.write(b"\x00\xff" * 100)


@contextlib.asynccontextmanager
async def serving(answer: Answer, tls: ssl.SSLContext | None = None) -> AsyncIterator[str]:
    tasks: set[asyncio.Task[None]] = set()

    async def handle(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        task = asyncio.current_task()
        assert task is not None
        tasks.add(task)
        try:
            with contextlib.suppress(ConnectionError, asyncio.IncompleteReadError):
                await reader.readuntil(b"\r\n\r\n")
                await answer(writer)
        finally:
            writer.transport.abort()

    server = await asyncio.start_server(handle, "127.0.0.1", 0, ssl=tls)
    try:
        yield f"{'https' if tls else 'http'}://127.0.0.1:{server.sockets[0].getsockname()[1]}"
    finally:
        server.close()
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)


@contextlib.asynccontextmanager
async def asking(**wanted: ProviderProbe) -> AsyncIterator[ProviderScraper]:
    """Yield a prober that has probed every target once."""
    async with session() as http, asyncio.TaskGroup() as group:
        outcomes: list[str] = []
        scraper = ProviderScraper(http, lambda: 7.0, lambda: None, lambda: 0.0, outcomes.append)
        scraper.sync(
            group, {(name, "metrics" if probe.config else "health"): probe for name, probe in wanted.items()}
        )
        try:
            await soon(scraper.has_synced, "everything asked once")
            yield scraper
        finally:
            scraper.stop()


def health(url: str, timeout_s: float = 5.0) -> ProviderProbe:
    return ProviderProbe(url, 0.02, timeout_s, ONCE)


def metrics(url: str, timeout_s: float = 5.0) -> ProviderProbe:
    return ProviderProbe(url, 0.02, timeout_s, ONCE, MetricsConfig())


@pytest.mark.parametrize(
    ("answer", "phase"),
    [
        pytest.param(said("200 OK"), ProviderPhase.AVAILABLE, id="success"),
        pytest.param(said("204 No Content"), ProviderPhase.AVAILABLE, id="success without a body"),
        pytest.param(said("503 Service Unavailable"), ProviderPhase.DEGRADED, id="an error"),
        pytest.param(
            said("302 Found\r\nLocation: /elsewhere"),
            ProviderPhase.DEGRADED,
            id="sent elsewhere",
        ),
        pytest.param(hang, ProviderPhase.UNAVAILABLE, id="no answer in time"),
        pytest.param(rubbish, ProviderPhase.UNAVAILABLE, id="no HTTP"),
    ],
)
async def test_health(answer: Answer, phase: ProviderPhase) -> None:
    async with serving(answer) as url, asking(p=health(url, 0.5)) as scraper:
        await soon(lambda: scraper.health["p"].phase is phase, f"{phase}")


async def test_a_name_is_checked_at_the_address_that_answers():
    async with serving(said("200 OK", b"")) as url:
        with silent_first(urlsplit(url).port) as name:
            async with asking(p=health(f"http://{name}/", 5)) as scraper:
                assert scraper.health["p"].phase is ProviderPhase.AVAILABLE


async def test_a_closed_port_or_bad_address_is_unreachable() -> None:
    async with asking(
        a=health("http://127.0.0.1:1/"), b=health("http://[/"), c=health("ftp://x/")
    ) as scraper:
        assert {each.phase for each in scraper.health.values()} == {ProviderPhase.UNAVAILABLE}


@pytest.mark.parametrize(
    ("answer", "phase", "signals"),
    [
        pytest.param(
            said("200 OK", b"praxis_sim_queue_ratio 0.5\n"),
            ProviderPhase.AVAILABLE,
            Signals(queue=0.5),
            id="sound",
        ),
        pytest.param(
            said("200 OK", b"vllm:kv_cache_usage_perc NaN\npraxis_sim_queue_ratio -1\n"),
            ProviderPhase.AVAILABLE,
            Signals(),
            id="lies",
        ),
        pytest.param(
            said("200 OK", b"# x\n" * 30_000 + b"praxis_sim_queue_ratio 0.5\n"),
            ProviderPhase.AVAILABLE,
            Signals(queue=0.5),
            id="large, but within the bound",
        ),
        pytest.param(
            said("200 OK", b"praxis_sim_error_ratio 1\n"), ProviderPhase.DEGRADED, Signals(), id="all fail"
        ),
        pytest.param(
            said("200 OK", b"x" * (MAX_BYTES + 1)), ProviderPhase.AVAILABLE, None, id="over the bound"
        ),
        pytest.param(flood, ProviderPhase.AVAILABLE, None, id="a flood"),
        pytest.param(said("404 Not Found"), ProviderPhase.AVAILABLE, None, id="no metrics"),
        pytest.param(said("200 OK", b"\xff"), ProviderPhase.AVAILABLE, None, id="no text"),
        pytest.param(said("401 Unauthorized"), ProviderPhase.AVAILABLE, None, id="guarded"),
        pytest.param(said("501 Not Implemented"), ProviderPhase.AVAILABLE, None, id="turned off"),
        pytest.param(said("503 Service Unavailable"), ProviderPhase.DEGRADED, None, id="a broken server"),
        pytest.param(hang, ProviderPhase.UNAVAILABLE, None, id="no answer in time"),
    ],
)
async def test_scrapes(answer: Answer, phase: ProviderPhase, signals: Signals | None) -> None:
    async with serving(answer) as url, asking(p=metrics(url, 1.0)) as scraper:
        assert scraper.health["p"].phase is phase
        reading = scraper.readings.get("p")
        assert (reading.signals if reading else None) == signals


HISTOGRAM = """\
vllm:e2e_request_latency_seconds_bucket{{le="0.1"}} {fast}
vllm:e2e_request_latency_seconds_bucket{{le="1.0"}} {all}
vllm:e2e_request_latency_seconds_bucket{{le="+Inf"}} {all}
"""


async def test_a_p99_is_that_of_the_requests_between_two_scrapes() -> None:
    """The engine has a history of slow requests but is fast now."""
    counts = iter([(0, 1000), (1000, 2000)])
    last = [0, 0]

    async def answer(writer: asyncio.StreamWriter) -> None:
        last[:] = next(counts, last)
        body = HISTOGRAM.format(fast=last[0], all=last[1]).encode()
        await said("200 OK", body)(writer)

    async with serving(answer) as url, session() as http, asyncio.TaskGroup() as group:
        found: dict[int, float | None] = {}

        def keep() -> None:
            if reading := scraper.readings.get("p"):
                found[reading.number] = reading.signals.p99_ms

        scraper = ProviderScraper(http, lambda: 7.0, keep, lambda: 0.0)
        scraper.sync(group, {("p", "metrics"): metrics(url)})
        await soon(lambda: len(found) >= 3, "three readings")
        scraper.stop()
    assert [round(found[number] or 0) for number in (1, 2, 3)] == [991, 99, 99]


async def test_a_timestamped_sample_keeps_its_age_and_counts_once() -> None:
    body = b"praxis_sim_queue_ratio 0.5 3000\n"
    outcomes: list[str] = []
    async with serving(said("200 OK", body)) as url, session() as http, asyncio.TaskGroup() as group:
        scraper = ProviderScraper(http, lambda: 7.0, lambda: None, lambda: 0.0, outcomes.append)
        scraper.sync(group, {("p", "metrics"): metrics(url)})
        await soon(lambda: outcomes.count("ok") >= 3, "three scrapes")
        assert (scraper.readings["p"].at, scraper.readings["p"].number) == (3.0, 1)
        scraper.stop()


async def test_only_consecutive_scrape_failures_are_reported() -> None:
    answers = iter([b"", b"\xff", b"", b"\xff", b"\xff", b"\xff"])
    seen: list[dict[str, str]] = []

    async def answer(writer: asyncio.StreamWriter) -> None:
        seen.append(dict(scraper.scrape_errors()))
        await said("200 OK", next(answers, b""))(writer)

    async with serving(answer) as url, session() as http, asyncio.TaskGroup() as group:
        scraper = ProviderScraper(http, lambda: 7.0, lambda: None, lambda: 0.0)
        scraper.sync(group, {("p", "metrics"): metrics(url)})
        await soon(lambda: len(seen) >= 8, "eight scrapes")
        scraper.stop()
    assert seen[:8] == [{}, {}, {}, {}, {}, {}, {"p": "malformed"}, {}]


async def test_a_future_timestamp_is_clamped_to_now() -> None:
    async with (
        serving(said("200 OK", b"praxis_sim_queue_ratio 0.5 99000\n")) as url,
        asking(p=metrics(url)) as scraper,
    ):
        assert scraper.readings["p"].at == 7.0


async def test_a_hanging_target_does_not_block_others() -> None:
    async with (
        serving(hang) as stuck,
        serving(said("200 OK", b"praxis_sim_queue_ratio 0.5\n")) as quick,
        session() as http,
        asyncio.TaskGroup() as group,
    ):
        scraper = ProviderScraper(http, lambda: 7.0, lambda: None, lambda: 0.0)
        scraper.sync(group, {("a", "metrics"): metrics(stuck, 60.0), ("b", "metrics"): metrics(quick)})
        await soon(
            lambda: scraper.readings.get("b") is not None and scraper.readings["b"].number >= 3, "rounds"
        )
        assert not scraper.has_synced()
        scraper.stop()


async def test_removed_targets_are_forgotten() -> None:
    async with (
        serving(said("200 OK", b"")) as url,
        session() as http,
        asyncio.TaskGroup() as group,
    ):
        scraper = ProviderScraper(http, lambda: 7.0, lambda: None, lambda: 0.0)
        scraper.sync(group, {("a", "metrics"): metrics(url), ("b", "health"): health(url)})
        await soon(scraper.has_synced, "both asked")
        scraper.sync(group, {("b", "health"): health(url)})
        assert (set(scraper.health), set(scraper.readings)) == ({"b"}, set())
        scraper.stop()


@pytest.mark.parametrize(("status", "checks"), [("200 OK", 2), ("503 Service Unavailable", 1)])
def test_a_new_healthy_server_does_not_wait_a_long_interval_for_its_second_check(status, checks) -> None:
    async def check_for_half_a_minute() -> int:
        async with serving(said(status)) as url, session() as http, asyncio.TaskGroup() as group:
            scraper = ProviderScraper(http, lambda: 7.0, lambda: None, lambda: 0.0)
            scraper.sync(group, {("p", "health"): ProviderProbe(url, 60.0, 5.0)})
            await asyncio.sleep(30)
            health = scraper.health["p"]
            scraper.stop()
        return health.successes + health.failures

    with asyncio.Runner(loop_factory=VirtualTimeLoop) as runner:
        assert runner.run(check_for_half_a_minute()) == checks


async def test_only_changed_results_trigger_a_reconcile() -> None:
    async with (
        serving(said("200 OK")) as url,
        session() as http,
        asyncio.TaskGroup() as group,
    ):
        woken: list[int] = []
        scraper = ProviderScraper(
            http, lambda: 7.0, lambda: woken.append(scraper.health["p"].successes), lambda: 0.0
        )
        scraper.sync(group, {("p", "health"): ProviderProbe(url, 0.001, 5.0, HealthThresholds(3, 2))})
        await soon(lambda: "p" in scraper.health and scraper.health["p"].successes > 10, "many rounds")
        scraper.stop()
    assert woken == [1, 2], "the first answer, and the one that made it healthy"


MOUNTED = {"namespace": "grid-system", "name": "site-tls"}


@pytest.mark.parametrize(
    ("trusted", "shown", "phase"),
    [
        pytest.param(True, True, ProviderPhase.AVAILABLE, id="the grid's CA, and our certificate shown"),
        pytest.param(True, False, ProviderPhase.UNAVAILABLE, id="nothing shown where it is asked for"),
        pytest.param(False, True, ProviderPhase.UNAVAILABLE, id="another CA's"),
    ],
)
async def test_probes_over_the_grids_tls(
    tmp_path: Path, *, trusted: bool, shown: bool, phase: ProviderPhase
) -> None:
    (tmp_path / "other").mkdir()
    ours = Authority(tmp_path)
    theirs = ours if trusted else Authority(tmp_path / "other", "other-ca")
    mine = ProbeCredentials(identity(tmp_path / "mine", ours, ours.leaf("mine")))
    context = server_context(theirs.leaf("127.0.0.1"), clients=ours)
    tls = {"caSecretRef": MOUNTED, **({"clientCertificateSecretRef": MOUNTED} if shown else {})}
    async with serving(said("200 OK"), context) as url, session() as http, asyncio.TaskGroup() as group:
        scraper = ProviderScraper(http, lambda: 7.0, lambda: None, lambda: 0.0, credentials=mine)
        probe = dataclasses.replace(health(url), tls=EndpointTls.model_validate(tls))
        scraper.sync(group, {("p", "health"): probe})
        await soon(scraper.has_synced, "asked once")
        result = scraper.health["p"]
        scraper.stop()
    assert result.phase is phase


async def test_an_untrusted_certificate_is_distinguished_from_no_response(tmp_path: Path) -> None:
    context = server_context(Authority(tmp_path).leaf("127.0.0.1"))
    async with (
        serving(said("200 OK"), context) as url,
        asking(p=health(url), q=dataclasses.replace(metrics(url), sets_health=False)) as scraper,
    ):
        await soon(lambda: "q" in scraper.scrape_errors(), "three scrapes in a row")
        assert (scraper.health["p"].phase, scraper.health["p"].last) == (
            ProviderPhase.UNAVAILABLE,
            ProbeResult.UNTRUSTED,
        )
        assert scraper.scrape_errors() == {"q": "untrusted"}


async def test_grid_tls_probes_fail_without_an_identity() -> None:
    probe = dataclasses.replace(
        health("https://127.0.0.1:1"), tls=EndpointTls.model_validate({"caSecretRef": MOUNTED})
    )
    async with asking(p=probe) as scraper:
        assert scraper.health["p"].phase is ProviderPhase.UNAVAILABLE


def test_probe_plans_are_derived_from_resources() -> None:
    declared = read_provider(
        provider(
            "p",
            endpoint="http://p:8000/",
            healthCheck={"path": "live", "interval": "300ms", "timeout": "1s", "failureThreshold": 5},
            metricsConfig={"metricsEndpoint": "http://m:9", "path": "/m", "timeout": "soon"},
        )
    )
    grid = read_network(network("production", metricsRefreshInterval="1s"))
    found = provider_probes([declared, read_provider(provider("bare"))], {"production": grid})
    assert found["p", "health"] == ProviderProbe("http://p:8000/live", 0.3, 1.0, HealthThresholds(5, 2))
    scrape = found["p", "metrics"]
    assert (scrape.url, scrape.every_s, scrape.timeout_s, scrape.sets_health) == (
        "http://m:9/m",
        1.0,
        2.0,
        False,
    )
    assert {name for name, _ in found} == {"p"}
    alone = read_provider(provider("q", metricsConfig={}))
    assert provider_probes([alone], {})["q", "metrics"].sets_health


@pytest.mark.parametrize(
    ("change", "signals"),
    [("interval", [Signals(kv_cache=0.5)]), ("url", [Signals()]), ("removed", []), ("stopped", [])],
)
async def test_results_last_only_as_long_as_their_target(change: str, signals: list[Signals]) -> None:
    async with serving(said("200 OK", b"vllm:kv_cache_usage_perc 0.5\nllm_d_epp_ready_endpoints 0\n")) as url:
        probe, key = ProviderProbe(url, 60, 30, ONCE, MetricsConfig()), ("sim", "metrics")
        edits = {
            "interval": {key: replace(probe, every_s=90)},
            "url": {key: replace(probe, url=f"{url}/other")},
            "removed": {("sim", "health"): ProviderProbe(url, 60, 30)},
        }
        async with asking(sim=probe) as scraper, asyncio.TaskGroup() as group:
            scraper.stop() if change == "stopped" else scraper.sync(group, edits[change])
            assert [each.signals for each in scraper.readings.values()] == signals
            assert (
                set(scraper.health)
                == scraper.reported_unhealthy()
                == ({"sim"} if change == "interval" else set())
            )
            scraper.stop()


@pytest.mark.parametrize(("waiting", "learned"), [(0, 0), (2, 4)])
async def test_scrapes_with_a_queue_show_the_concurrency(waiting, learned):
    page = f"vllm:num_requests_running 4\nvllm:num_requests_waiting {waiting}\n".encode()
    async with serving(said("200 OK", page)) as url, asking(p=metrics(url)) as scraper:
        await soon(lambda: scraper.readings["p"].number >= SUSTAINED_SCRAPES, "a sustained queue")
        sample = scraper.readings["p"]
        assert (sample.waiting, sample.running, sample.learned_concurrency) == (waiting, 4, learned)


@pytest.mark.parametrize(
    ("path", "pages", "is_available"),
    [
        ("/v1/health", {"/health": "200 OK"}, True),
        ("/v1/metrics", {"/metrics": "200 OK"}, True),
        ("/v1/metrics", {"/v1/metrics": "200 OK"}, True),
        ("/v1/health", {"/api/version": "200 OK"}, True),
        ("/health", {"/health": "503 Loading", "/api/version": "200 OK"}, False),
        ("/v1/health", {}, False),
    ],
)
async def test_a_page_that_is_not_found_is_sought_in_its_usual_place(path, pages, is_available) -> None:
    async def answer(request, wire):
        status = pages.get(request.line.split()[1].decode(), "404 Not Found")
        await said(status, b"vllm:num_requests_waiting 0\n")(wire.writer)

    probe = health if path.endswith("health") else metrics
    async with backend(answer) as server, asking(p=probe(f"http://127.0.0.1:{server.port}{path}")) as scraper:
        assert (scraper.health["p"].phase is ProviderPhase.AVAILABLE) == is_available
