"""Map an API key to a tenant by its SHA-256, and strip the key from the request.

Keys are long and random, so an unsalted hash is enough. Lookup timing reveals nothing about valid keys: an
attacker cannot steer the digest, and the cache of valid headers is hashed with a per-process secret before
any comparison.
"""

import hashlib
import hmac
import math
import os
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from typing import ClassVar, Final

from edge.chain import Exchange, Response, Traits, refuse
from edge.config.limits import Suspension
from edge.filters.api_key_auth.key_file import parse_keys, read_revoked, revocations_file
from edge.filters.api_key_auth.options import MAX_FILE_BYTES, ApiKey, FailureLimit, Options
from edge.filters.api_key_auth.people import person_tenant, read_user_headers, users_file
from edge.filters.context import FilterContext
from edge.filters.secret_reader import FilterConfigError, SecretReader
from edge.filters.suspended_tenants import refuse_if_suspended
from edge.filters.token_bucket import TokenBuckets, address_key, token_buckets

_AUTHORIZATION: Final = b"authorization"
_BEARER: Final = b"Bearer "  # the usual spelling
_sha256: Final = hashlib.sha256
_MAX_KEY: Final = 512  # bytes; longer values are not hashed at all
_X_API_KEY: Final = b"x-api-key"
_MIN_SEARCHED_KEY: Final = 8  # bytes; a shorter key occurs in unrelated headers by chance
_MAX_ADDRESSES: Final = 100_000
_IPV6_HOST_BITS: Final = 64
_CHALLENGE: Final = ((b"www-authenticate", b"Bearer"),)
_CACHE_SIZE: Final = 1024


class _FilterMetadata:
    """A filter's class attributes, such as its options model, which are read when a chain is built."""

    __slots__ = ()

    config: ClassVar[type[Options]] = Options
    traits: ClassVar[Traits] = Traits(writes=frozenset({"tenant"}), security=True)


