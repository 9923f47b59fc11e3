"""Map a bearer JWT to a tenant, and strip the token from the request."""

from __future__ import annotations

import re
import ssl
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import ClassVar, Final

from edge.chain import Exchange, Response, Traits, refuse
from edge.filters.context import FilterConfigError, FilterContext
from edge.filters.jwt_auth.keys import SigningKeys, TokenVerifier
from edge.filters.jwt_auth.options import Options

_JWT: Final = re.compile(rb"e[\w-]+\.e[\w-]+\.[\w-]*")  # a JSON object starts with e in base64
_CHALLENGE: Final = ((b"www-authenticate", b"Bearer"),)
_INVALID: Final = ((b"www-authenticate", b'Bearer error="invalid_token"'),)
_CACHE_SIZE: Final = 1024


class _FilterMetadata:
    """Class attributes read by the filter registry and the order check."""

    __slots__ = ()

    config: ClassVar[type[Options]] = Options


@dataclass(frozen=True, slots=True, repr=False)
class JwtAuth(_FilterMetadata):
    """The JWT filter. verified: token -> tenant, expiry, and the fetch time of the keys that verified it."""

    options: Options
    keys: SigningKeys
    verifier: TokenVerifier
    tls: ssl.SSLContext
    now: Callable[[], float]
    wall: Callable[[], float]
    traits: Traits
    verified: dict[bytes, tuple[str, float, float]] = field(default_factory=dict)

    @classmethod
    def build(cls, options: Options, context: FilterContext) -> JwtAuth:
        source = f"{context.filter_id}/{options.issuer} {options.jwks_url}"
        keys = context.state.get_or_create(source, SigningKeys, SigningKeys)
        writes = frozenset[str]() if options.allow_api_keys else frozenset({"tenant"})
        verifier, tls = TokenVerifier(options, keys), _tls_context(options, context)
        return cls(
            options, keys, verifier, tls, context.now, context.wall, Traits(writes=writes, security=True)
        )

    @property
    def followed_by(self) -> str | None:
        return "api_key_auth" if self.options.allow_api_keys else None

    def has_keys(self) -> bool:
        return self.now() - self.keys.fetched_at < self.options.max_key_age_secs

    def on_head(self, exchange: Exchange) -> Response | None:
        fields = exchange.request.fields
        sent = fields.get(b"authorization", b"")
        token = sent[7:].strip() if sent[:7].lower() == b"bearer " else b""
        if token not in self.verified and not _JWT.fullmatch(token):
            if self.options.allow_api_keys:
                return None
            return refuse(exchange, 401, "unauthorized", "A bearer JWT is required.", fields=_CHALLENGE)
        if not self.has_keys():
            return refuse(
                exchange, 503, "auth_unavailable", "Tokens cannot be verified now.", retry_after_s=5
            )
        exchange.tenant = self._tenant(token)
        if exchange.tenant is None:
            return refuse(exchange, 401, "unauthorized", "The token is invalid or expired.", fields=_INVALID)
        for name in [
            name for name, value in fields.items() if name == b"x-api-key" or value.find(token) >= 0
        ]:
            del fields[name]
        return None

    def _tenant(self, token: bytes) -> str | None:
        cached = self.verified.get(token)
        if cached is not None and cached[2] == self.keys.fetched_at:
            return cached[0] if self.wall() < cached[1] else None
        result = self.verifier.verify(token)
        if result is None:
            return None
        if len(self.verified) >= _CACHE_SIZE:
            self.verified.clear()
        self.verified[token] = result[0], result[1], self.keys.fetched_at
        return result[0]


def _tls_context(options: Options, context: FilterContext) -> ssl.SSLContext:
    if options.ca_path is None:
        return ssl.create_default_context()
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    try:
        tls.load_verify_locations(
            cadata=context.files.read(options.ca_path, "ca_path").decode("ascii", "ignore")
        )
    except (ssl.SSLError, ValueError):
        raise FilterConfigError(f"{options.ca_path} holds no PEM certificate", "ca_path") from None
    return tls
