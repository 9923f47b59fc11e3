"""A site's region, zone and labels are those that its inviter granted, as other sites see them."""

import re
from datetime import UTC, datetime

import pytest
import yaml
from cryptography import x509
from cryptography.hazmat.primitives.hashes import SHA256

from grid.admin import certificates
from grid.admin.certificates import pem
from grid.admin.main import main
from grid.contract.names import LABEL_AUTO_DISCOVERED
from grid.seal.chain import CaIdentity, granted, trusted_until
from grid.seal.grant import DESCRIPTION, NO_GRANT, Grant, parse_grant
from tests.grid.kit.chart_sites import admin
from tests.grid.kit.joined_sites import JoinedSite, converge

pytestmark = pytest.mark.slow

PROVIDER = {"providerKind": "vllm", "backendKind": "local", "endpoint": "http://a", "models": [{"name": "m"}]}


def joined(folder, invite="", join="", **stated):
    admin(folder, "init home")
    admin(folder, "request guest")
    admin(folder, f"invite guest --seed home:7946 {invite}")
    admin(folder, f"join guest {join}")
    home = JoinedSite(folder, "home")
    guest = JoinedSite(folder, "guest")
    guest.values["inferenceProviders"] = {"a": PROVIDER}
    guest.values["gridSite"] |= stated
    guest.install()
    converge([home, guest])
    return home, guest


def seen(home):
    """The guest's region in the overlay, and its zone and label `team` in its GridSite."""
    site = home.world.site_named("guest")
    (candidate,) = home.overlay.candidates
    return candidate.region, site.spec.zone, site.metadata.labels.get("team")


def complaints(home):
    conditions = home.world.site_named("guest").status.conditions
    return [each.reason for each in conditions if each.status == "False"]


def test_a_grant_reaches_other_sites_and_follows_each_invitation(tmp_path):
    home, guest = joined(tmp_path, "--region eu --zone a --label team=x")
    assert guest.values["gridSite"] == {"region": "eu", "zone": "a"}
    assert guest.values["siteLabels"] == {"team": "x"}
    assert (seen(home), complaints(home)) == (("eu", "a", "x"), [])

    for flags, expected in (
        ("", ("a", "x")),
        ("--zone b --label team=y", ("b", "y")),
        ("--label=", ("b", None)),
    ):
        (tmp_path / "guest/invitation-1.json").unlink()  # the site cannot lose its grant in this way
        admin(tmp_path, f"invite guest {flags}")
        admin(tmp_path, "renew guest")
        guest.load_certificate()
        converge([home, guest])
        assert seen(home) == ("eu", *expected)


def test_a_site_that_contradicts_its_grant_from_the_start_is_in_no_region(tmp_path):
    home, _ = joined(tmp_path, "--region us", region="eu")
    assert (seen(home)[0], complaints(home)) == ("", ["RegionNotGranted"])


@pytest.mark.parametrize("invite", ["", "--region eu"], ids=["without a grant", "with one"])
def test_a_site_that_states_another_region_is_in_neither_until_it_takes_that_back(tmp_path, invite):
    home, guest = joined(tmp_path, invite, "--region eu")
    for stated, region in (("eu", "eu"), ("us", ""), ("eu", "eu")):
        guest.values["gridSite"]["region"] = stated
        guest.install()
        converge([home, guest])
        assert seen(home)[0] == region
        home.restart()
        home.reconcile()
        assert seen(home)[0] == region


@pytest.mark.parametrize(("invite", "is_kept"), [("", True), ("--region eu", False)])
def test_a_site_that_left_is_forgotten_only_if_a_grant_binds_it(tmp_path, invite, is_kept):
    home, guest = joined(tmp_path, invite, "--region eu")
    converge([home, guest], left={"guest"})
    assert (home.world.site_named("guest") is not None) is is_kept


