"""An issuer's signing keys, and token verification with PyJWT. `edge.server.jwks_refresh` fetches them."""

from __future__ import annotations

import math
import re
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from edge.filters.jwt_auth.options import Options

RETRY_S = 5.0
"""The shortest time between fetches that a failure or an unknown key ID can cause."""
_MAX_KEYS = 100
_TENANT = re.compile(r"[A-Za-z0-9._:@|/+-]{1,128}")


@dataclass(slots=True)
class SigningKeys:
    """The last fetched JWK Set, which survives reloads. Times are monotonic seconds."""

    jwks: tuple[dict[str, Any], ...] = ()
    fetched_at: float = -math.inf
    tried_at: float = -math.inf
    wants_refresh: bool = True

    def is_due(self, refresh_s: float, now: float) -> bool:
        return now - self.tried_at >= (min(RETRY_S, refresh_s) if self.wants_refresh else refresh_s)

    def replace(self, document: dict[str, Any], now: float) -> None:
        """Activate a JWK Set. An empty one revokes every key. Raises ValueError if it is malformed."""
        keys = document.get("keys")
        if not isinstance(keys, list) or len(keys) > _MAX_KEYS:
            raise ValueError(f"expected a JWK Set of at most {_MAX_KEYS} keys")
        self.jwks = tuple(key for key in keys if isinstance(key, dict) and key.get("use", "sig") == "sig")
        self.fetched_at = now


class TokenVerifier:
    def __init__(self, options: Options, keys: SigningKeys) -> None:
        import jwt  # gateways without this filter do not pay for its start-up time and memory

        self._jwt, self._options, self._keys = jwt, options, keys

    def verify(self, token: bytes) -> tuple[str, float] | None:
        """Return a valid token's tenant and its expiry in Unix seconds."""
        jwt, options = self._jwt, self._options
        with suppress(jwt.PyJWTError, ValueError, TypeError, KeyError, OverflowError, RecursionError):
            header = jwt.get_unverified_header(token)
            if header["alg"] not in options.algorithms:
                return None
            claims = jwt.decode(
                token,
                jwt.PyJWK(self._find_key(header.get("kid"), header["alg"]), header["alg"]),
                algorithms=options.algorithms,
                audience=options.audiences,
                issuer=options.issuer,
                leeway=options.leeway_secs,
                options={"require": ["exp"], "enforce_minimum_key_length": True},
            )
            if _TENANT.fullmatch(tenant := claims[options.tenant_claim]):
                return tenant, float(claims["exp"]) + options.leeway_secs
        return None

    def _find_key(self, key_id: str | None, algorithm: str) -> dict[str, Any]:
        """Raises KeyError, and asks for a refresh, since the issuer may have rotated its keys."""
        for key in self._keys.jwks:
            if key_id in (None, key.get("kid")) and key.get("alg", algorithm) == algorithm:
                return key
        self._keys.wants_refresh = True
        raise KeyError(key_id)
