"""Fetch the signing keys of `jwt_auth` filters in the background, each issuer on its own."""

import asyncio
import json
import logging
from collections.abc import Callable
from contextlib import suppress
from urllib.parse import urlsplit

from edge.config.jwt import secure_url
from edge.config.proxy_url import choose_proxy
from edge.filters.jwt_auth.filter import JwtAuth, read_token
from edge.filters.jwt_auth.keys import MAX_BYTES, read_key_set
from edge.filters.jwt_auth.tokens import Issuer
from edge.filters.secret_reader import SecretReader
from edge.server.runtime_config import RuntimeConfig

log = logging.getLogger("edge.jwt")

_TICK_S = 0.5
_TIMEOUT_S = 10.0


def jwt_filters(config: RuntimeConfig | None) -> list[JwtAuth]:
    return [] if config is None else config.filters(JwtAuth)


async def refresh_signing_keys(active: Callable[[], RuntimeConfig | None]) -> None:
    """Keep the JWT signing keys of the active configuration's issuers current, until cancelled."""
    wanted = asyncio.Event()
    issuers: list[tuple[Issuer, Callable[[], float]]] = []
    async with asyncio.TaskGroup() as group:
        while True:
            wanted.clear()
            current = [(issuer, auth.now) for auth in jwt_filters(active()) for issuer in auth.issuers]
            in_use = {id(issuer.keys) for issuer, _ in current}
            # Requests may still wait for the keys of a configuration that a reload has replaced.
            issuers = current + [
                old for old in issuers if old[0].keys.waiters and id(old[0].keys) not in in_use
            ]
            for issuer, now in issuers:
                issuer.keys.wake = wanted.set
                if issuer.keys.is_due(issuer.options.refresh_secs, now()):
                    issuer.keys.is_fetching = True
                    group.create_task(_refresh(issuer, now))
            with suppress(TimeoutError):
                async with asyncio.timeout(_TICK_S):
                    await wanted.wait()


async def _refresh(issuer: Issuer, now: Callable[[], float]) -> None:
    """Fetch an issuer's signing keys once, and release the requests that wait for them.

    A request that began to wait during the fetch may have a token signed with a key that is newer than the
    fetched ones. It is told to check its token again after a successful fetch, and keeps waiting after a
    failed one.
    """
    keys, earlier = issuer.keys, set(issuer.keys.waiters)
    keys.tried_at = now()
    try:
        async with asyncio.timeout(_TIMEOUT_S):
            keys.jwks = read_key_set(await _fetch(issuer))
        keys.fetched_at, keys.has_failed = now(), False
    except Exception as error:  # noqa: BLE001 - no response of an issuer may end the loop
        keys.has_failed = True
        reason = f"{issuer.options.issuer}: {str(error) or 'timed out'}"
        log.warning("cannot fetch signing keys", extra={"reason": reason})
    finally:
        keys.is_fetching = False
    loop = asyncio.get_running_loop()
    for waiter in keys.waiters:  # as callbacks, so that a fault in one request does not end this loop
        if waiter in earlier:
            loop.call_soon(keys.release, waiter, not keys.has_failed)
        elif not keys.has_failed:
            loop.call_soon(keys.release, waiter, None)


async def _fetch(issuer: Issuer) -> bytes:
    options, token = issuer.options, None
    if options.jwks_file is not None:
        return await asyncio.to_thread(SecretReader().read, options.jwks_file, limit=MAX_BYTES)
    if options.token_file is not None:
        token = await asyncio.to_thread(read_token, options.token_file, SecretReader())
    if options.jwks_url is not None:
        return await _get(options.jwks_url, issuer, token)
    url = options.discovery_url or f"{options.issuer.rstrip('/')}/.well-known/openid-configuration"
    found = dict(json.loads(await _get(url, issuer, token)))
    if found.get("issuer") != options.issuer:
        raise ValueError(f"its discovery document names the issuer {found.get('issuer')!r}")
    jwks_url = secure_url(str(found.get("jwks_uri")), allow_http=options.allow_http)
    # The bearer token must not reach a third party. Kubernetes points `jwks_uri` either at its API server's
    # own address, which needs the token and which the cluster's CA verifies, or at a public bucket.
    is_vouched_for = options.ca_path is not None and jwks_url.startswith("https:")
    is_same_origin = urlsplit(jwks_url)[:2] == urlsplit(url)[:2]
    return await _get(jwks_url, issuer, token if is_same_origin or is_vouched_for else None)


def _proxy_for(url: str, issuer: Issuer) -> tuple[str | None, dict[str, str] | None]:
    """Return the URL and headers of the HTTP proxy for fetching *url*, or (None, None) to go direct.

    Only HTTPS URLs use a proxy. The proxy's password goes in a header, because error messages quote the URL.
    """
    parts = urlsplit(url)
    if parts.scheme != "https":
        return None, None
    proxy = choose_proxy(issuer.options.proxy, parts.hostname or "", parts.port or 443, issuer.environ)
    if proxy is None:
        return None, None
    host = f"[{proxy.host}]" if ":" in proxy.host else proxy.host
    headers = {"Proxy-Authorization": proxy.authorization} if proxy.authorization else None
    return f"http://{host}:{proxy.port}", headers


async def _get(url: str, issuer: Issuer, token: str | None) -> bytes:
    import aiohttp  # only gateways with this filter need an HTTP client

    body = bytearray()
    headers = {"authorization": f"Bearer {token}"} if token else None
    proxy, proxy_headers = _proxy_for(url, issuer)
    async with (
        aiohttp.ClientSession() as client,
        client.get(
            url,
            headers=headers,
            ssl=issuer.tls or True,
            allow_redirects=False,
            proxy=proxy,
            proxy_headers=proxy_headers,
        ) as response,
    ):
        if response.status != 200:
            raise ValueError(f"HTTP {response.status} from {url}")
        async for chunk in response.content.iter_any():
            body += chunk
            if len(body) > MAX_BYTES:
                raise ValueError("the response is larger than 1 MiB")
    return bytes(body)
