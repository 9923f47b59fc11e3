"""The spellings of `trust.revokedSites`, and revocations across a restart."""

from dataclasses import replace

import pytest

from grid.crd.network import read_network
from grid.crd.site import read_site
from grid.mesh.model import Membership, SiteMember
from grid.mesh.site_trust import named_identity, revoked_by
from grid.reconcile.decide.policy import spec_warnings
from tests.grid.kit.observed_states import NOW, lab, settle
from tests.grid.kit.resources import network, site


def revoking(*entries):
    return read_network(
        network(trust={"caBundle": "x", "domain": "grid.internal", "revokedSites": [*entries]})
    )


@pytest.mark.parametrize("entry", ["west", "West", "west.grid.internal"])
def test_a_name_or_dns_name_revokes_that_site_alone(entry):
    found = revoking(entry)
    assert [name for name in ("west", "east") if named_identity(name, found.spec.trust)] == ["east"]
    assert revoked_by(read_site(site("west")), [found]) == found.metadata.name
    assert list(spec_warnings(found, "grid-system")) == []


def test_an_invalid_entry_is_reported_and_the_others_hold():
    found = revoking("north, south", "west")
    assert named_identity("west", found.spec.trust) is None
    (warning,) = spec_warnings(found, "grid-system")
    assert warning.startswith("spec.trust.revokedSites[0] is not a site's name")


@pytest.mark.parametrize("has_mesh", [True, False], ids=["with gossip", "without"])
@pytest.mark.parametrize("how", ["revoked", "revoked and left", "GridSite deleted"])
def test_a_restarted_operator_does_not_keep_a_site_that_was_removed_meanwhile(how, has_mesh):
    spec = {"tls": {"swimKeyRef": {"name": "key", "namespace": "grid-system"}}} if has_mesh else {}
    world, _ = settle(lab(spec=spec))
    world = replace(world, capacities=(), members={}, site_probes={}, settled=False, started_at=NOW)
    if how == "GridSite deleted":
        world = replace(world, sites=tuple(s for s in world.sites if s.metadata.name != "provider-west"))
    else:
        trust = {"caBundle": "x", "domain": "grid.internal", "revokedSites": ["provider-west"]}
        world = replace(world, networks=lab(spec=spec | {"trust": trust}).networks)
    if how == "revoked and left":
        world = replace(world, members={("production", "provider-west"): SiteMember(Membership.LEFT, NOW)})
    for stored in settle(world)[0].stored:
        assert [each.site for each in stored.overlay.candidates] == ["provider-east"]
