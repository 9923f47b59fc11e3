"""Ask the site's own servers which models they have, so that a misspelt name shows in a status."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from http import HTTPStatus

import aiohttp
import msgspec

from grid.contract.inference import without_endpoint
from grid.crd.provider import InferenceProvider
from grid.reconcile.observe.metrics_parser import MAX_BYTES
from grid.reconcile.observe.periodic import PeriodicTasks
from grid.scoring.health import HealthState, ProviderPhase

_EVERY_S = 30.0
_TIMEOUT_S = 5.0
# The list's URL and the provider's generation, so that an edit is checked at once.
_Source = tuple[str, int]


class _Model(msgspec.Struct):
    id: str
    owned_by: str | None = None


class _ModelList(msgspec.Struct):
    data: list[_Model] | None  # null in an Ollama without models


def served_names(body: bytes) -> frozenset[str] | None:
    """Return the names that a `/v1/models` response allows, or None for any. Raises msgspec.DecodeError."""
    models = msgspec.json.decode(body, type=_ModelList).data or []
    if len(models) == 1 and models[0].owned_by in ("llamacpp", "sglang"):  # these ignore a request's model
        return None
    names = {model.id for model in models}
    without_ollama_tag = {name.removesuffix(":latest") for name in names}
    return frozenset(names | without_ollama_tag)


class ModelLister:
    """Reads the lists periodically. served: by provider; one whose list is unknown is absent."""

    def __init__(self, http: aiohttp.ClientSession, random: Callable[[], float]) -> None:
        self.served: dict[str, frozenset[str]] = {}
        self._http = http
        self._tasks: PeriodicTasks[str, _Source] = PeriodicTasks(self._refresh, lambda _: _EVERY_S, random)

    def sync(
        self,
        group: asyncio.TaskGroup,
        providers: Iterable[InferenceProvider],
        health: Mapping[str, HealthState],
    ) -> None:
        """Follow the healthy local servers. Skip those with `auth`, as only the gateway has the token."""
        wanted = {}
        for provider in providers:
            name = provider.metadata.name
            spec = provider.spec
            is_healthy = name in health and health[name].phase is ProviderPhase.AVAILABLE
            if is_healthy and spec.models and spec.backend_kind == "local" and spec.auth is None:
                root = without_endpoint(spec.endpoint).rstrip("/").removesuffix("/v1")
                wanted[name] = (f"{root}/v1/models", provider.metadata.generation)
        for name, source in self._tasks.plans().items():
            if wanted.get(name) != source:
                self.served.pop(name, None)
        self._tasks.sync(group, wanted)

    def stop(self) -> None:
        self._tasks.stop()
        self.served.clear()

    async def _refresh(self, provider: str, source: _Source) -> None:
        names = None
        with suppress(aiohttp.ClientError, OSError, ValueError, RecursionError, msgspec.DecodeError):
            names = await self._read(source[0])
        if names is None:
            self.served.pop(provider, None)
        else:
            self.served[provider] = names

    async def _read(self, url: str) -> frozenset[str] | None:
        async with asyncio.timeout(_TIMEOUT_S), self._http.get(url, allow_redirects=False) as response:
            if response.status != HTTPStatus.OK:
                return None
            body = bytearray()
            async for chunk in response.content.iter_any():
                body += chunk
                if len(body) > MAX_BYTES:
                    return None
        return served_names(bytes(body))
