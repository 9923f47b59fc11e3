"""Validation of the site certificate's name, issuer, key, validity and pin."""

import hashlib
import shutil
import ssl
from collections.abc import Callable
from pathlib import Path

import pytest

from grid.crd.provider import EndpointTls
from grid.crd.site import GridSite, read_site
from grid.reconcile.observe.identity import SiteIdentity
from grid.reconcile.observe.probe_credentials import ProbeCredentials
from grid.reconcile.observed_state import TlsResult
from tests.grid.kit.operators import identity
from tests.grid.kit.resources import site
from tests.kit.certs import Authority, Leaf

NOW = 1_784_980_800.0
LONG_AGO, NEVER = 1_500_000_000.0, 4_000_000_000.0


class Mine:
    """A valid identity for the site `mine`, and an unrelated one."""

    def __init__(self, folder: Path) -> None:
        self.authority = Authority(folder)
        self.leaf = self.authority.leaf("mine")
        self.folder = identity(folder / "mine", self.authority, self.leaf)
        (folder / "other").mkdir()
        self.stranger = Authority(folder / "other", "other-ca")

    def replace(self, name: str, data: bytes) -> None:
        (self.folder / name).write_bytes(data)

    def key(self) -> bytes:
        return (self.folder / "tls.key").read_bytes()

    def certificate(self) -> bytes:
        return (self.folder / "tls.crt").read_bytes()


@pytest.fixture
def mine(tmp_path: Path) -> Mine:
    return Mine(tmp_path)


def pinned(*leaves: Leaf, name: str = "mine") -> GridSite:
    pins = [hashlib.sha256(leaf.der).hexdigest() for leaf in leaves]
    return read_site(site(name, trust={"canonicalFingerprints": pins} if pins else None))


def swap(mine: Mine, leaf: Leaf) -> None:
    """*leaf* with its key in place of ours."""
    mine.replace("tls.crt", leaf.certificate.read_bytes())
    mine.replace("tls.key", leaf.key.read_bytes())


def test_a_consistent_identity_is_accepted(mine: Mine) -> None:
    next_one = mine.authority.leaf("mine", file="next")
    assert SiteIdentity(mine.folder).check(pinned(next_one, mine.leaf), NOW).found is TlsResult.VERIFIED


BROKEN: list[tuple[str, Callable[[Mine], object], TlsResult, str]] = [
    (
        "no valid certificate",
        lambda m: (m.folder / "tls.crt").unlink(),
        TlsResult.TRUST_MATERIAL_MISSING,
        "tls.crt cannot",
    ),
    ("no key", lambda m: (m.folder / "tls.key").unlink(), TlsResult.TRUST_MATERIAL_MISSING, "tls.key cannot"),
    ("no CA", lambda m: (m.folder / "ca.crt").unlink(), TlsResult.TRUST_MATERIAL_MISSING, "ca.crt cannot"),
    ("no Secret", lambda m: shutil.rmtree(m.folder), TlsResult.TRUST_MATERIAL_MISSING, "cannot be read"),
    (
        "a private key where the certificate belongs",
        lambda m: m.replace("tls.crt", m.key()),
        TlsResult.TRUST_MATERIAL_INVALID,
        "tls.crt contains a private key",
    ),
    (
        "a private key behind the certificate",
        lambda m: m.replace("tls.crt", m.certificate() + m.key()),
        TlsResult.TRUST_MATERIAL_INVALID,
        "tls.crt contains a private key",
    ),
    (
        "a private key beside the CA",
        lambda m: m.replace("ca.crt", m.authority.path.read_bytes() + m.key()),
        TlsResult.TRUST_MATERIAL_INVALID,
        "ca.crt contains a private key",
    ),
    (
        "no certificate in the file",
        lambda m: m.replace("tls.crt", b"-----BEGIN CERTIFICATE-----\nx\n-----END CERTIFICATE-----\n"),
        TlsResult.TRUST_MATERIAL_INVALID,
        "no valid certificate",
    ),
    (
        "an empty file",
        lambda m: m.replace("tls.crt", b""),
        TlsResult.TRUST_MATERIAL_INVALID,
        "no valid certificate",
    ),
    (
        "a CA that is none",
        lambda m: m.replace("ca.crt", b"\x00\xff"),
        TlsResult.TRUST_MATERIAL_INVALID,
        "ca.crt contains no",
    ),
    (
        "a key that is none",
        lambda m: m.replace("tls.key", b"\xff"),
        TlsResult.TRUST_MATERIAL_INVALID,
        "no valid unencrypted private key",
    ),
    (
        "a flood",
        lambda m: m.replace("ca.crt", b"x" * 300_000),
        TlsResult.TRUST_MATERIAL_INVALID,
        "ca.crt is too large",
    ),
    (
        "another's key",
        lambda m: m.replace("tls.key", m.stranger.leaf("mine").key.read_bytes()),
        TlsResult.TRUST_MATERIAL_INVALID,
        "tls.key does not match",
    ),
    (
        "another CA's leaf",
        lambda m: swap(m, m.stranger.leaf("mine")),
        TlsResult.UNTRUSTED_ISSUER,
        "not issued by ca.crt",
    ),
    (
        "a leaf of another site",
        lambda m: swap(m, m.authority.leaf("theirs")),
        TlsResult.IDENTITY_MISMATCH,
        "common name",
    ),
    (
        "a leaf that is not pinned",
        lambda m: swap(m, m.authority.leaf("mine", file="renewed")),
        TlsResult.PIN_MISMATCH,
        "matches none",
    ),
    (
        "a leaf whose time is over",
        lambda m: swap(m, m.authority.leaf("mine", file="old", expired=True)),
        TlsResult.CERTIFICATE_EXPIRED,
        "expired",
    ),
]


