"""Certificate pinning and rejection of private keys."""

from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from grid.seal.trust import (
    MAX_PEM,
    CertificateRejection,
    LeafCertificate,
    fingerprint,
    is_pinned,
    parse_fingerprint,
    parse_leaf,
    verify,
)
from tests.kit.certs import Authority


@pytest.fixture(scope="module")
def authority(tmp_path_factory: pytest.TempPathFactory) -> Authority:
    return Authority(tmp_path_factory.mktemp("ca"))


@pytest.fixture(scope="module")
def east(authority: Authority) -> tuple[LeafCertificate, Path, Path]:
    made = authority.leaf("provider-east")
    found = parse_leaf(made.certificate.read_bytes())
    assert isinstance(found, LeafCertificate)
    assert found.fingerprint == fingerprint(made.der)
    return found, made.certificate, made.key


def test_a_pinned_leaf_of_that_name_is_the_site(east: tuple[LeafCertificate, Path, Path]) -> None:
    leaf, _, _ = east
    assert leaf.common_name == "provider-east"
    assert verify("provider-east", leaf, [leaf.fingerprint]) is None


@pytest.mark.parametrize(
    ("site", "pins", "refusal"),
    [
        pytest.param("provider-east", [], CertificateRejection.NO_PINS, id="nothing is pinned"),
        pytest.param("provider-west", ["own"], CertificateRejection.WRONG_NAME, id="another site's name"),
        pytest.param(
            "provider-east", ["0" * 64], CertificateRejection.NOT_PINNED, id="another certificate is pinned"
        ),
        pytest.param("provider-east", ["no hex"], CertificateRejection.NOT_PINNED, id="a malformed pin"),
        pytest.param(
            "provider-east",
            ["0" * 64, "1" * 64, "own"],
            CertificateRejection.NOT_PINNED,
            id="a third pin does not count",
        ),
        pytest.param("provider-east", ["0" * 64, "own"], None, id="the second pin, while it is renewed"),
    ],
)
def test_verify(
    east: tuple[LeafCertificate, Path, Path], site: str, pins: list[str], refusal: CertificateRejection | None
) -> None:
    leaf, _, _ = east
    assert verify(site, leaf, [leaf.fingerprint if p == "own" else p for p in pins]) is refusal


def test_an_invalid_certificate_is_rejected(east: tuple[LeafCertificate, Path, Path]) -> None:
    _, certificate, key = east
    assert parse_leaf(key.read_bytes()) is CertificateRejection.PRIVATE_KEY
    assert parse_leaf(certificate.read_bytes() + key.read_bytes()) is CertificateRejection.PRIVATE_KEY
    assert parse_leaf(key.read_bytes().lower()) is CertificateRejection.PRIVATE_KEY
    assert parse_leaf(b"") is CertificateRejection.UNREADABLE
    assert parse_leaf(certificate.read_bytes()[:-40]) is CertificateRejection.UNREADABLE
    assert parse_leaf(b"x" * (MAX_PEM + 1)) is CertificateRejection.TOO_LARGE


@given(st.binary(max_size=300) | st.binary(max_size=300).map(lambda b: b"-----BEGIN CERTIFICATE-----\n" + b))
def test_any_bytes_are_refused_and_never_raise(pem: bytes) -> None:
    assert isinstance(parse_leaf(pem), CertificateRejection)


@pytest.mark.parametrize(
    "write",
    [str, str.upper, lambda f: f"sha256:{f}", lambda f: ":".join(f[i : i + 2] for i in range(0, 64, 2))],
)
def test_common_pin_notations_are_accepted(east: tuple[LeafCertificate, Path, Path], write: object) -> None:
    leaf, _, _ = east
    assert callable(write)
    assert is_pinned(leaf.fingerprint, [write(leaf.fingerprint)])


@pytest.mark.parametrize("text", ["", "sha256:", "0" * 63, "0" * 65, "g" * 64])
def test_invalid_pins(text: str) -> None:
    assert parse_fingerprint(text) is None
