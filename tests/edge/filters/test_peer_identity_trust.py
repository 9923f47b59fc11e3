"""Matching client certificates against trusted peers."""

import datetime as dt
import hashlib
from dataclasses import replace
from pathlib import Path

import msgspec
import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID
from pydantic import ValidationError

from edge.filters.context import GeneratedRouting
from edge.filters.peer_identity_trust.filter import PeerIdentityTrust
from edge.filters.peer_identity_trust.options import Options
from edge.filters.secret_reader import FilterConfigError
from edge.wire.handler import Peer
from grid.contract import topology
from tests.edge.kit.filter_bench import FilterHarness, status_of

SERIAL = 0x1234
NAME = "edge-us-east.grid.internal"
SPIFFE = "spiffe://grid/edge-us-east"


def leaf(organization: str = "praxis-grid", uri: str | None = SPIFFE) -> bytes:
    """Return a self-signed certificate as DER. TLS verifies the chain before filters run."""
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(NameOID.ORGANIZATION_NAME, organization)])
    start = dt.datetime(2026, 1, 1, tzinfo=dt.UTC)
    builder = x509.CertificateBuilder(name, name, key.public_key(), SERIAL, start, start.replace(year=2036))
    if uri is not None:
        names = x509.SubjectAlternativeName([x509.UniformResourceIdentifier(uri), x509.DNSName(NAME)])
        builder = builder.add_extension(names, critical=False)
    return builder.sign(key, hashes.SHA256()).public_bytes(serialization.Encoding.DER)


LEAF = leaf()
DIGEST = hashlib.sha256(LEAF).hexdigest()
OTHER = "0" * 64


@pytest.mark.parametrize(
    ("peers", "identity"),
    [
        pytest.param([{"cert_digest": DIGEST}], "peer-0", id="by digest"),
        pytest.param([{"organization": "praxis-grid"}], "peer-0", id="by organization"),
        pytest.param([{"spiffe_id": SPIFFE}], "peer-0", id="by SPIFFE id"),
        pytest.param([{"dns_name": NAME}], "peer-0", id="by DNS name"),
        pytest.param([{"dns_name": "grid.internal"}], None, id="the end of a DNS name"),
        pytest.param([{"serial_number": "4660"}], "peer-0", id="by serial number"),
        pytest.param([{"serial_number": "004660"}], "peer-0", id="by serial number with leading zeros"),
        pytest.param([{"serial_number": "0x1234"}], "peer-0", id="by serial number in hex"),
        pytest.param(
            [{"cert_digest": DIGEST, "organization": "praxis-grid"}], "peer-0", id="all fields agree"
        ),
        pytest.param([{"cert_digest": DIGEST, "organization": "other"}], None, id="one field does not"),
        pytest.param(
            [{"cert_digest": OTHER}, {"spiffe_id": SPIFFE, "name": "east"}], "east", id="the second peer"
        ),
        pytest.param([{"cert_digest": OTHER}], None, id="nobody"),
        pytest.param([{"spiffe_id": f"{SPIFFE}-2"}], None, id="a longer SPIFFE id"),
    ],
)
def test_trusted_peer_matching(peers: list[dict[str, str]], identity: str | None) -> None:
    bench = FilterHarness()
    made = bench.build(PeerIdentityTrust, trusted_peers=peers)
    for _ in range(2):  # the second result is cached
        exchange = bench.exchange(made, peer=Peer("192.0.2.1", secure=True, certificate=LEAF))
        assert status_of(exchange.on_head()) == (None if identity else 403)
        assert exchange.identity == identity


@pytest.mark.parametrize(
    "certificate",
    [
        pytest.param(None, id="none"),
        pytest.param(b"", id="empty"),
        pytest.param(b"not a certificate", id="not one"),
        pytest.param(LEAF[:-10], id="cut off"),
        pytest.param(leaf(organization="ai-grid", uri=None), id="another's, without names"),
    ],
)
def test_other_certificates(certificate: bytes | None) -> None:
    bench = FilterHarness()
    made = bench.build(PeerIdentityTrust, trusted_peers=[{"organization": "praxis-grid"}])
    exchange = bench.exchange(made, peer=Peer("192.0.2.1", certificate=certificate))
    assert status_of(exchange.on_head()) == 403


@pytest.mark.parametrize(
    "peers",
    [
        pytest.param([], id="nobody"),
        pytest.param([{}], id="a peer without a field"),
        pytest.param([{"name": "east"}], id="a peer with only a name"),
        pytest.param([{"name": "east", "cert_digest": None}], id="a digest that a template left empty"),
        pytest.param([{"cert_digest": DIGEST.upper()}], id="capital digits"),
        pytest.param([{"cert_digest": "__EDGE_US_EAST_CERT_SHA256__"}], id="a placeholder"),
    ],
)
def test_invalid_peer_entries(peers: list[dict[str, str]]) -> None:
    with pytest.raises(ValidationError):
        FilterHarness().build(PeerIdentityTrust, trusted_peers=peers)


@pytest.mark.parametrize(
    ("peers", "identity"),
    [
        ((topology.Peer("east", dns_name=NAME),), "east"),
        ((topology.Peer("east", cert_digest=DIGEST),), "east"),
        ((topology.Peer("west", dns_name=f"x.{NAME}"), topology.Peer("west", cert_digest=OTHER)), None),
        (msgspec.UNSET, None),
    ],
)
@pytest.mark.parametrize("is_on", [True, False])
def test_peers_from_the_topology(peers, identity, is_on):
    bench = FilterHarness()
    listed = topology.Topology(topology.TOPOLOGY_V1ALPHA1, "production", "provider", (), peers=peers)
    context = replace(bench.setup(), topology=GeneratedRouting({}, (listed,), Path()))
    options = Options.model_validate({"trusted_peers": [{"cert_digest": OTHER}], "topology_peers": is_on})
    made = PeerIdentityTrust.build(options, context)
    exchange = bench.exchange(made, peer=Peer("192.0.2.1", secure=True, certificate=LEAF))
    assert status_of(exchange.on_head()) == (None if identity and is_on else 403)


def test_topology_peers_need_a_topology():
    with pytest.raises(FilterConfigError, match="topology"):
        FilterHarness().build(PeerIdentityTrust, topology_peers=True)