def test_a_site_cannot_grant_itself_anything():
    now = datetime(2026, 1, 1, tzinfo=UTC)
    name = "guest.grid.internal"
    grant = Grant("eu", labels=(("team", "x"),))
    root_key, site_key, leaf_key = (certificates.new_key() for _ in range(3))
    root = certificates.grid_ca(root_key, now)
    identity = CaIdentity(pem(root).decode(), name)

    def chain(signer, given):
        site_ca = certificates.site_ca(site_key.public_key(), name, signer, now, given)
        return pem(certificates.leaf(leaf_key, name, (site_ca, site_key), now)) + pem(site_ca)

    forged = chain((root, site_key), grant)
    plain = chain((root, root_key), NO_GRANT)
    assert granted(chain((root, root_key), grant), identity) == grant
    assert [granted(each, identity) for each in (forged, plain + forged, forged + plain)] == [NO_GRANT] * 3

    site_ca = certificates.site_ca(site_key.public_key(), name, (root, root_key), now)
    subject = x509.Name([x509.NameAttribute(DESCRIPTION, grant.uri())])
    builder = certificates._builder(subject, leaf_key.public_key(), (site_ca, site_key), now)
    builder = builder.add_extension(x509.SubjectAlternativeName([x509.DNSName(name)]), critical=False)
    in_the_leaf = pem(builder.sign(site_key, SHA256())) + pem(site_ca)
    assert trusted_until(in_the_leaf, identity) > 0
    assert granted(in_the_leaf, identity) == NO_GRANT


def test_any_text_stays_within_its_field():
    grant = Grant("é &label.team=x", "a=b%20", (("example.com/team", "y"),))
    assert grant.uri().isascii()
    assert parse_grant(grant.uri()) == grant


def test_join_refuses_another_region_and_invite_warns_of_a_grant_that_it_cannot_end(tmp_path, capsys):
    admin(tmp_path, "init home")
    admin(tmp_path, "request guest")
    admin(tmp_path, "invite guest --seed home:7946 --region us")
    assert main(["join", "guest", "--region", "eu", "--dir", str(tmp_path)]) == 1
    assert "invited into the region us" in capsys.readouterr().err
    admin(tmp_path, "join guest")
    admin(tmp_path, "invite guest --region eu")
    assert "can still present its earlier grant (region us)" in capsys.readouterr().err
    admin(tmp_path, "renew guest")
    assert "guest is granted region eu; set gridSite" in capsys.readouterr().err


def take_back(home, **entry):
    home.trust["grants"] = [{"site": "guest", "labels": ["team=x"]}, {"site": "guest", **entry}]
    home.install()


def test_a_listed_grant_replaces_the_one_that_a_site_goes_on_presenting(tmp_path):
    home, guest = joined(tmp_path, "--region eu --zone a --label team=x")
    take_back(home, region="us", zone="b")
    for left in ((), {"guest"}, ()):
        converge([home, guest], left)
        if left:
            assert home.world.site_named("guest") is None
            continue
        assert (seen(home), complaints(home)) == (("", "b", None), ["RegionNotGranted"])
        home.restart()
        home.reconcile()
        assert seen(home) == ("", "b", None)

    guest.values["gridSite"]["region"] = "us"
    guest.install()
    converge([home, guest])
    assert (seen(home), complaints(home)) == (("us", "b", None), [])


def test_a_silent_site_loses_a_label_too(tmp_path):
    home, _ = joined(tmp_path, "--region eu --label team=x")
    before = home.world.site_named("guest")
    home.restart()
    take_back(home, labels=["tier=free", f"{LABEL_AUTO_DISCOVERED}=false"])
    home.reconcile()
    after = home.world.site_named("guest")
    kept = {name: value for name, value in before.metadata.labels.items() if name != "team"}
    assert after.metadata.labels == kept | {"tier": "free"}
    assert after.spec == before.spec


def test_invite_prints_the_entry_that_ends_an_earlier_grant(tmp_path, capsys):
    home, guest = joined(tmp_path, "--region eu --label team=x")
    values = yaml.safe_load((tmp_path / "grid.yaml").read_text())
    entries = values["trust"]["grants"] = []
    for team in ("y", "x"):
        capsys.readouterr()
        admin(tmp_path, f"invite guest --label team={team}")
        entries.append(yaml.safe_load(re.search(r"append (\{.*\}) to", capsys.readouterr().err)[1]))
        (tmp_path / "grid.yaml").write_text(yaml.safe_dump(values))
        admin(tmp_path, "invite guest")
        assert "trust.grants" not in capsys.readouterr().err
        home.trust = values["trust"]
        home.install()
        converge([home, guest])
        assert seen(home) == ("eu", None, team)
