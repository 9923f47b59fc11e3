"""Scrape metrics from local providers and run their health checks.

Each probe is a separate task with a timeout and a body size limit, so one bad provider cannot delay others.
"""

import asyncio
import logging
import ssl
from collections.abc import AsyncIterator, Callable, Iterable, Mapping
from contextlib import AbstractAsyncContextManager, asynccontextmanager, suppress
from dataclasses import dataclass, field
from http import HTTPStatus
from urllib.parse import urlsplit

import aiohttp

from grid.crd.provider import MetricsConfig
from grid.reconcile.observe.latency import LatencyWindow
from grid.reconcile.observe.metrics_parser import MAX_BYTES, ScrapeRejected, ScrapeResult, read_exposition
from grid.reconcile.observe.periodic import PeriodicTasks
from grid.reconcile.observe.probe_credentials import ProbeCredentials
from grid.reconcile.observe.probe_settings import HEALTH_EVERY_S, ProviderProbe, urls_to_try
from grid.reconcile.observe.replica_load import ReplicaHistory, combine, concurrency, with_counters
from grid.reconcile.observe.replicas import ReplicaFinder, Replicas
from grid.reconcile.observed_state import NO_ANSWER, UNTRUSTED, MetricsSample, ScrapeReason
from grid.scoring.health import (
    HealthState,
    ProbeResult,
    ProviderPhase,
    initial_health,
    record_probe,
)
from grid.scoring.signals import Signals
from grid.tls import system_context

log = logging.getLogger(__name__)
# Larger pages are parsed in a thread. For smaller ones the hand-off costs more than parsing.
_LARGE = 64 * 1024
_REDIRECTS = 300
_REPLICAS_AT_ONCE = 32
# Consecutive scrape failures before the provider's status reports them.
_FAILURE_THRESHOLD = 3
_CONNECTION_ERRORS = (aiohttp.ClientError, TimeoutError, OSError, ValueError)


class _ServerError(ScrapeRejected):
    """The metrics endpoint returned a 5xx status other than 501.

    llama.cpp uses 501 to say that it was started without metrics.
    """


def session() -> aiohttp.ClientSession:
    """Create the HTTP session for probes, without cookies, proxies or decompression.

    Connections are not reused. A Service picks a pod for each connection, so a kept one would always reach
    the same pod.
    """
    return aiohttp.ClientSession(
        connector=aiohttp.TCPConnector(limit=256, force_close=True, ssl=system_context()),
        cookie_jar=aiohttp.DummyCookieJar(),
        headers={"Accept-Encoding": "identity"},
        auto_decompress=False,
    )


def _verdict(error: Exception) -> ProbeResult:
    return ProbeResult.UNTRUSTED if isinstance(error, aiohttp.ClientSSLError) else ProbeResult.NO_ANSWER


def _without_secrets(url: str) -> str:
    """Drop a URL's user, password and query."""
    scheme, _, rest = url.partition("://")
    return f"{scheme}://{rest.partition('?')[0].rpartition('@')[2]}"


