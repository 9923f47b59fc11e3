"""The client certificates that the `peer_identity_trust` filter admits."""

from typing import Annotated

from pydantic import Field, model_validator

from edge.config.strict import StrictModel


class TrustedPeer(StrictModel):
    """Criteria for a peer's certificate.

    name: the peer's name in logs.
    cert_digest: the hex SHA-256 of the leaf certificate's DER.
    spiffe_id: the certificate's URI SAN.
    dns_name: an exact DNS SAN.
    organization: the organization in the certificate's subject.
    serial_number: the certificate's serial number: decimal, or hex with `0x`.
    """

    name: Annotated[str, Field(pattern=r"^[A-Za-z0-9._-]{1,128}$")] | None = None
    cert_digest: Annotated[str, Field(pattern=r"^[0-9a-f]{64}$")] | None = None
    spiffe_id: Annotated[str, Field(pattern=r"^spiffe://[^\s]{1,2000}$")] | None = None
    dns_name: Annotated[str, Field(pattern=r"^[a-z0-9.-]{1,253}$")] | None = None
    organization: Annotated[str, Field(min_length=1, max_length=256)] | None = None
    serial_number: Annotated[str, Field(pattern=r"^(0x[0-9a-fA-F]{1,40}|[0-9]{1,49})$")] | None = None

    @model_validator(mode="after")
    def _check_not_empty(self) -> TrustedPeer:
        # A template that lacks a value leaves `cert_digest:` empty. An entry without criteria would match
        # every certificate of the CA.
        if not self.model_dump(exclude={"name"}, exclude_none=True):
            raise ValueError("needs cert_digest, spiffe_id, dns_name, organization or serial_number")
        return self


class Options(StrictModel):
    """The client certificates that the `peer_identity_trust` filter admits.

    Must be first in its chain, on listeners that require a client certificate. Error status: 403.

    trusted_peers: a certificate must match all fields of one of these.
    topology_peers: also admit the sites that the topology files list, which follow the GridNetwork's `trust`.
    """

    trusted_peers: Annotated[list[TrustedPeer], Field(max_length=256)] = Field(default_factory=list)
    topology_peers: bool = False

    @model_validator(mode="after")
    def _check_has_peers(self) -> Options:
        if not self.trusted_peers and not self.topology_peers:
            raise ValueError("needs trusted_peers or topology_peers")
        return self
