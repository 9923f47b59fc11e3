"""Verify a token with PyJWT and find its tenant, or say why it is refused."""

import ssl
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from edge.config.jwt import IssuerOptions, RequiredClaim, is_tenant_name
from edge.filters.jwt_auth.keys import Jwk, SigningKeys
from edge.telemetry.jwt_refusals import JwtRefusal
from praxis_frozen import Frozen

_MAX_TRIED_KEYS = 8  # a token without a key ID fits every key
_BY_CLAIM = {"aud": JwtRefusal.WRONG_AUDIENCE, "exp": JwtRefusal.NO_EXPIRY}


@dataclass(frozen=True, slots=True, repr=False)
class Issuer:
    """A trusted JWT issuer, with its settings and signing keys.

    `tls` is None if the keys come from a file. `environ` holds the environment variables, which may name a
    proxy.
    """

    options: IssuerOptions
    keys: SigningKeys
    tls: ssl.SSLContext | None
    environ: Mapping[str, str]

    def has_keys(self, now: float) -> bool:
        return now - self.keys.fetched_at < self.options.max_key_age_secs


@dataclass(frozen=True, slots=True, repr=False)
class Accepted:
    """A verified token and its tenant.

    `expires_at` is in Unix seconds and includes the leeway. `fetched_at` is when the keys that verified it
    were fetched.
    """

    issuer: Issuer
    tenant: str
    expires_at: float
    fetched_at: float


class Refused(Frozen):
    """The reason why a token is invalid, with the configured issuer that it names, if any."""

    reason: JwtRefusal
    issuer: Issuer | None = None


class TokenVerifier:
    def __init__(self, issuers: list[Issuer]) -> None:
        import jwt  # gateways without this filter do not pay for its start-up time and memory

        self._jwt = jwt
        self._issuers = {issuer.options.issuer: issuer for issuer in issuers}
        self._errors = (jwt.PyJWTError, ValueError, TypeError, KeyError, OverflowError, RecursionError)

    def verify(self, token: bytes, now: float, wall: float) -> Accepted | Refused:
        """Verify a JWT against the issuer that it names, and return its tenant or why it is refused.

        *now* is in monotonic seconds, and *wall* in Unix seconds.
        """
        try:
            parts = self._jwt.decode_complete(token, options={"verify_signature": False})
        except self._errors:
            return Refused(JwtRefusal.MALFORMED)
        header, claims = parts["header"], parts["payload"]
        issuer = self._issuers.get(claims["iss"]) if isinstance(claims.get("iss"), str) else None
        if issuer is None:
            return Refused(JwtRefusal.UNKNOWN_ISSUER)
        options = issuer.options
        if "crit" in header:  # RFC 7515, 4.1.11: no extension is understood
            return Refused(JwtRefusal.MALFORMED, issuer)
        if header.get("alg") not in options.algorithms:
            return Refused(JwtRefusal.ALGORITHM_NOT_ALLOWED, issuer)
        # Expiry is checked before the signature. An old token may be signed with a key that the issuer has
        # retired, and that unknown key would cause a needless fetch of the key set.
        if isinstance(claims.get("exp"), int | float) and claims["exp"] <= wall - options.leeway_secs:
            return Refused(JwtRefusal.EXPIRED, issuer)
        if not issuer.has_keys(now):
            return Refused(JwtRefusal.KEYS_UNAVAILABLE, issuer)
        reason = self._check(token, header.get("kid"), header["alg"], issuer)
        if reason is None and not all(_meets(claims, each) for each in options.required_claims):
            reason = JwtRefusal.CLAIM_NOT_MET
        tenant = reason or _tenant(claims, options)
        if isinstance(tenant, JwtRefusal):
            return Refused(tenant, issuer)
        expires_at = min(int(claims["exp"]), 2**53) + options.leeway_secs
        return Accepted(issuer, tenant, float(expires_at), issuer.keys.fetched_at)

    def _check(self, token: bytes, key_id: str | None, algorithm: str, issuer: Issuer) -> JwtRefusal | None:
        """Verify the token with each of the issuer's keys that fits; return the refusal, or None if valid.

        Several keys can fit, because key IDs are optional and keys of different types may share one.
        """
        named = [key for key in issuer.keys.jwks if key_id in (None, key.get("kid"))]
        fitting = [key for key in named if key.get("alg", algorithm) == algorithm][:_MAX_TRIED_KEYS]
        reason = JwtRefusal.UNUSABLE_KEY
        for key in fitting:
            found = self._decode(token, key, algorithm, issuer.options)
            if found is JwtRefusal.BAD_SIGNATURE:
                reason = found
            elif found is not JwtRefusal.UNUSABLE_KEY:
                return found
        return reason if named and key_id is not None else JwtRefusal.UNKNOWN_KEY

    def _decode(self, token: bytes, key: Jwk, algorithm: str, options: IssuerOptions) -> JwtRefusal | None:
        jwt = self._jwt
        try:
            public = jwt.PyJWK(key, algorithm)
        except self._errors:
            return JwtRefusal.UNUSABLE_KEY
        try:
            jwt.decode(
                token,
                public,
                algorithms=options.algorithms,
                audience=options.audiences,
                issuer=options.issuer,
                leeway=options.leeway_secs,
                options={"require": ["exp"], "enforce_minimum_key_length": True},
            )
        except jwt.MissingRequiredClaimError as error:
            return _BY_CLAIM.get(error.claim, JwtRefusal.MALFORMED)
        except self._errors as error:
            by_error: dict[type, JwtRefusal] = {
                jwt.InvalidSignatureError: JwtRefusal.BAD_SIGNATURE,
                jwt.InvalidKeyError: JwtRefusal.UNUSABLE_KEY,
                jwt.ExpiredSignatureError: JwtRefusal.EXPIRED,
                jwt.ImmatureSignatureError: JwtRefusal.NOT_YET_VALID,
                jwt.InvalidAudienceError: JwtRefusal.WRONG_AUDIENCE,
            }
            return by_error.get(type(error), JwtRefusal.MALFORMED)
        return None