@dataclass(slots=True)
class ProviderScraper:
    """Runs health checks and scrapes, and stores their results by provider name.

    now: monotonic Unix seconds; adding `clock_offset` gives wall-clock time.
    on_change: called after a probe's first run, and for a new sample, health phase or run of failed scrapes.
    on_scrape: called with each scrape's outcome, for metrics.
    credentials: loads tokens and TLS files. If it is None, the probes that need them fail.
    replicas: finds the pods behind a Service. If it is None, a Service is scraped like a single server.
    failing: each provider's last scrape error and consecutive failure count.
    health_errors: each provider's last failed health check, in words.
    """

    http: aiohttp.ClientSession
    now: Callable[[], float]
    on_change: Callable[[], None]
    random: Callable[[], float]
    on_scrape: Callable[[str], None] = lambda outcome: None  # noqa: ARG005
    credentials: ProbeCredentials | None = None
    clock_offset: Callable[[], float] = lambda: 0.0
    replicas: ReplicaFinder | None = field(default=None, kw_only=True)
    failing: dict[str, tuple[str, int]] = field(default_factory=dict)
    health: dict[str, HealthState] = field(default_factory=dict)
    readings: dict[str, MetricsSample] = field(default_factory=dict)
    health_errors: dict[str, str] = field(default_factory=dict, kw_only=True)
    _histories: dict[str, dict[str, ReplicaHistory]] = field(default_factory=dict)
    _reported: dict[str, HealthState] = field(default_factory=dict)
    _tasks: PeriodicTasks[tuple[str, str], ProviderProbe] = field(init=False)
    _completed: set[tuple[str, str]] = field(default_factory=set)

    def __post_init__(self) -> None:
        self._tasks = PeriodicTasks(self._probe, lambda probe: probe.every_s, self.random)

    @property
    def latencies(self) -> dict[str, LatencyWindow]:
        """The last minute's latency histograms by provider, for those not scraped replica by replica."""
        return {name: each[""].latency for name, each in self._histories.items() if "" in each}

    def sync(self, group: asyncio.TaskGroup, wanted: Mapping[tuple[str, str], ProviderProbe]) -> None:
        """Run exactly the *wanted* probes, and discard results that no longer describe their target."""
        for key, old in self._tasks.plans().items():
            if (new := wanted.get(key)) is None or new.source != old.source:
                self._discard(key, old, removed=new is None)
        self._tasks.sync(group, wanted)

    def stop(self) -> None:
        """Stop probing and discard all results, which would be stale if this replica leads again."""
        for key, probe in self._tasks.plans().items():
            self._discard(key, probe, removed=True)
        self._tasks.stop()

    def _discard(self, key: tuple[str, str], probe: ProviderProbe, *, removed: bool) -> None:
        name = key[0]
        self._completed.discard(key)
        if probe.sets_health:
            self.health.pop(name, None)
            self.health_errors.pop(name, None)
        if probe.config is not None:
            if self.replicas is not None:
                self.replicas.forget(probe.url)
            for results in (self._histories, self.failing, self._reported):
                results.pop(name, None)
            if (sample := self.readings.pop(name, None)) and not removed:
                # Keep the timestamp, so that the provider goes stale if the new target never responds.
                self.readings[name] = MetricsSample(sample.number, sample.at, Signals())

    def reported_unhealthy(self) -> frozenset[str]:
        """Return the providers whose own metrics have repeatedly reported them unhealthy."""
        return frozenset(
            name for name, each in self._reported.items() if each.phase is ProviderPhase.DEGRADED
        )

    def has_synced(self) -> bool:
        """Check whether every probe has run at least once."""
        return self._completed.issuperset(self._tasks.plans())

    async def _probe(self, key: tuple[str, str], probe: ProviderProbe) -> float | None:
        """Run one probe, and return a shorter pause if a new provider needs more good ones to be available.

        Requests wait only 30 s for a new server before they go to a paid API.
        """
        name = key[0]
        before = self._summary(name), key in self._completed
        if probe.config is None:
            self._update_health(name, await self._check_health(name, probe), probe)
        else:
            await self._scrape(name, probe, probe.config)
        self._completed.add(key)
        if before != (self._summary(name), True):
            self.on_change()
        health = self.health.get(name) if probe.sets_health else None
        if health is not None and health.phase is ProviderPhase.PENDING and health.successes:
            return min(probe.every_s, HEALTH_EVERY_S)
        return None

    def scrape_errors(self) -> dict[str, str]:
        """Return the scrape error of each provider that has failed several times in a row."""
        return {name: why for name, (why, times) in self.failing.items() if times >= _FAILURE_THRESHOLD}

    def _summary(self, name: str) -> tuple[ProviderPhase | None, int, bool]:
        """Return the parts of a provider's results whose change triggers a reconcile."""
        health, reading = self.health.get(name), self.readings.get(name)
        failed = self.failing.get(name, ("", 0))[1] >= _FAILURE_THRESHOLD
        return health.phase if health else None, reading.number if reading else 0, failed

    async def _check_health(self, name: str, probe: ProviderProbe) -> ProbeResult:
        try:
            async with asyncio.timeout(probe.timeout_s), self._get(probe) as response:
                status = response.status
        except ScrapeRejected:
            self.health_errors[name] = "a Secret key that healthCheck.tls references is missing or invalid"
            return ProbeResult.NO_ANSWER
        except _CONNECTION_ERRORS as error:
            self.health_errors[name] = f"GET {_without_secrets(probe.url)}"
            return _verdict(error)
        if status < _REDIRECTS:
            return ProbeResult.OK
        self.health_errors[name] = f"GET {_without_secrets(probe.url)} returned {status}"
        return ProbeResult.ERROR

    async def _scrape(self, name: str, probe: ProviderProbe, config: MetricsConfig) -> None:
        finder = None if config.per_replica is False else self.replicas
        replicas = await finder.find(probe.url) if finder else Replicas()
        pages = await self._read_replicas(probe, config, replicas.addresses)
        note = replicas.note
        if missing := len(replicas.addresses) - len(pages):
            note = f"{missing} of {len(replicas.addresses)} replicas cannot be read at their pod addresses"
        try:
            # If no replica was found, or none can be read at its pod address, the provider's URL is scraped
            # as a single server.
            pages = pages or {"": await self._read(probe, config)}
        except ScrapeRejected as refused:
            self._record_failure(name, refused.reason)
            # Any other refusal, or a page without metrics, points at the settings and not at the server.
            is_broken = isinstance(refused, _ServerError)
            self._update_health(name, ProbeResult.ERROR if is_broken else ProbeResult.OK, probe)
            return
        except _CONNECTION_ERRORS as error:
            verdict = _verdict(error)
            self._record_failure(name, UNTRUSTED if verdict is ProbeResult.UNTRUSTED else NO_ANSWER)
            self._update_health(name, verdict, probe)
            return
        self.on_scrape("ok")
        self.failing.pop(name, None)
        found = combine(pages.values())
        self._store_sample(name, found, pages, replicas.addresses, note)
        result = ProbeResult.ERROR if found.reports_unhealthy else ProbeResult.OK
        before = self._reported.get(name) or initial_health(self.now())
        self._reported[name] = record_probe(before, result, probe.thresholds, self.now())
        self._update_health(name, ProbeResult.ERROR if found.healthy is False else ProbeResult.OK, probe)

    def _record_failure(self, name: str, why: str) -> None:
        self.on_scrape(why)
        self.failing[name] = (why, self.failing.get(name, ("", 0))[1] + 1)

    def _store_sample(
        self,
        name: str,
        found: ScrapeResult,
        pages: Mapping[str, ScrapeResult],
        ready: Iterable[str],
        note: str,
    ) -> None:
        """Store the result of a scrape as the provider's latest metrics sample.

        If the metrics page has timestamps, the sample is dated by them and not by the scrape. Scraping the
        same timestamp again then adds no new sample.
        """
        before, now, known = self.readings.get(name), self.now(), self._histories.get(name, {})
        at = now if found.sampled_at is None else min(now, found.sampled_at - self.clock_offset())
        is_new = before is None or found.sampled_at is None or before.at != at
        histories = self._histories[name] = {address: known[address] for address in ready if address in known}
        for address, page in pages.items():
            histories[address] = known.get(address, ReplicaHistory()).add(page, now, is_new=is_new)
        if is_new:
            number, signals = (
                before.number + 1 if before else 1,
                with_counters(found.signals, pages, histories),
            )
            counts = found.waiting, found.running or 0, concurrency(pages, histories)
            self.readings[name] = MetricsSample(number, at, signals, *counts, note)

    async def _read_replicas(
        self, probe: ProviderProbe, config: MetricsConfig, addresses: Iterable[str]
    ) -> dict[str, ScrapeResult]:
        """Scrape each replica, and return the parsed metrics of those that answer, by address."""
        pages: dict[str, ScrapeResult] = {}
        turn = asyncio.Semaphore(_REPLICAS_AT_ONCE)

        async def read(address: str) -> None:
            with suppress(ScrapeRejected, *_CONNECTION_ERRORS):
                async with turn:
                    pages[address] = await self._read(probe, config, address)

        await asyncio.gather(*map(read, addresses))
        return dict(sorted(pages.items()))

    async def _read(self, probe: ProviderProbe, config: MetricsConfig, address: str = "") -> ScrapeResult:
        async with asyncio.timeout(probe.timeout_s), self._get(probe, address) as response:
            if (
                response.status >= HTTPStatus.INTERNAL_SERVER_ERROR
                and response.status != HTTPStatus.NOT_IMPLEMENTED
            ):
                raise _ServerError(ScrapeReason.REFUSED)
            if response.status >= _REDIRECTS:
                raise ScrapeRejected(ScrapeReason.REFUSED)
            body = bytearray()
            async for chunk in response.content.iter_any():
                body += chunk
                if len(body) > MAX_BYTES:
                    raise ScrapeRejected(ScrapeReason.OVERSIZED)
        if probe.empty_is_idle and not body.strip():
            return ScrapeResult(Signals(queue=0.0))
        if len(body) > _LARGE:
            return await asyncio.to_thread(read_exposition, bytes(body), config)
        return read_exposition(bytes(body), config)

    @asynccontextmanager
    async def _get(self, probe: ProviderProbe, address: str = "") -> AsyncIterator[aiohttp.ClientResponse]:
        """GET a probe's URL and then its fallbacks, and yield the first response that is not a 404.

        If all are 404, yield the last one.
        """
        urls = urls_to_try(probe.url)
        for url in urls:
            async with self._request(probe, url, address) as response:
                if response.status != HTTPStatus.NOT_FOUND or url == urls[-1]:
                    yield response
                    return

    def _request(
        self, probe: ProviderProbe, url: str, address: str
    ) -> AbstractAsyncContextManager[aiohttp.ClientResponse]:
        """Send a probe's GET request with its credentials, to *url* or to the replica at *address*.

        Redirects are not followed, so a provider cannot point the operator at another URL. A replica gets the
        URL's Host header and, over HTTPS, must have a certificate for the URL's host name.
        """
        headers, context = self._credentials(probe)
        name = None
        if address:
            parts = urlsplit(url)
            user, at, headers["Host"] = parts.netloc.rpartition("@")
            url = parts._replace(netloc=user + at + address).geturl()
            name = parts.hostname if parts.scheme == "https" else None
        return self.http.get(url, allow_redirects=False, headers=headers, ssl=context, server_hostname=name)

    def _credentials(self, probe: ProviderProbe) -> tuple[dict[str, str], ssl.SSLContext | bool]:
        ref = probe.config.bearer_token_secret_ref if probe.config else None
        if ref is None and probe.tls is None:
            return {}, True
        if self.credentials is None:
            raise ScrapeRejected(ScrapeReason.CREDENTIAL_UNUSABLE)
        try:
            headers = {"Authorization": f"Bearer {self.credentials.token(ref)}"} if ref else {}
            return headers, self.credentials.context(probe.tls) if probe.tls else True
        except OSError:
            raise ScrapeRejected(ScrapeReason.CREDENTIAL_UNUSABLE) from None

    def _update_health(self, name: str, verdict: ProbeResult, probe: ProviderProbe) -> None:
        if probe.sets_health:
            before = self.health.get(name) or initial_health(self.now())
            self.health[name] = record_probe(before, verdict, probe.thresholds, self.now())
