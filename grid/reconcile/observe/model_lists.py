"""Read servers' model lists, so that a provider's status can report a misspelt model name."""

import asyncio
import ssl
from collections.abc import Callable, Iterable, Mapping, Sequence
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
type _Source = tuple[str, int]


class ListedModel(msgspec.Struct):
    id: str
    owned_by: str | None = None


class _ModelList(msgspec.Struct):
    data: list[ListedModel] | None  # null in an Ollama without models


class ListUnreadable(Exception):
    """A server's model list could not be read. The message says why, and never quotes the server."""


def list_url(endpoint: str, path: str = "/v1/models") -> str:
    """Return the URL of a model list. As in an OpenAI client, *endpoint* may already end in /v1."""
    base = without_endpoint(endpoint).rstrip("/")
    path = "/" + path.lstrip("/")
    return (base.removesuffix("/v1") if path.startswith("/v1/") else base) + path


async def read_list(
    http: aiohttp.ClientSession, url: str, headers: Mapping[str, str], tls: ssl.SSLContext | bool = True
) -> list[ListedModel]:
    """Fetch and parse the OpenAI model list at *url*. Raises ListUnreadable.

    Redirects are not followed, because that would send the token to another URL.
    """
    body = bytearray()
    try:
        async with (
            asyncio.timeout(_TIMEOUT_S),
            http.get(url, allow_redirects=False, headers=headers, ssl=tls) as response,
        ):
            if response.status != HTTPStatus.OK:
                raise ListUnreadable(f"the server answers with status {response.status}")
            async for chunk in response.content.iter_any():
                body += chunk
                if len(body) > MAX_BYTES:
                    raise ListUnreadable("the list exceeds 1 MiB")
    except aiohttp.ClientSSLError:
        raise ListUnreadable("the TLS handshake fails") from None
    except aiohttp.ClientError, OSError, ValueError:
        raise ListUnreadable("the server does not answer") from None
    return parse_list(bytes(body))


def parse_list(body: bytes) -> list[ListedModel]:
    """Parse the body of an OpenAI model list. Raises ListUnreadable if it is not one."""
    try:
        return msgspec.json.decode(body, type=_ModelList).data or []
    except msgspec.DecodeError, ValueError, RecursionError:
        raise ListUnreadable("the answer is not an OpenAI model list") from None


def served_names(models: Sequence[ListedModel]) -> frozenset[str] | None:
    """Return the model names that a server with this list accepts, or None if it accepts any name."""
    # llama.cpp and SGLang with a single model ignore the model name in a request, so any name works.
    if len(models) == 1 and models[0].owned_by in ("llamacpp", "sglang"):
        return None
    return listed_names(models)


def listed_names(models: Iterable[ListedModel]) -> frozenset[str]:
    """Return the listed model names, each also without a `:latest` tag, which Ollama accepts too."""
    names = {model.id for model in models}
    without_ollama_tag = {name.removesuffix(":latest") for name in names}
    return frozenset(names | without_ollama_tag)


class ModelLister:
    """Periodically reads the model lists of the healthy local providers.

    `served` maps each provider to the names that its server accepts, and omits those whose list is unknown.
    """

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
        """Start and stop polling, so that only healthy local servers that declare `models` are asked.

        Servers with `auth` are skipped, because only the gateway has the token.
        """
        wanted = {}
        for provider in providers:
            name = provider.metadata.name
            spec = provider.spec
            is_healthy = name in health and health[name].phase is ProviderPhase.AVAILABLE
            if is_healthy and spec.models and spec.kind == "local" and spec.auth is None:
                wanted[name] = (list_url(spec.endpoint), provider.metadata.generation)
        for name, source in self._tasks.plans().items():
            if wanted.get(name) != source:
                self.served.pop(name, None)
        self._tasks.sync(group, wanted)

    def stop(self) -> None:
        self._tasks.stop()
        self.served.clear()

    async def _refresh(self, provider: str, source: _Source) -> None:
        names = None
        with suppress(ListUnreadable):
            names = served_names(await read_list(self._http, source[0], {}))
        if names is None:
            self.served.pop(provider, None)
        else:
            self.served[provider] = names
