"""Find the models of the providers that set `modelDiscovery`, by reading their servers' lists."""

import asyncio
import base64
import re
import ssl
from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass, field
from urllib.parse import quote

import aiohttp

from grid.contract.overlay import is_identifier
from grid.crd.base import EndpointTls, SecretRef
from grid.crd.network import GridNetwork
from grid.crd.provider import Auth, InferenceProvider
from grid.kube.api import SECRET, KubeApi, KubeError
from grid.reconcile.observe.model_lists import ListedModel, ListUnreadable, list_url, listed_names, read_list
from grid.reconcile.observe.periodic import PeriodicTasks
from grid.reconcile.observe.probe_credentials import ProbeCredentials
from grid.reconcile.observed_state import PROBE_SECRET, SITE_SECRET, DiscoveredModels
from grid.reconcile.provider_settings import DEFAULT_CREDENTIAL_KEY, discovery_error, settings_error
from praxis_frozen import Frozen

EVERY_S = 5.0
MAX_MODELS = 1024
_TOKEN = re.compile(rb"[!-~]+")
_RUNS_AT_VENDOR = re.compile(r":(.+-)?cloud$")
"""Matches the tag of Ollama's paid cloud models, which it lists beside the local ones."""


class _Source(Frozen):
    """The URL and credentials for reading a provider's model list.

    `refusal` is the reason why the list must not be read, or "".
    """

    url: str
    tls: EndpointTls | None
    auth: Auth | None
    refusal: str


def offered_names(models: Iterable[ListedModel]) -> tuple[str, ...]:
    """Return the model names to offer from a server's list, without invalid names and cloud models.

    Raises ListUnreadable if there are too many.
    """
    names = [
        name for name in listed_names(models) if is_identifier(name) and not _RUNS_AT_VENDOR.search(name)
    ]
    if len(names) > MAX_MODELS:
        raise ListUnreadable(f"the server lists more than {MAX_MODELS} models; name yours in spec.models")
    return tuple(sorted(names))


@dataclass(slots=True)
class ModelDiscoverer:
    """Periodically reads the model lists of the providers that set `modelDiscovery`.

    Attributes:
        namespace: The operator's namespace.
        found: The discovered models, by provider name.
    """

    http: aiohttp.ClientSession
    kube: KubeApi
    credentials: ProbeCredentials | None
    namespace: str
    on_change: Callable[[], None]
    random: Callable[[], float]
    every_s: float = EVERY_S
    found: dict[str, DiscoveredModels] = field(default_factory=dict)
    _tasks: PeriodicTasks[str, _Source] = field(init=False)

    def __post_init__(self) -> None:
        self._tasks = PeriodicTasks(self._refresh, lambda _: self.every_s, self.random)

    def sync(
        self,
        group: asyncio.TaskGroup,
        providers: Iterable[InferenceProvider],
        networks: Iterable[GridNetwork],
    ) -> None:
        own_secrets = {(self.namespace, SITE_SECRET), (self.namespace, "grid-swim-key")}
        for network in networks:
            if key := network.spec.tls.swim_key_ref:
                own_secrets.add((key.namespace, key.name))
        wanted = {}
        for provider in providers:
            spec = provider.spec
            if spec.model_discovery is not None and settings_error(provider, self.namespace) is None:
                source = spec.model_discovery.open_ai_models
                url = list_url(source.endpoint or spec.endpoint, source.path)
                refusal = self._refusal(provider, own_secrets)
                wanted[provider.metadata.name] = _Source(url, source.tls, spec.auth, refusal)
        for name in self.found.keys() - wanted.keys():
            del self.found[name]
        self._tasks.sync(group, wanted)

    def stop(self) -> None:
        self._tasks.stop()
        self.found.clear()

    def _refusal(self, provider: InferenceProvider, own_secrets: set[tuple[str, str]]) -> str:
        """Return why a provider's model list must not be read, or "" if it may be.

        Whoever creates a provider chooses its endpoint, so the site's TLS Secret and the gossip key must
        never be sent there.
        """
        if error := discovery_error(provider, self.namespace):
            return error.message
        token = provider.spec.auth.secret_ref if provider.spec.auth else None
        if token is not None and (token.namespace, token.name) in own_secrets:
            return "auth.secretRef names a Secret of the grid itself"
        return ""

    async def _refresh(self, provider: str, source: _Source) -> None:
        before = self.found.get(provider)
        try:
            found = DiscoveredModels(offered_names(await self._read(source)))
        # A server that is down still has its models, so the last known names are kept.
        except ListUnreadable as error:
            found = DiscoveredModels(before.names if before else None, str(error))
        self.found[provider] = found
        if found != before:
            self.on_change()

    async def _read(self, source: _Source) -> list[ListedModel]:
        if source.refusal:
            raise ListUnreadable(source.refusal)
        return await read_list(
            self.http, source.url, await self._headers(source.auth), self._context(source.tls)
        )

    def _context(self, tls: EndpointTls | None) -> ssl.SSLContext | bool:
        if tls is None:
            return True
        if self.credentials is not None:
            with suppress(OSError):
                return self.credentials.context(tls)
        raise ListUnreadable("a Secret key that its tls references is missing or invalid")

    async def _headers(self, auth: Auth | None) -> dict[str, str]:
        """Return the authentication header that the provider's gateway would send, if there is one."""
        if auth is None or auth.manual or auth.secret_ref is None or auth.strategy == "mtls_only":
            return {}
        token = await self._token(auth.secret_ref)
        if auth.strategy == "api_key":
            return {auth.header or "x-api-key": token}
        return {"Authorization": f"Bearer {token}"}

    async def _token(self, ref: SecretRef) -> str:
        """Read a provider's token from the Secret that *ref* refers to. Raises ListUnreadable.

        Errors leave out the Secret's name, in case the token was pasted as the name.
        """
        if self.credentials is not None and (ref.namespace, ref.name) == (self.namespace, PROBE_SECRET):
            with suppress(OSError):
                return self.credentials.token(ref)
        try:
            secret = await self.kube.get(SECRET, quote(ref.name, safe=""), quote(ref.namespace, safe=""))
        except KubeError as error:
            advice = "; let the operator `get` it" if error.is_forbidden else ""
            raise ListUnreadable(f"cannot read the Secret of auth.secretRef: {error.brief}{advice}") from None
        token = base64.b64decode(
            (secret.get("data") or {}).get(ref.key or DEFAULT_CREDENTIAL_KEY, "")
        ).strip()
        if not _TOKEN.fullmatch(token):
            raise ListUnreadable("the key that auth.secretRef names is missing, or not valid in a header")
        return token.decode()
