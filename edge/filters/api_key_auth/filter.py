"""Map an API key to a tenant by its SHA-256, and strip the key from the request.

Keys are long and random, so an unsalted hash is enough. Lookup timing reveals nothing about valid keys: an
attacker cannot steer the digest, and the cache of valid headers is hashed with a per-process secret before
any comparison.
"""

from __future__ import annotations

import hashlib
import hmac
import json
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import ClassVar, Final

from pydantic import ValidationError

from edge.chain import Exchange, Response, Traits, refuse
from edge.filters.api_key_auth.options import ApiKey, KeyFile, Options
from edge.filters.context import FilterConfigError, FilterContext

_AUTHORIZATION: Final = b"authorization"
_BEARER: Final = b"Bearer "  # the usual spelling
_sha256: Final = hashlib.sha256
_MAX_KEY: Final = 512  # bytes; longer values are not hashed at all
_CHALLENGE: Final = ((b"www-authenticate", b"Bearer"),)
_CACHE_SIZE: Final = 1024


class _FilterMetadata:
    """Class attributes read by the filter registry and the order check."""

    __slots__ = ()

    config: ClassVar[type[Options]] = Options
    traits: ClassVar[Traits] = Traits(writes=frozenset({"tenant"}), security=True)


@dataclass(frozen=True, slots=True, repr=False)
class ApiKeyAuth(_FilterMetadata):
    """The API key filter.

    tenants: tenant by key digest.
    is_bearer: the key is sent as `Authorization: Bearer`.
    filter_id: identifies the filter across reloads.
    file_digests: the keys that came from the key file.
    known: bounded cache of tenant by valid header value, dropped on reload.
    """

    tenants: dict[bytes, str]
    header: bytes
    is_bearer: bool
    demo_tenant: str | None
    filter_id: str
    file_digests: frozenset[bytes]
    known: dict[bytes, str] = field(default_factory=dict)

    @classmethod
    def build(cls, options: Options, context: FilterContext) -> ApiKeyAuth:
        in_file = _read(context, options.file) if options.file else []
        tenants, header = _by_digest([*options.keys, *in_file]), options.header.lower().encode()
        file_digests = frozenset(_by_digest(in_file))
        return cls(
            tenants, header, header == _AUTHORIZATION, options.demo_tenant, context.filter_id, file_digests
        )

    def revoke(self, digests: Iterable[bytes]) -> None:
        """Stop accepting these keys. Call it on the event loop's thread."""
        for digest in digests:
            self.tenants.pop(digest, None)
        self.known.clear()

    def on_head(self, exchange: Exchange) -> Response | None:
        fields = exchange.request.fields
        sent = fields.pop(self.header, None)
        if not self.is_bearer:
            fields.pop(_AUTHORIZATION, None)  # never forward a client's credential
        tenant = None
        if sent is not None:
            tenant = self.known.get(sent) or self._tenant(sent)
        elif self.demo_tenant is not None and _is_loopback(exchange.peer.address):
            tenant = self.demo_tenant
        if tenant is None:
            return refuse(exchange, 401, "unauthorized", fields=_CHALLENGE)
        exchange.tenant = tenant
        return None

    def _tenant(self, sent: bytes) -> str | None:
        key = sent
        if self.is_bearer:
            if not sent.startswith(_BEARER) and sent[:7].lower() != b"bearer ":
                return None
            key = sent[7:]
        key = key.strip()
        if not key or len(key) > _MAX_KEY:
            return None
        tenant = self.tenants.get(_sha256(key).digest())
        if tenant is not None:
            if len(self.known) >= _CACHE_SIZE:
                self.known.clear()
            self.known[sent] = tenant
        return tenant


def _by_digest(keys: Iterable[ApiKey]) -> dict[bytes, str]:
    """Index tenants by key digest. Raises FilterConfigError if two tenants share a key."""
    tenants: dict[bytes, str] = {}
    for key in keys:
        digest = bytes.fromhex(key.sha256)
        known = tenants.setdefault(digest, key.tenant)
        if not hmac.compare_digest(known, key.tenant):
            raise FilterConfigError(f"one key belongs to two tenants, {known} and {key.tenant}", "keys")
    return tenants


def _read(context: FilterContext, file: str) -> list[ApiKey]:
    try:
        return KeyFile.model_validate(json.loads(context.files.read(file, "file"))).keys
    except ValidationError as error:
        places = ", ".join(
            ".".join(map(str, e["loc"])) or "the top level" for e in error.errors(include_input=False)[:8]
        )
        raise FilterConfigError(f"{file} is not a list of keys: see {places}", "file") from None
    except json.JSONDecodeError as error:
        raise FilterConfigError(
            f"{file} is not JSON: see line {error.lineno}, column {error.colno}", "file"
        ) from None
    except ValueError:
        raise FilterConfigError(f"{file} is not JSON", "file") from None


def _is_loopback(address: str) -> bool:
    """Test a peer address for loopback. IPv4-mapped addresses (`::ffff:127…`) do not count."""
    return address.startswith("127.") or address == "::1"
