"""The topology format accepts only what a gateway can use safely."""

import pytest

from grid.contract.topology import MAX_BYTES, TopologyRejected, parse_topology, write_topology
from tests.kit.topologies import backend, credential, hop, route, topology

INVALID = {
    "empty": (b"", "truncated"),
    "not UTF-8": (topology().replace(b"production", b"\xff"), "(?i)utf-8"),
    "too large": (topology() + b" " * MAX_BYTES, "larger than"),
    "newer version": (topology(api_version="v2"), "api_version"),
    "duplicate": (topology(backend(), backend()), "twice"),
    "dangling route": (topology(routes=[route("s", "c", "gone")]), "undefined cluster gone"),
    "port": (topology(backend(port=65536)), "port"),
    "variable": (topology(backend(address="${HOME}:80")), "address is malformed"),
    "newline": (topology(backend("a\n")), "name is malformed"),
    "space in path": (topology(backend(base_path="/a b")), "base_path is malformed"),
    "TLS without SNI": (topology(backend(transport="tls")), "sni is required"),
    "plaintext hop": (topology(backend(provider_hop=True)), "needs mutual_tls"),
    "parent directory": (topology(backend(credential=credential(".."))), "secret is malformed"),
    "absolute key": (topology(backend(credential=credential(key="/token"))), "key is malformed"),
    "inline token": (topology(backend(credential=credential(value="x"))), "unknown field"),
    "framing header": (topology(backend(credential=credential(header="Content-Length"))), "cannot carry"),
}


@pytest.mark.parametrize(("data", "why"), INVALID.values(), ids=INVALID)
def test_invalid_documents_are_rejected(data, why):
    with pytest.raises(TopologyRejected, match=why):
        parse_topology(data)


def test_round_trip_ignores_a_bom_and_fields_of_newer_operators():
    data = topology(hop("a", "east", "[fd00::1]:8443"), backend(credential=credential(), later=1), later=1)
    parsed = parse_topology(b"\xef\xbb\xbf" + data)
    assert [cluster.address for cluster in parsed.clusters] == ["[fd00::1]:8443", "127.0.0.1:8000"]
    assert parse_topology(write_topology(parsed).encode()) == parsed
