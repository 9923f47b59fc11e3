"""Map a bearer JWT to a tenant, and strip the token from the request."""

import json
import logging
import re
import ssl
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from typing import ClassVar, Final

from edge.chain import WAIT, Exchange, Response, Traits, refuse
from edge.config.jwt import IssuerOptions
from edge.config.limits import Suspension
from edge.filters.context import FilterContext
from edge.filters.jwt_auth.keys import MAX_BYTES, SigningKeys, read_key_set
from edge.filters.jwt_auth.options import Options
from edge.filters.jwt_auth.tokens import Accepted, Issuer, Refused, TokenVerifier
from edge.filters.secret_reader import FilterConfigError, SecretReader
from edge.filters.suspended_tenants import refuse_if_suspended
from edge.telemetry.jwt_refusals import JwtRefusal
from grid.telemetry.metrics import Counter

log = logging.getLogger("edge.jwt")

_JWT: Final = re.compile(rb"e[\w-]+\.e[\w-]+\.[\w-]*")  # a JSON object starts with e in base64
_BEARER_TOKEN: Final = re.compile(rb"[!-~]+")
_CHALLENGE: Final = ((b"www-authenticate", b"Bearer"),)
_INVALID: Final = ((b"www-authenticate", b'Bearer error="invalid_token"'),)
_CACHE_SIZE: Final = 1024


class _FilterMetadata:
    """A filter's class attributes, such as its options model, which are read when a chain is built."""

    __slots__ = ()

    config: ClassVar[type[Options]] = Options


@dataclass(frozen=True, slots=True, repr=False)
class JwtAuth(_FilterMetadata):
    """Admits a request with a valid JSON Web Token from a trusted issuer, and takes its identity from it.

    retried: the request that has just waited for signing keys, and whether fresh keys arrived.
    explained: the issuers whose unverified addresses have been logged.
    suspended: the tenants whose new limits a rejected reload could not load.
    """

    options: Options
    issuers: list[Issuer]
    verifier: TokenVerifier
    refusals: Counter
    now: Callable[[], float]
    wall: Callable[[], float]
    traits: Traits
    verified: dict[bytes, Accepted] = field(default_factory=dict)
    retried: dict[Exchange, bool] = field(default_factory=dict)
    explained: set[str] = field(default_factory=set)
    suspended: list[Suspension] = field(default_factory=list)

    @classmethod
    def build(cls, options: Options, context: FilterContext) -> JwtAuth:
        issuers: list[Issuer] = []
        for at, each in enumerate(options.all_issuers):
            try:
                issuers.append(_issuer(each, context))
            except FilterConfigError as error:
                if options.issuers:
                    raise FilterConfigError(error.why, "issuers", at, *error.path) from None
                raise
        writes = frozenset[str]() if options.allow_api_keys else frozenset({"tenant"})
        verifier, traits = TokenVerifier(issuers), Traits(writes=writes, security=True)
        return cls(
            options, issuers, verifier, context.metrics.jwt_refusals, context.now, context.wall, traits
        )

    @property
    def followed_by(self) -> str | None:
        return "api_key_auth" if self.options.allow_api_keys else None

    def has_keys(self) -> bool:
        """Return whether the JWT filter has the signing keys that it needs in order to be ready.

        At least one issuer must have keys, and the fetch must have failed for each of the others. So an
        unreachable issuer does not block the rest.
        """
        now = self.now()
        usable = [issuer for issuer in self.issuers if issuer.has_keys(now)]
        failed = [issuer for issuer in self.issuers if issuer.keys.has_failed and not issuer.has_keys(now)]
        return len(usable) > 0 and len(usable) + len(failed) == len(self.issuers)

    def on_head(self, exchange: Exchange) -> Response | None:
        fields = exchange.request.fields
        token = _sent_token(fields)
        accepted = self.verified.get(token)
        if accepted is None and not _JWT.fullmatch(token):
            if self.options.allow_api_keys:
                return None
            self._record(exchange, JwtRefusal.MALFORMED if token else JwtRefusal.NO_TOKEN, None)
            return refuse(exchange, 401, "unauthorized", "A bearer JWT is required.", fields=_CHALLENGE)
        if accepted is None or not self._is_current(accepted):
            result = self.verifier.verify(token, self.now(), self.wall())
            if isinstance(result, Refused):
                return self._refuse(exchange, result.reason, result.issuer)
            if len(self.verified) >= _CACHE_SIZE:
                self.verified.clear()
            accepted = result
            self.verified[token] = result
        exchange.tenant = accepted.tenant
        exchange.token = token
        for name in [
            name for name, value in fields.items() if name == b"x-api-key" or value.find(token) >= 0
        ]:
            del fields[name]
        return refuse_if_suspended(exchange, self.suspended) if self.suspended else None

    def on_recheck(self, exchange: Exchange) -> Response | None:
        token = exchange.token
        if token is None:
            if self.options.allow_api_keys:
                return None
            return refuse(exchange, 401, "unauthorized", "A bearer JWT is required.", fields=_CHALLENGE)
        accepted = self.verified.get(token)
        if accepted is None or not self._is_current(accepted):
            result = self.verifier.verify(token, self.now(), self.wall())
            if isinstance(result, Refused):
                return self._refusal(exchange, result.reason, result.issuer)
            accepted = result
        exchange.tenant = accepted.tenant
        return None

    def _is_current(self, accepted: Accepted) -> bool:
        issuer = accepted.issuer
        return (
            accepted.fetched_at == issuer.keys.fetched_at
            and self.wall() < accepted.expires_at
            and issuer.has_keys(self.now())
        )

    def _refuse(self, exchange: Exchange, reason: JwtRefusal, issuer: Issuer | None) -> Response:
        """Return the error for a refused JWT, or WAIT while the issuer's signing keys are fetched again.

        A token with an unknown key waits, because the issuer may have rotated its keys. Only keys fetched
        after the token arrived prove that its key is unknown (OIDC Core, 10.1.1).
        """
        is_early = reason is JwtRefusal.KEYS_UNAVAILABLE and issuer is not None and not issuer.keys.has_failed
        if issuer is not None and (reason is JwtRefusal.UNKNOWN_KEY or is_early):
            if exchange not in self.retried and issuer.keys.wait(partial(self._retry, exchange)):
                return WAIT
            if not self.retried.get(exchange, False):
                reason = JwtRefusal.KEYS_UNAVAILABLE
        return self._refusal(exchange, reason, issuer)

    def _refusal(self, exchange: Exchange, reason: JwtRefusal, issuer: Issuer | None) -> Response:
        self._record(exchange, reason, issuer)
        if reason is JwtRefusal.KEYS_UNAVAILABLE:
            why = "Tokens cannot be verified now."
            return refuse(exchange, 503, "auth_unavailable", why, retry_after_s=5)
        why = "The token is invalid or expired."
        # This token has a valid signature. Calling it invalid would make the user log in again, which would
        # not help.
        if reason is JwtRefusal.CLAIM_NOT_MET:
            why = "The token lacks a required claim, such as a group."
        elif reason is JwtRefusal.EMAIL_UNVERIFIED and issuer is not None:
            why = "The token's email address is not verified."
            self._explain_unverified(issuer.options.issuer)
        return refuse(exchange, 401, "unauthorized", why, fields=_INVALID)

    def _explain_unverified(self, issuer: str) -> None:
        if issuer not in self.explained:
            self.explained.add(issuer)
            note = (
                "if this issuer's users cannot change their address, admit them with "
                "`required_claims: [{claim: email_verified, any_of: [true, false]}]`"
            )
            log.warning(
                "a token with an unverified email was refused", extra={"issuer": issuer, "note": note}
            )

    def _retry(self, exchange: Exchange, is_current: bool | None) -> None:
        if is_current is not None:
            self.retried[exchange] = is_current
        try:
            exchange.retry_head()
        finally:
            self.retried.pop(exchange, None)

    def _record(self, exchange: Exchange, reason: JwtRefusal, issuer: Issuer | None) -> None:
        """Count a refused JWT in the metrics, and add the reason and the issuer to the access log entry.

        The issuer's name comes from the configuration, never from the token.
        """
        self.refusals.add(str(reason))
        text = f',"auth_error":"{reason}"'
        if issuer is not None:
            text += f',"issuer":{json.dumps(issuer.options.issuer)}'
        exchange.record = partial(str, text)


