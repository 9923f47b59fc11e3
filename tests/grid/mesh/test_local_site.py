"""The metadata, address and certificate that a site gossips."""

from pathlib import Path
from typing import Any

import pytest

from grid.crd.site import read_site
from grid.mesh.local_site import CertificateFile, service_address, site_metadata
from grid.mesh.model import SiteMetadata
from tests.grid.kit.resources import site
from tests.kit.certs import Authority


def service(*ingress: dict[str, str]) -> dict[str, Any]:
    return {"status": {"loadBalancer": {"ingress": list(ingress)}}}


@pytest.mark.parametrize(
    ("found", "address"),
    [
        pytest.param(service({"ip": "10.0.0.9"}), "10.0.0.9:8443", id="an address"),
        pytest.param(service({"hostname": "lb.example"}), "lb.example:8443", id="a name"),
        pytest.param(service({"ip": "fd00::1"}), "[fd00::1]:8443", id="an IPv6 address"),
        pytest.param(service({"ip": "10.0.0.9"}, {"ip": "10.0.0.8"}), "10.0.0.9:8443", id="the first of two"),
        pytest.param(service(), "", id="none yet"),
        pytest.param({"status": {"loadBalancer": None}}, "", id="nothing"),
        pytest.param({}, "", id="no status"),
    ],
)
def test_the_gateway_address_comes_from_its_service(found: dict[str, Any], address: str) -> None:
    assert service_address(found, 8443) == address


def test_a_site_publishes_its_location_and_certificate_name() -> None:
    declared = read_site(site("here", "us-east", "edge", zone="1a", sovereigntyZone="us"))
    assert site_metadata(declared, "a.b") == SiteMetadata("edge", "us-east", "1a", "us", "a.b")
    endpoint = {"address": "a:1", "tls": {"serverName": "named.by.a.person"}}
    assert (
        site_metadata(read_site(site("here", gatewayEndpoint=endpoint)), "a.b").server_name
        == "named.by.a.person"
    )
    assert site_metadata(None, "a.b") == SiteMetadata(server_name="a.b")


def test_a_certificate_is_read_again_when_it_changes_and_never_a_key(tmp_path: Path) -> None:
    leaf = Authority(tmp_path).leaf("here", names=("here.grid.internal",))
    held, file = CertificateFile(tmp_path), tmp_path / "tls.crt"
    assert held.pem() == b""
    file.write_bytes(leaf.certificate.read_bytes())
    assert (held.pem(), held.server_name) == (leaf.certificate.read_bytes(), "here.grid.internal")
    fresh = tmp_path / "fresh"
    fresh.write_bytes(leaf.certificate.read_bytes() + leaf.key.read_bytes())
    fresh.replace(file)
    assert (held.pem(), held.server_name) == (b"", "")
    file.unlink()
    assert held.pem() == b""


def test_the_same_certificate_is_read_again_after_it_was_unreadable(tmp_path: Path) -> None:
    pem = Authority(tmp_path).leaf("here", names=("here.grid.internal",)).certificate.read_bytes()
    held, file = CertificateFile(tmp_path), tmp_path / "tls.crt"
    file.write_bytes(pem)
    assert held.pem() == pem
    away = file.rename(tmp_path / "away")
    assert held.pem() == b""
    away.rename(file)
    assert (held.pem(), held.server_name) == (pem, "here.grid.internal")
