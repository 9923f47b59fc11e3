"""Replace the client's credential with the provider's at the last hop.

The route names the credential as `namespace/name/key`; otherwise the default applies. Secrets are read when
the configuration is built and never appear in a repr or log.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import ClassVar, Final

from edge.chain import Exchange, Response, Traits, refuse
from edge.filters.context import FilterConfigError, FilterContext
from edge.filters.credential_inject.options import Credential, Options

_AUTHORIZATION: Final = b"authorization"
_MAX: Final = 16 * 1024


class _FilterMetadata:
    """Class attributes read by the filter registry and the order check."""

    __slots__ = ()

    config: ClassVar[type[Options]] = Options


@dataclass(frozen=True, slots=True)
class CredentialInject(_FilterMetadata):
    """The credential filter. `fields` maps a credential reference to the header to set."""

    fields: Mapping[str, tuple[bytes, bytes]] = field(repr=False)
    default: str | None
    traits: Traits

    @classmethod
    def build(cls, options: Options, context: FilterContext) -> CredentialInject:
        fields = {
            credential.reference: _field(credential, context, index)
            for index, credential in enumerate(options.credentials)
        }
        reads = {"cluster"} | ({"credential"} if options.default is None else set())
        return cls(fields, options.default, Traits(reads=frozenset(reads)))

    def on_body(self, exchange: Exchange) -> Response | None:
        fields = exchange.request.fields
        fields.pop(_AUTHORIZATION, None)
        reference = exchange.credential or self.default
        if reference is None:
            return None
        pair = self.fields.get(reference)
        if pair is None:
            return refuse(exchange, 503, "credential_unavailable", retry_after_s=1)
        fields[pair[0]] = pair[1]
        return None


def _field(credential: Credential, context: FilterContext, index: int) -> tuple[bytes, bytes]:
    at = ("credentials", index, "file")
    token = context.files.read(credential.file, *at).strip()
    if not token or len(token) > _MAX:
        raise FilterConfigError(f"{credential.file} must contain 1 byte to 16 KiB", *at)
    if any(byte <= 0x20 or byte >= 0x7F for byte in token):
        raise FilterConfigError(f"{credential.file} contains characters that are invalid in a header", *at)
    if credential.strategy == "bearer_token":
        return _AUTHORIZATION, b"Bearer " + token
    return credential.header.lower().encode(), token
