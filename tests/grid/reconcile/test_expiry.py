"""A site warns of the expiry of its certificate and its CA, by condition, event and metric."""

from datetime import UTC, datetime, timedelta

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.hashes import SHA256

from grid.admin import certificates
from grid.admin.certificates import new_key, pem
from grid.reconcile.actions import Emit
from grid.reconcile.metrics import OperatorMetrics
from grid.reconcile.observe.identity import SiteIdentity
from tests.grid.kit.observed_states import NOW, lab, settle

TODAY = datetime.fromtimestamp(NOW, UTC)


def write_identity(folder, ca_days_left, leaf_days, leaf_days_left):
    ca_key = new_key()
    key = new_key()
    ca = certificates.grid_ca(ca_key, TODAY - timedelta(days=3650 - ca_days_left))
    end = TODAY + timedelta(days=leaf_days_left)
    leaf = x509.CertificateBuilder(ca.subject, certificates.common_name("a"), key.public_key(), 1)
    leaf = leaf.not_valid_before(end - timedelta(days=leaf_days)).not_valid_after(end).sign(ca_key, SHA256())
    unused = certificates.grid_ca(new_key(), TODAY - timedelta(days=3649))
    (folder / "ca.crt").write_bytes(pem(unused) + pem(ca))
    (folder / "tls.crt").write_bytes(pem(leaf))
    (folder / "tls.key").write_bytes(pem(key))
    return end.timestamp()


@pytest.mark.parametrize(
    ("days", "advice"),
    [
        pytest.param((3000, 90, 29), "", id="cert-manager is about to renew"),
        pytest.param((3000, 1, 0.5), "", id="a certificate for a day"),
        pytest.param((3000, 90, 21), "renew it", id="cert-manager has not renewed"),
        pytest.param((3000, 1000, 29), "renew it", id="a month is left of years"),
        pytest.param((89, 90, 60), "rotate the CA", id="the CA ends in three months"),
    ],
)
def test_warnings(tmp_path, days, advice):
    end = write_identity(tmp_path, *days)
    world, decision = settle(lab(expiries=SiteIdentity(tmp_path).expiries()))
    warned = {
        site.metadata.name: condition.message
        for site in world.sites
        for condition in site.status.conditions
        if condition.type == "CertificatesCurrent"
    }
    events = [
        each.note for each in decision.actions if isinstance(each, Emit) and each.reason == "ExpiresSoon"
    ]
    assert (list(warned), list(warned.values())) == ([world.site] if advice else [], events)
    assert advice in warned.get(world.site, "")
    assert not [each for each in settle(world, decision.memory)[1].actions if isinstance(each, Emit)]

    metrics = OperatorMetrics(lambda: True)
    metrics.record(world, decision, 0.0)
    series = 'grid_certificate_expiry_timestamp_seconds{certificate="site"} '
    (line,) = (each for each in metrics.metrics.scrape().decode().splitlines() if each.startswith(series))
    assert float(line.removeprefix(series)) == end