@dataclass(frozen=True, slots=True, repr=False)
class ApiKeyAuth(_FilterMetadata):
    """The API key filter.

    tenants: tenant by key digest.
    is_bearer: True if clients send the key as `Authorization: Bearer`.
    filter_id: identifies the filter across reloads.
    file_digests: the SHA-256 digests of the keys that came from the key file.
    limits: (expiry in Unix seconds, allowed models) by key digest, for the keys that have either limit.
    user_headers: the header that names the person, by the digest of each key that several people use.
    known: bounded cache of (tenant, key, digest) by valid header value, dropped on reload.
    suspended: the tenants whose new limits a rejected reload could not load.
    """

    tenants: dict[bytes, str]
    header: bytes
    is_bearer: bool
    demo_tenant: str | None
    filter_id: str
    file_digests: frozenset[bytes]
    failure_limit: FailureLimit
    blocks_addresses: bool
    failures: TokenBuckets
    limits: dict[bytes, tuple[float, frozenset[str] | None]]
    wall: Callable[[], float]
    file: str | None = None
    user_headers: dict[bytes, bytes] = field(default_factory=dict)
    known: dict[bytes, tuple[str, bytes, bytes]] = field(default_factory=dict)
    suspended: list[Suspension] = field(default_factory=list)

    @classmethod
    def build(cls, options: Options, context: FilterContext) -> ApiKeyAuth:
        if options.file:
            context.files.watch_optional(revocations_file(options.file))
        in_file = _read(context, options.file) if options.file else []
        revoked: set[str] = read_revoked(options.file, context.files) if options.file else set()
        in_file = [key for key in in_file if key.sha256 not in revoked]
        keys = [key for key in options.keys if key.sha256 not in revoked] + in_file
        header = options.header.lower().encode()
        limit = options.failure_limit
        return cls(
            tenants=_by_digest(keys),
            header=header,
            is_bearer=header == _AUTHORIZATION,
            demo_tenant=options.demo_tenant,
            filter_id=context.filter_id,
            file_digests=frozenset(_by_digest(in_file)),
            failure_limit=limit,
            blocks_addresses=limit.block_address,
            failures=token_buckets(context, context.filter_id, limit.rate, limit.burst, _MAX_ADDRESSES),
            limits=_limits(keys),
            wall=context.wall,
            file=options.file,
            user_headers=_user_headers(context, options.file) if options.file else {},
        )

    def revoke(self, digests: Iterable[bytes]) -> None:
        """Stop accepting the keys with these SHA-256 digests. Call this on the event loop's thread."""
        for digest in digests:
            self.tenants.pop(digest, None)
        self.known.clear()

    def on_head(self, exchange: Exchange) -> Response | None:
        fields = exchange.request.fields
        sent = fields.pop(self.header, None)
        # Whichever header holds the key, the other one is a client credential too.
        other = fields.pop(_X_API_KEY if self.is_bearer else _AUTHORIZATION, None)
        if sent is None and other is not None and self.is_bearer:
            sent = _BEARER + other
        if sent is None:
            return self._without_key(exchange)
        match = self.known.get(sent) or self._look_up(sent)
        if match is None or (self.blocks_addresses and self._is_blocked(exchange)):
            return self._reject(exchange)
        tenant, key, digest = match
        exchange.tenant = tenant
        exchange.api_key = digest
        _strip_key(fields, key)
        if self.user_headers and digest in self.user_headers:
            refusal = _name_person(exchange, tenant, self.user_headers[digest])
            if refusal is not None:
                return refusal
        if self.suspended:
            refusal = refuse_if_suspended(exchange, self.suspended)
            if refusal is not None:
                return refusal
        return self._apply_limits(exchange, digest) if self.limits else None

    def on_recheck(self, exchange: Exchange) -> Response | None:
        digest = exchange.api_key
        if digest is None:
            return self._without_key(exchange)
        tenant = self.tenants.get(digest)
        if tenant is None or tenant != exchange.key_tenant:  # otherwise the request stays its person's
            exchange.tenant, exchange.key_tenant = tenant, None
        if tenant is None:
            return refuse(exchange, 401, "unauthorized", fields=_CHALLENGE)
        return self._apply_limits(exchange, digest)

    def _apply_limits(self, exchange: Exchange, digest: bytes) -> Response | None:
        limits = self.limits.get(digest)
        if limits is None:
            exchange.key_models = None
            return None
        expires_at, models = limits
        if self.wall() >= expires_at:
            return refuse(exchange, 401, "unauthorized", "The API key has expired.", fields=_CHALLENGE)
        exchange.key_models = models
        return None

    def _without_key(self, exchange: Exchange) -> Response | None:
        if exchange.tenant is not None:  # jwt_auth has accepted a token
            return None
        if self.demo_tenant is None or not _is_loopback(exchange.peer.address):
            return refuse(exchange, 401, "unauthorized", fields=_CHALLENGE)
        exchange.tenant = self.demo_tenant
        return None

    def _is_blocked(self, exchange: Exchange) -> bool:
        client = address_key(exchange.address, _IPV6_HOST_BITS)
        return self.failures.is_empty(client, self.failure_limit.rate, exchange.started_at)

    def _reject(self, exchange: Exchange) -> Response:
        """Count a wrong API key, and return a 401, or a 429 once the client address is over its limit."""
        limit = self.failure_limit
        client = address_key(exchange.address, _IPV6_HOST_BITS)
        if self.failures.take(client, limit.rate, limit.burst, _MAX_ADDRESSES, exchange.started_at) >= 0:
            return refuse(exchange, 401, "unauthorized", fields=_CHALLENGE)
        message = "Too many incorrect API keys from this address."
        return refuse(exchange, 429, "rate_limit_exceeded", message, retry_after_s=math.ceil(1 / limit.rate))

    def _look_up(self, sent: bytes) -> tuple[str, bytes, bytes] | None:
        """Return (tenant, key, digest) for a header value, or None if the key is unknown."""
        key = sent
        if self.is_bearer:
            if not sent.startswith(_BEARER) and sent[:7].lower() != b"bearer ":
                return None
            key = sent[7:]
        key = key.strip()
        if not key or len(key) > _MAX_KEY:
            return None
        digest = _sha256(key).digest()
        tenant = self.tenants.get(digest)
        if tenant is None:
            return None
        if len(self.known) >= _CACHE_SIZE:
            self.known.clear()
        self.known[sent] = tenant, key, digest
        return tenant, key, digest


