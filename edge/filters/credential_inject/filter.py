"""Replace the client's credential with the provider's at the last hop.

A cluster from a topology brings its own credential. Otherwise the route names one as `namespace/name/key`, a
credential lists the cluster, or the default applies. Secrets are read when the configuration is built and
never appear in a repr or log.
"""

import logging
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import ClassVar, Final

from edge.chain import Exchange, Response, Traits, refuse
from edge.filters.context import FilterContext, GeneratedRouting
from edge.filters.credential_inject.options import Credential, Options
from edge.filters.secret_reader import FilterConfigError, SecretReader
from edge.wire.faults import Cause
from grid.contract.topology import UpstreamCredential

log = logging.getLogger("edge.topology")

_AUTHORIZATION: Final = b"authorization"
_MAX: Final = 16 * 1024


class _FilterMetadata:
    """A filter's class attributes, such as its options model, which are read when a chain is built."""

    __slots__ = ()

    config: ClassVar[type[Options]] = Options


@dataclass(frozen=True, slots=True)
class CredentialInject(_FilterMetadata):
    """The credential filter.

    fields: maps a credential reference to the header to set.
    listed: by cluster name, the reference of the credential whose `clusters` option has that cluster.
    restricted: the references in `listed`. These credentials are never sent to any other cluster.
    by_cluster: the header for topology clusters with a credential; None if its file is unusable.
    generated: all topology clusters. They never get the default credential.
    """

    fields: Mapping[str, tuple[bytes, bytes]] = field(repr=False)
    default: str | None
    traits: Traits
    listed: Mapping[str, str]
    restricted: frozenset[str]
    by_cluster: Mapping[str, tuple[bytes, bytes] | None] = field(default_factory=dict, repr=False)
    generated: frozenset[str] = frozenset()

    @classmethod
    def build(cls, options: Options, context: FilterContext) -> CredentialInject:
        fields = {
            each.reference: _configured_field(each, context, "credentials", index)
            for index, each in enumerate(options.credentials)
        }
        listed = {name: each.reference for each in options.credentials for name in each.clusters}
        for index, each in enumerate(options.credentials):
            for name in each.clusters:
                if not context.may_have_cluster(name):
                    raise FilterConfigError(f"no cluster {name!r}", "credentials", index, "clusters")
        topology, needs_route = context.topology, options.default is None and not listed
        if not fields and not topology:
            raise FilterConfigError("is required unless the gateway has a topology", "credentials")
        return cls(
            fields,
            options.default,
            Traits(reads=frozenset({"cluster", "credential"} if needs_route else {"cluster"})),
            listed,
            frozenset(listed.values()),
            _cluster_fields(topology) if topology else {},
            frozenset(topology.upstreams if topology else ()),
        )

    def sent_headers(self, exchange: Exchange) -> list[bytes]:
        """Return the name of the header in which the chosen cluster's credential is sent, as a list.

        The list is empty unless a configured credential has that cluster in its `clusters` option.
        """
        reference = self._listed_for(exchange)
        return [] if reference is None else [self.fields[reference][0]]

    def _listed_for(self, exchange: Exchange) -> str | None:
        if not self.listed:
            return None
        for name in exchange.cluster_names:
            if name in self.listed:
                return self.listed[name]
        return None

    def on_body(self, exchange: Exchange) -> Response | None:
        fields, cluster = exchange.request.fields, exchange.cluster or ""
        fields.pop(_AUTHORIZATION, None)
        if cluster in self.by_cluster:
            pair = self.by_cluster[cluster]
            if pair is None:
                exchange.skip_candidate(Cause.NO_ENDPOINT)
        else:
            own = self._listed_for(exchange)
            reference = exchange.credential or own or (None if cluster in self.generated else self.default)
            if reference is None:
                return None
            pair = None if reference != own and reference in self.restricted else self.fields.get(reference)
        if pair is None:
            return refuse(exchange, 503, "credential_unavailable", retry_after_s=1)
        fields[pair[0]] = pair[1]
        exchange.upstream_key = pair[1].removeprefix(b"Bearer ")
        # A provider may quote the key in an error response. The gateway hides it there, which it cannot do in
        # a compressed body.
        fields.pop(b"accept-encoding", None)
        return None


def _cluster_fields(topology: GeneratedRouting) -> dict[str, tuple[bytes, bytes] | None]:
    """Read the credential files of the topology's clusters, and return a (header, value) by cluster.

    An unusable file is logged and gives None, so that it fails only that cluster, and not the reload or
    readiness.
    """
    fields: dict[str, tuple[bytes, bytes] | None] = {}
    for name, file in topology.credential_files().items():
        try:
            if credential := topology.upstreams[name].credential:
                fields[name] = _field(credential, SecretReader().read(str(file)), str(file))
        except FilterConfigError as unusable:
            fields[name] = None
            log.warning("credential unavailable", extra={"cluster": name, "reason": unusable.why})
    return fields


def _configured_field(credential: Credential, context: FilterContext, *at: str | int) -> tuple[bytes, bytes]:
    if credential.file is not None:
        content = context.files.read(credential.file, *at, "file")
        return _field(credential, content, credential.file, *at, "file")
    source, token = f"the variable {credential.env}", context.environ.get(credential.env or "")
    if token is None:
        raise FilterConfigError(f"{source} is not set", *at, "env")
    return _field(credential, token.encode(errors="surrogateescape"), source, *at, "env")


def _field(
    credential: Credential | UpstreamCredential, content: bytes, source: str, *at: str | int
) -> tuple[bytes, bytes]:
    token = content.strip()
    if not token or len(token) > _MAX:
        raise FilterConfigError(f"{source} must contain 1 byte to 16 KiB", *at)
    if any(byte <= 0x20 or byte >= 0x7F for byte in token):
        raise FilterConfigError(f"{source} contains characters that are invalid in a header", *at)
    if credential.strategy == "bearer_token":
        return _AUTHORIZATION, b"Bearer " + token
    return credential.header.lower().encode(), token
