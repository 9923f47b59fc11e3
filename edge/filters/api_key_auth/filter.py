"""Turns an API key into a tenant, by the key's SHA-256; the key itself goes no further than this file.

Keys are random and long, so one plain hash is enough: there is nothing to guess. The look-up is by the digest
of what was sent, which an attacker cannot steer, so its time tells nothing about the keys that exist. Nor
does that by a header known to be good: it is hashed with a secret of the process before anything is compared.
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
from edge.filters.api_key_auth.options import Key, KeyFile, Options
from edge.filters.context import Setup, Unusable

_AUTHORIZATION: Final = b"authorization"
_BEARER: Final = b"Bearer "  # as nearly everybody writes it
_sha256: Final = hashlib.sha256
_MAX_KEY: Final = 512  # bytes; longer values are not hashed at all
_CHALLENGE: Final = ((b"www-authenticate", b"Bearer"),)
_REMEMBERED: Final = 1024


class _Kind:
    """What the catalog and the order check ask."""

    __slots__ = ()

    config: ClassVar[type[Options]] = Options
    traits: ClassVar[Traits] = Traits(writes=frozenset({"tenant"}), security=True)


@dataclass(frozen=True, slots=True, repr=False)
class ApiKeyAuth(_Kind):
    """tenants: digest of a key -> tenant. is_bearer: the key stands in Authorization, after `Bearer`. known:
    headers whose key was found -> tenant, in memory until there are too many or the configuration changes.
    place: identifies the filter across reloads. file_digests: the keys that came from the key file."""

    tenants: dict[bytes, str]
    header: bytes
    is_bearer: bool
    demo_tenant: str | None
    place: str
    file_digests: frozenset[bytes]
    known: dict[bytes, str] = field(default_factory=dict)

    @classmethod
    def build(cls, options: Options, setup: Setup) -> ApiKeyAuth:
        in_file = _read(setup, options.file) if options.file else []
        tenants, header = _by_digest([*options.keys, *in_file]), options.header.lower().encode()
        file_digests = frozenset(_by_digest(in_file))
        return cls(tenants, header, header == _AUTHORIZATION, options.demo_tenant, setup.place, file_digests)

    def revoke(self, digests: Iterable[bytes]) -> None:
        """Stop accepting these keys. Call it on the event loop's thread."""
        for digest in digests:
            self.tenants.pop(digest, None)
        self.known.clear()

    def on_head(self, exchange: Exchange) -> Response | None:
        fields = exchange.request.fields
        sent = fields.pop(self.header, None)
        if not self.is_bearer:
            fields.pop(_AUTHORIZATION, None)  # whatever it says, it is not for the next hop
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
            if len(self.known) >= _REMEMBERED:
                self.known.clear()
            self.known[sent] = tenant
        return tenant


def _by_digest(keys: Iterable[Key]) -> dict[bytes, str]:
    """Raises Unusable when one key would be two tenants."""
    tenants: dict[bytes, str] = {}
    for key in keys:
        digest = bytes.fromhex(key.sha256)
        known = tenants.setdefault(digest, key.tenant)
        if not hmac.compare_digest(known, key.tenant):
            raise Unusable(f"one key belongs to two tenants, {known} and {key.tenant}", "keys")
    return tenants


def _read(setup: Setup, file: str) -> list[Key]:
    try:
        return KeyFile.model_validate(json.loads(setup.files.read(file, "file"))).keys
    except ValidationError as error:
        places = ", ".join(
            ".".join(map(str, e["loc"])) or "the whole" for e in error.errors(include_input=False)[:8]
        )
        raise Unusable(f"{file} is not a list of keys: see {places}", "file") from None
    except json.JSONDecodeError as error:
        raise Unusable(f"{file} is not JSON: see line {error.lineno}, column {error.colno}", "file") from None
    except ValueError:
        raise Unusable(f"{file} is not JSON", "file") from None


def _is_loopback(address: str) -> bool:
    """Of a peer's address as the kernel writes it; a mapped one (`::ffff:127…`) is not taken for it."""
    return address.startswith("127.") or address == "::1"