@pytest.mark.parametrize(
    ("broken", "found", "detail"), [pytest.param(*row, id=name) for name, *row in BROKEN]
)
def test_an_invalid_identity_has_a_reason_and_never_leaks_the_key(
    mine: Mine, broken: Callable[[Mine], object], found: TlsResult, detail: str
) -> None:
    secret = mine.key().splitlines()[1]
    broken(mine)
    said = SiteIdentity(mine.folder).check(pinned(mine.leaf), NOW)
    assert said.found is found
    assert detail in said.detail
    assert secret.decode() not in repr(said)


def test_the_validity_period_is_checked(mine: Mine) -> None:
    ours = SiteIdentity(mine.folder)
    found = [ours.check(pinned(mine.leaf), now).found for now in (LONG_AGO, NOW, NEVER)]
    assert found == [TlsResult.CERTIFICATE_NOT_YET_VALID, TlsResult.VERIFIED, TlsResult.CERTIFICATE_EXPIRED]


@pytest.mark.parametrize(
    ("trust", "found"),
    [
        pytest.param(None, TlsResult.TRUST_MATERIAL_MISSING, id="no pins"),
        pytest.param(
            {"certFingerprint": "aa:bb"}, TlsResult.TRUST_MATERIAL_INVALID, id="the older way to pin"
        ),
    ],
)
def test_an_identity_without_pins_is_unverified(
    mine: Mine, trust: dict[str, str] | None, found: TlsResult
) -> None:
    own = read_site(site("mine", trust=trust))
    assert SiteIdentity(mine.folder).check(own, NOW).found is found


def test_a_renewed_secret_is_read_again(mine: Mine) -> None:
    ours, renewed = SiteIdentity(mine.folder), mine.authority.leaf("mine", file="renewed")
    both = pinned(mine.leaf, renewed)
    first = ours.context(check_name=True)
    assert ours.context(check_name=True) is first, "kept as long as the files are"
    swap(mine, renewed)
    assert ours.check(both, NOW).found is TlsResult.VERIFIED
    assert ours.check(pinned(mine.leaf), NOW).found is TlsResult.PIN_MISMATCH
    assert ours.context(check_name=True) is not first


def test_no_tls_context_is_built_from_incomplete_files(mine: Mine) -> None:
    for name in ("tls.crt", "tls.key"):
        (mine.folder / name).unlink()
    ours = SiteIdentity(mine.folder)
    ours.check(pinned(mine.leaf), NOW)
    with pytest.raises(OSError, match="No such file"):
        ours.context(check_name=True)
    assert [path.name for path in mine.folder.iterdir()] == ["ca.crt"]


def test_a_context_that_only_verifies_needs_no_certificate_of_ours(mine: Mine) -> None:
    (mine.folder / "tls.crt").unlink()
    made = ProbeCredentials(mine.folder).context(
        EndpointTls(caSecretRef={"namespace": "a", "name": "site-tls"})
    )
    assert (made.verify_mode, made.check_hostname) == (ssl.CERT_REQUIRED, True)
