"""The issuers whose JWTs are accepted, for the `jwt_auth` filter and the short form."""

import re
from typing import Annotated, Literal
from urllib.parse import urlsplit

from pydantic import Field, model_validator

from edge.config.expand import FilePath
from edge.config.proxy_url import ProxySetting
from edge.config.strict import StrictModel

Algorithm = Literal["RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "ES512", "EdDSA"]
Name = Annotated[str, Field(min_length=1, max_length=2048)]
TENANT_CHARACTER = "[A-Za-z0-9._:@|/+-]"
# User names also have other alphabets, and the signs that Entra ID allows, as in a guest's `#EXT#`.
_CLAIMED_TENANT = re.compile(rf"(?:{TENANT_CHARACTER}|['#!^~]|[^\x00-\x7f])+")
_MAX_CLAIMED_BYTES = 128
ClaimPath = Name | Annotated[list[Name], Field(min_length=1)]

_SETTINGS = """
    audiences: the `aud` claim must contain one of these.
    algorithms: the accepted signature algorithms.
    tenant_claim: the claim that names the tenant, or a path to it such as `[kubernetes.io, namespace]`.
    tenant_prefix: put before the claim's value to make the tenant's name.
    tenant_map: the accepted values of the claim, each with its tenant. The first that a token has wins.
    required_claims: a token must meet all of these, such as membership of a group.
    discovery_url: the OIDC discovery document, if it is not under `issuer`.
    jwks_url: where to fetch keys, instead of discovery.
    jwks_file: a file with the JWK Set, instead of discovery. It is reloaded when it changes.
    ca_path: trust this CA for the issuer instead of the system's.
    token_file: a file with a bearer token for the issuer, read before each fetch.
    allow_http: fetch keys from a plain `http://` address. Whoever can alter that traffic can forge tokens.
    proxy: for `https://`, the `http://` proxy to tunnel through, `environment` for HTTPS_PROXY, or `none`. If
        unset, the short form uses `environment` for an issuer without `ca_path`, and the filter uses none.
    leeway_secs: tolerated clock skew, in seconds.
    refresh_secs: seconds between fetches of the keys.
    max_key_age_secs: seconds that the last keys stay valid while the issuer is unreachable.
"""


def secure_url(url: str, *, allow_http: bool = False) -> str:
    """Return *url* if it is safe to fetch signing keys from, or raise ValueError.

    It must use HTTPS and have no user name. Plain HTTP is accepted for loopback, or with *allow_http*.
    """
    parts = urlsplit(url)
    if parts.scheme not in ("http", "https") or not parts.hostname or "@" in parts.netloc:
        raise ValueError("signing keys need an https URL without a user name")
    is_local = parts.hostname in ("localhost", "127.0.0.1", "::1")
    if parts.scheme == "http" and not (is_local or allow_http):
        raise ValueError("signing keys need an https URL; on a network that you trust, set allow_http: true")
    return url


def is_tenant_name(claimed: str) -> bool:
    """Return whether a JWT claim's value has the length and the characters allowed in a tenant name."""
    if not claimed.isprintable() or len(claimed.encode()) > _MAX_CLAIMED_BYTES:
        return False
    return _CLAIMED_TENANT.fullmatch(claimed) is not None


class TenantMapping(StrictModel):
    """An accepted value of the tenant claim.

    value: the claim's value, or one entry of a list such as `groups`.
    tenant: the tenant that it stands for.
    """

    value: Name
    tenant: Annotated[str, Field(pattern=f"^{TENANT_CHARACTER}{{1,128}}$")]


class RequiredClaim(StrictModel):
    """A condition for accepting a token.

    claim: the claim, or a path to it such as `[realm_access, roles]`.
    any_of: the claim must be one of these values, or a list that has one.
    """

    claim: ClaimPath
    any_of: Annotated[list[Name | bool | int], Field(min_length=1)]


class _Settings(StrictModel):
    audiences: list[Name] = Field(default_factory=list)
    algorithms: Annotated[list[Algorithm], Field(min_length=1)] = ["RS256", "ES256"]  # noqa: RUF012 - pydantic copies it
    tenant_claim: ClaimPath = "sub"
    tenant_prefix: Annotated[str, Field(pattern=f"^{TENANT_CHARACTER}{{0,64}}$")] | None = None
    tenant_map: Annotated[list[TenantMapping], Field(min_length=1)] | None = None
    required_claims: list[RequiredClaim] = Field(default_factory=list, max_length=64)
    discovery_url: Name | None = None
    jwks_url: Name | None = None
    jwks_file: FilePath | None = None
    ca_path: FilePath | None = None
    token_file: FilePath | None = None
    allow_http: bool = False
    proxy: ProxySetting | None = None
    leeway_secs: Annotated[int, Field(ge=0, le=300)] = 30
    refresh_secs: Annotated[int, Field(ge=1)] = 300
    max_key_age_secs: Annotated[int, Field(ge=2)] = 86_400

    def check(self, issuer: str) -> None:
        """Raise ValueError if the settings for *issuer* are incomplete, unsafe or in conflict."""
        sources = [source for source in (self.discovery_url, self.jwks_url, self.jwks_file) if source]
        if not self.jwks_file:
            secure_url(self.discovery_url or self.jwks_url or issuer, allow_http=self.allow_http)
        if len(sources) > 1:
            raise ValueError("takes only one of discovery_url, jwks_url, jwks_file")
        if self.jwks_file and (self.ca_path or self.token_file):
            raise ValueError("jwks_file fetches nothing: remove ca_path and token_file")
        if not self.audiences:
            raise ValueError("needs audiences, with at least one entry")
        if self.tenant_map and self.tenant_prefix is not None:
            raise ValueError("takes only one of tenant_prefix, tenant_map")
        if self.max_key_age_secs <= self.refresh_secs:
            raise ValueError("max_key_age_secs must be longer than refresh_secs")


class IssuerOptions(_Settings):
    __doc__ = f"""One of several issuers. It needs `audiences`, and `tenant_prefix` or `tenant_map`.

    issuer: the exact `iss` claim, and the base URL for OIDC discovery.{_SETTINGS}"""

    issuer: Name

    @model_validator(mode="after")
    def _check(self) -> IssuerOptions:
        self.check(self.issuer)
        return self


class Jwt(_Settings):
    __doc__ = f"""Needs `issuer` and `audiences`, or `issuers`. Error statuses: 401, 503.

    issuer: the exact `iss` claim, and the base URL for OIDC discovery.
    issuers: several issuers, each with its own settings.{_SETTINGS}"""

    issuer: Name | None = None
    issuers: Annotated[list[IssuerOptions], Field(max_length=64)] = Field(default_factory=list)

    @model_validator(mode="after")
    def _check(self) -> Jwt:
        if (self.issuer is None) == (not self.issuers):
            raise ValueError("needs exactly one of issuer, issuers")
        if self.issuer is not None:
            self.check(self.issuer)
        elif misplaced := [name for name, default in _Settings() if getattr(self, name) != default]:
            raise ValueError(f"move {', '.join(misplaced)} into each entry of issuers")
        if len({each.issuer for each in self.issuers}) < len(self.issuers):
            raise ValueError("an issuer is listed twice")
        for each in self.issuers if len(self.issuers) > 1 else ():
            if each.tenant_prefix is None and not each.tenant_map:
                raise ValueError(
                    f"{each.issuer} could name another issuer's tenants: give it a tenant_prefix or a "
                    'tenant_map, or allow that with tenant_prefix: ""'
                )
        return self

    @property
    def all_issuers(self) -> list[IssuerOptions]:
        return self.issuers or [IssuerOptions.model_construct(**dict(self))]