def _name_person(exchange: Exchange, key_tenant: str, header: bytes) -> Response | None:
    """Make the person in *header* the request's tenant, and keep the address from the upstream."""
    sent = exchange.request.fields.pop(header, None)
    if sent is None:
        return None
    person = person_tenant(key_tenant, sent)
    if person is None:
        why = f"The header {header.decode()} must have one email address or user name."
        return refuse(exchange, 400, "invalid_user", why)
    exchange.tenant, exchange.key_tenant = person, key_tenant
    return None


def _user_headers(context: FilterContext, file: str) -> dict[bytes, bytes]:
    context.files.watch_optional(users_file(file))
    headers = read_user_headers(file, SecretReader())
    return {bytes.fromhex(digest): header.lower().encode() for digest, header in headers.items()}


def _strip_key(fields: dict[bytes, bytes], key: bytes) -> None:
    """Remove every request header whose value contains the client's API key.

    A key shorter than 8 bytes can occur in a header by chance, so it must equal the whole value.
    """
    size = len(key)
    repeats: tuple[bytes, ...] = ()
    for name, value in fields.items():
        if len(value) >= size and (key in value if size >= _MIN_SEARCHED_KEY else value == key):
            repeats += (name,)
    for name in repeats:
        del fields[name]


def _by_digest(keys: Iterable[ApiKey]) -> dict[bytes, str]:
    """Index tenants by key digest. Raises FilterConfigError if two tenants share a key."""
    tenants: dict[bytes, str] = {}
    for key in keys:
        digest = bytes.fromhex(key.sha256)
        known = tenants.setdefault(digest, key.tenant)
        if not hmac.compare_digest(known, key.tenant):
            why = f"one key belongs to two tenants: see the entries whose sha256 starts with {key.sha256[:8]}"
            raise FilterConfigError(why, "keys")  # this is logged, so it names no tenant
    return tenants


def _limits(keys: Iterable[ApiKey]) -> dict[bytes, tuple[float, frozenset[str] | None]]:
    limits: dict[bytes, tuple[float, frozenset[str] | None]] = {}
    for key in keys:
        if key.expires is not None or key.models is not None:
            models = None if key.models is None else frozenset(key.models)
            limits[bytes.fromhex(key.sha256)] = (key.expires_at, models)
    return limits


def _read(context: FilterContext, file: str) -> list[ApiKey]:
    is_shared = _share(context, file)
    try:
        content = context.files.read(file, "file", limit=MAX_FILE_BYTES)
    except FilterConfigError as unreadable:
        # A shared key file may be missing on a new gateway, because the first sync with the store creates it.
        if is_shared and not os.path.lexists(file):
            return []
        hint = "" if os.path.lexists(file) else "; `praxis-edge key create NAME` creates it"
        raise FilterConfigError(unreadable.why + hint, "file") from None
    return parse_keys(content, file)


def _share(context: FilterContext, file: str) -> bool:
    """Register the key file for sharing between gateways through the store, if that is configured.

    Returns whether the keys are shared. Raises FilterConfigError if the file cannot be shared.
    """
    if context.store is None or context.store[1].settings.keys_secret is None:
        return False
    plan = context.store[1]
    if plan.keys_file is not None and plan.keys_file != file:
        raise FilterConfigError(
            f"store.keys_secret_file shares one key file, and that is {plan.keys_file}", "file"
        )
    if not os.access(revocations_file(file).parent, os.W_OK):
        raise FilterConfigError(f"store.keys_secret_file needs {file} in a writable directory", "file")
    imported = plan.settings.options.keys_import_file
    # Reading the import file here validates it, and makes a later change to it reload the configuration.
    if imported is not None:
        parse_keys(context.files.read(imported, "file", limit=MAX_FILE_BYTES), imported)
    plan.keys_file = file
    return True


def _is_loopback(address: str) -> bool:
    """Test a peer address for loopback. IPv4-mapped addresses (`::ffff:127…`) do not count."""
    return address.startswith("127.") or address == "::1"