def _sent_token(fields: dict[bytes, bytes]) -> bytes:
    """Return the client's token from `Authorization: Bearer`, or empty bytes if it sent none.

    Only if there is no Authorization header is `x-api-key` read, where the Anthropic SDK puts its `api_key`.
    """
    sent = fields.get(b"authorization")
    if sent is None:
        return fields.get(b"x-api-key", b"").strip()
    return sent[7:].strip() if sent[:7].lower() == b"bearer " else b""


def read_token(path: str, files: SecretReader) -> str:
    """Read the bearer token that the gateway sends when it fetches a JWT issuer's signing keys.

    Raises FilterConfigError if the file at *path* is unreadable or holds anything but one token.
    """
    token = files.read(path, "token_file").strip()
    if not _BEARER_TOKEN.fullmatch(token):
        raise FilterConfigError(f"{path} must hold only the token, on one line", "token_file")
    return token.decode()


def _issuer(options: IssuerOptions, context: FilterContext) -> Issuer:
    """Build an Issuer, reading its keys from `jwks_file` if that is set.

    Fetched keys survive a reload, unless their source changed. A file is read again.
    """
    if options.jwks_file is not None:
        try:
            jwks = read_key_set(context.files.read(options.jwks_file, "jwks_file", limit=MAX_BYTES))
        except ValueError as error:
            raise FilterConfigError(f"{options.jwks_file}: {error}", "jwks_file") from None
        return Issuer(options, SigningKeys(jwks, context.now()), None, context.environ)
    if options.token_file is not None:
        read_token(options.token_file, context.files)
    source = f"{context.filter_id}/{options.issuer} {options.jwks_url} {options.discovery_url}"
    keys = context.state.get_or_create(source, SigningKeys, SigningKeys)
    return Issuer(options, keys, _tls_context(options.ca_path, context), context.environ)


def _tls_context(ca_path: str | None, context: FilterContext) -> ssl.SSLContext:
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    if ca_path is None:
        tls.load_default_certs()
        return tls
    try:
        tls.load_verify_locations(cadata=context.files.read(ca_path, "ca_path").decode("ascii", "ignore"))
    except ssl.SSLError, ValueError:
        raise FilterConfigError(f"{ca_path} holds no PEM certificate", "ca_path") from None
    return tls
