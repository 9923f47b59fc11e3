"""Options of the `jwt_auth` filter."""

from __future__ import annotations

from typing import Annotated, Literal
from urllib.parse import urlsplit

from pydantic import AfterValidator, Field, model_validator

from edge.config.expand import FilePath
from edge.config.strict import StrictModel

Algorithm = Literal["RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "ES512", "EdDSA"]
Name = Annotated[str, Field(min_length=1, max_length=2048)]


def secure_url(url: str) -> str:
    """Raises ValueError unless keys can be fetched safely from *url*."""
    parts = urlsplit(url)
    is_local = parts.scheme == "http" and parts.hostname in ("localhost", "127.0.0.1", "::1")
    if not (is_local or (parts.scheme == "https" and parts.hostname)) or "@" in parts.netloc:
        raise ValueError("signing keys need an https URL without a user name")
    return url


class Options(StrictModel):
    """Error statuses: 401, 503.

    issuer: the exact `iss` claim, and the base URL for OIDC discovery.
    audiences: the `aud` claim must contain one of these.
    algorithms: the accepted signature algorithms.
    tenant_claim: the top-level claim that names the tenant.
    jwks_url: where to fetch keys, instead of discovery.
    ca_path: trust this CA for the issuer instead of the system's.
    leeway_secs: tolerated clock skew, in seconds.
    refresh_secs: seconds between fetches of the keys.
    max_key_age_secs: seconds that the last keys stay valid while the issuer is unreachable.
    allow_api_keys: pass requests without a JWT to `api_key_auth`, which must come next.
    """

    issuer: Name
    audiences: Annotated[list[Name], Field(min_length=1)]
    algorithms: Annotated[list[Algorithm], Field(min_length=1)] = ["RS256", "ES256"]  # noqa: RUF012 - pydantic copies it
    tenant_claim: Name = "sub"
    jwks_url: Annotated[Name, AfterValidator(secure_url)] | None = None
    ca_path: FilePath | None = None
    leeway_secs: Annotated[int, Field(ge=0, le=300)] = 30
    refresh_secs: Annotated[int, Field(ge=1)] = 300
    max_key_age_secs: Annotated[int, Field(ge=2)] = 86_400
    allow_api_keys: bool = False

    @model_validator(mode="after")
    def _check_key_source(self) -> Options:
        secure_url(self.jwks_url or self.issuer)
        if self.max_key_age_secs <= self.refresh_secs:
            raise ValueError("max_key_age_secs must be longer than refresh_secs")
        return self