def _values(claims: dict[str, Any], path: str | list[str]) -> list[Any]:
    """Return the JWT claim at *path* as a list: its entries, its single value, or empty if it is absent."""
    claim: Any = claims
    for name in [path] if isinstance(path, str) else path:
        claim = claim.get(name) if isinstance(claim, dict) else None
    if claim is None:
        return []
    return claim if isinstance(claim, list) else [claim]


def _meets(claims: dict[str, Any], required: RequiredClaim) -> bool:
    accepted = [(type(value), value) for value in required.any_of]  # in Python, 1 equals True
    values = _values(claims, required.claim)
    if required.claim in ("email_verified", ["email_verified"]):  # which some issuers omit, or send as text
        values = [*values, any(value is True or value == "true" for value in values)]
    return any((type(value), value) in accepted for value in values)


def _is_unverified_email(claims: dict[str, Any], options: IssuerOptions) -> bool:
    """Return whether the tenant would be an address that its user may have chosen freely."""
    if options.tenant_claim not in ("email", ["email"]):
        return False
    if any(each.claim in ("email_verified", ["email_verified"]) for each in options.required_claims):
        return False
    return claims.get("email_verified") in (False, "false")  # Cognito sends a string


def _tenant(claims: dict[str, Any], options: IssuerOptions) -> str | JwtRefusal:
    values = _values(claims, options.tenant_claim)
    if not values:
        return JwtRefusal.TENANT_MISSING
    if _is_unverified_email(claims, options):
        return JwtRefusal.EMAIL_UNVERIFIED
    if options.tenant_map is not None:
        held = {value for value in values if isinstance(value, str)}
        mapped = (each.tenant for each in options.tenant_map if each.value in held)
        return next(mapped, JwtRefusal.TENANT_NOT_MAPPED)
    if len(values) > 1:
        return JwtRefusal.TENANT_AMBIGUOUS
    if not isinstance(values[0], str) or not is_tenant_name(values[0]):
        return JwtRefusal.TENANT_INVALID
    return (options.tenant_prefix or "") + values[0]
