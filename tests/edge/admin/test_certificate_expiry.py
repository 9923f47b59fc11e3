"""Readiness needs one unexpired certificate per listener and for upstream mTLS."""

from pathlib import Path

import pytest

from edge.admin.certificate_expiry import CertificateExpiry, read_expiry
from tests.edge.kit.in_process_gateway import built, write
from tests.kit.certs import Authority

TEXT = """
listeners:
  - name: main
    address: "127.0.0.1:0"
    filter_chains: [main]
    tls: {{certificates: [{{cert_path: {leaf}, key_path: {key}}}]}}
filter_chains:
  - {{name: main, filters: [{{filter: static_response, status: 200}}]}}
clusters:
  - name: east
    endpoints: ["127.0.0.1:9"]
    tls:
      sni: east
      ca: {{ca_path: {ca}}}
      client_cert: {{cert_path: {shown}, key_path: {shown_key}}}
  - {{name: plain, endpoints: ["127.0.0.1:9"]}}
"""


@pytest.mark.parametrize(
    ("ends", "valid"),
    [
        pytest.param((), True, id="nothing needs one"),
        pytest.param(((11.0,),), True, id="valid"),
        pytest.param(((10.0,),), False, id="at its end"),
        pytest.param(((9.0, 11.0),), True, id="one of two has ended"),
        pytest.param(((11.0,), (9.0,)), False, id="one purpose is without"),
    ],
)
def test_valid(ends: tuple[tuple[float, ...], ...], valid: bool) -> None:
    assert CertificateExpiry(ends).is_valid(10.0) is valid


@pytest.mark.parametrize("expired", [False, True])
def test_listener_and_upstream_certificates_are_read(tmp_path: Path, expired: bool) -> None:
    authority = Authority(tmp_path)
    leaf, shown = authority.leaf("here"), authority.leaf("edge", expired=expired)
    text = TEXT.format(
        leaf=leaf.certificate, key=leaf.key, ca=authority.path, shown=shown.certificate, shown_key=shown.key
    )
    made = built(write(tmp_path, text))
    found = read_expiry(made)
    assert len(found.not_after) == 2
    assert found.is_valid(1_800_000_000.0) is not expired
    leaf.certificate.unlink()
    assert read_expiry(made).is_valid(1_800_000_000.0) is not expired
