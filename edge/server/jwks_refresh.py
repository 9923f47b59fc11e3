"""Fetch the signing keys of `jwt_auth` filters in the background, so that no request waits for an issuer."""

from __future__ import annotations

import asyncio
import json
import logging
from collections.abc import Callable
from typing import Any

from edge.filters.jwt_auth.filter import JwtAuth
from edge.filters.jwt_auth.options import secure_url
from edge.server.runtime_config import RuntimeConfig

log = logging.getLogger("edge.jwt")

_TICK_S = 0.5
_TIMEOUT_S = 10.0
_MAX_BYTES = 1024 * 1024


def jwt_filters(config: RuntimeConfig | None) -> list[JwtAuth]:
    chains = config.chains.values() if config is not None else ()
    return [step.filter for chain in chains for step in chain.steps if isinstance(step.filter, JwtAuth)]


async def refresh_signing_keys(active: Callable[[], RuntimeConfig | None]) -> None:
    """Keep the active configuration's keys current until cancelled."""
    while True:
        await asyncio.gather(*map(_refresh, jwt_filters(active())), asyncio.sleep(_TICK_S))


async def _refresh(auth: JwtAuth) -> None:
    keys, options = auth.keys, auth.options
    if not keys.is_due(options.refresh_secs, auth.now()):
        return
    keys.tried_at, keys.wants_refresh = auth.now(), False
    try:
        async with asyncio.timeout(_TIMEOUT_S):
            keys.replace(await _get_json(options.jwks_url or await _discover(auth), auth), auth.now())
    except Exception as error:  # noqa: BLE001 - no response of an issuer may end the loop
        keys.wants_refresh = True
        log.warning(
            "cannot fetch signing keys", extra={"reason": f"{options.issuer}: {str(error) or 'timed out'}"}
        )


async def _discover(auth: JwtAuth) -> str:
    issuer = auth.options.issuer
    found = await _get_json(f"{issuer.rstrip('/')}/.well-known/openid-configuration", auth)
    if found.get("issuer") != issuer:
        raise ValueError(f"its discovery document names the issuer {found.get('issuer')!r}")
    return secure_url(str(found.get("jwks_uri")))


async def _get_json(url: str, auth: JwtAuth) -> dict[str, Any]:
    import aiohttp  # only gateways with this filter need an HTTP client

    body = bytearray()
    async with (
        aiohttp.ClientSession() as client,
        client.get(url, ssl=auth.tls, allow_redirects=False) as response,
    ):
        if response.status != 200:
            raise ValueError(f"HTTP {response.status}")
        async for chunk in response.content.iter_any():
            body += chunk
            if len(body) > _MAX_BYTES:
                raise ValueError("the response is larger than 1 MiB")
    return dict(json.loads(body))
