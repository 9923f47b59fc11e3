"""Opt-in site discovery and gossiped gateway addresses."""

import dataclasses
from typing import Any

import pytest

from grid.contract.names import LABEL_AUTO_DISCOVER, LABEL_AUTO_DISCOVERED
from grid.crd.network import read_network
from grid.crd.site import read_site
from grid.mesh.model import Membership, MeshStatus, SiteMember, SiteMetadata
from grid.reconcile.actions import RemoveSite, WriteSite
from grid.reconcile.decide.discovery import TOMBSTONE_TTL_S, site_removals, site_writes
from grid.reconcile.decide.sites import evaluate_site
from grid.reconcile.observed_state import ObservedState
from tests.grid.kit.resources import network, resource, site

OPEN = {LABEL_AUTO_DISCOVER: "true"}
FACTS = SiteMetadata("combined", "us-east", "1a", "us", "new.grid.internal")
ALIVE = SiteMember(Membership.ALIVE, 0.0, "10.0.0.9:8443", FACTS)
FOUND = {
    "gridNetworkRef": "production",
    "role": "combined",
    "region": "us-east",
    "zone": "1a",
    "sovereigntyZone": "us",
    "gatewayEndpoint": {
        "address": "10.0.0.9:8443",
        "tls": {"mode": "Mutual", "serverName": "new.grid.internal"},
    },
}


def world(
    *sites: dict[str, Any],
    name: str = "new",
    member: SiteMember = ALIVE,
    labels: dict[str, str] | None = None,
) -> ObservedState:
    return ObservedState(
        site="here",
        networks=(
            read_network(resource("GridNetwork", "production", network()["spec"], labels=labels or {})),
        ),
        sites=tuple(read_site(each) for each in sites),
        members={("production", name): member},
        meshes={"production": MeshStatus(running=True, reason="Running")},
    )


def test_a_new_member_becomes_a_site_that_is_not_trusted() -> None:
    (write,) = site_writes(world(labels=OPEN))
    assert (write.name, write.spec) == ("new", FOUND)
    assert write.labels[LABEL_AUTO_DISCOVERED] == "true"
    made = read_site(resource("GridSite", "new", dict(write.spec), labels=dict(write.labels)))
    assert evaluate_site(made, world(labels=OPEN)).reason == "TrustMaterialMissing"
    after = dataclasses.replace(world(labels=OPEN), sites=(made,))
    assert list(site_writes(after)) == [], "once it is there, nothing is to be done"


@pytest.mark.parametrize(
    "seen",
    [
        pytest.param(world(), id="the network does not say so"),
        pytest.param(world(labels={LABEL_AUTO_DISCOVER: "no"}), id="the network says no"),
        pytest.param(world(name="here", labels=OPEN), id="it is ourselves"),
        pytest.param(world(name="Not_A_Name", labels=OPEN), id="no object could have its name"),
        pytest.param(
            world(member=dataclasses.replace(ALIVE, state=Membership.DEAD), labels=OPEN), id="it is dead"
        ),
        pytest.param(
            world(site("new", gridNetworkRef="other"), labels=OPEN), id="it is another network's site"
        ),
        pytest.param(
            world(site("new", egress={"address": "old:1"}), labels=OPEN),
            id="somebody names its address by the older name",
        ),
        pytest.param(
            world(site("new", gatewayEndpoint=FOUND["gatewayEndpoint"])),
            id="its address is known already",
        ),
        pytest.param(
            world(site("new"), member=dataclasses.replace(ALIVE, address="javascript:x")),
            id="no address at all",
        ),
    ],
)
def test_nothing_is_written(seen: ObservedState) -> None:
    assert list(site_writes(seen)) == []


def owned(document, manager="grid-operator"):
    """Give the manager the whole gatewayEndpoint."""
    endpoint = {"f:gatewayEndpoint": {"f:address": {}, "f:tls": {"f:serverName": {}}}}
    document["metadata"]["managedFields"] = [{"manager": manager, "fieldsV1": {"f:spec": endpoint}}]
    return document


@pytest.mark.parametrize(("manager", "follows"), [("grid-operator", True), ("flux", False)])
def test_only_an_endpoint_that_the_operator_set_follows_gossip(manager, follows) -> None:
    declared = owned(site("new", gatewayEndpoint={"address": "old:1", "tls": {"serverName": "x"}}), manager)
    named = {"gatewayEndpoint": {"address": "10.0.0.9:8443", "tls": {"serverName": "new.grid.internal"}}}
    assert list(site_writes(world(declared))) == [WriteSite("new", named, {}, "uid-new", "1")] * follows


@pytest.mark.parametrize("text", ["", "[]", "{", '{"spec": 1}', "[" * 100_000], ids=len)
def test_a_damaged_last_applied_annotation_declares_no_field(text) -> None:
    declared = site("new")
    declared["metadata"]["annotations"] = {"kubectl.kubernetes.io/last-applied-configuration": text}
    (write,) = site_writes(world(declared))
    assert write.spec["gatewayEndpoint"]["address"] == ALIVE.address


@pytest.mark.parametrize(
    ("own", "address", "written"),
    [
        pytest.param(site("here"), "10.1.1.1:8443", ["10.1.1.1:8443"], id="not said yet"),
        pytest.param(owned(site("here", gatewayEndpoint={"address": "old:1"})), "b:1", ["b:1"], id="moved"),
        pytest.param(site("here", gatewayEndpoint={"address": "old:1"}), "b:1", [], id="of unknown origin"),
        pytest.param(site("here", gatewayEndpoint={"address": "a:1"}), "a:1", [], id="said already"),
        pytest.param(site("here", egress={"address": "old:1"}), "a:1", [], id="named by a person"),
        pytest.param(site("here"), "", [], id="a Service without an address"),
    ],
)
def test_our_own_address_is_that_of_our_gateways_service(
    own: dict[str, Any], address: str, written: list[str]
) -> None:
    found = ObservedState(site="here", sites=(read_site(own),), gateway=address)
    assert [write.spec["gatewayEndpoint"]["address"] for write in site_writes(found)] == written


def test_a_discovered_site_follows_its_gossip() -> None:
    made = resource("GridSite", "new", FOUND, labels={LABEL_AUTO_DISCOVERED: "true"})
    moved = dataclasses.replace(ALIVE, address="10.0.0.10:8443")
    (write,) = site_writes(world(made, member=moved))
    assert write.spec["gatewayEndpoint"]["address"] == "10.0.0.10:8443"
    bare = resource(
        "GridSite", "new", {"gridNetworkRef": "production"}, labels={LABEL_AUTO_DISCOVERED: "true"}
    )
    assert [write.spec for write in site_writes(world(bare))] == [FOUND]


def test_fields_that_a_member_does_not_gossip_are_omitted() -> None:
    silent = dataclasses.replace(ALIVE, address="", facts=SiteMetadata(role="queen"))
    (write,) = site_writes(world(member=silent, labels=OPEN))
    assert write.spec == {"gridNetworkRef": "production", "role": "provider"}


MADE: dict[str, Any] = {"labels": {LABEL_AUTO_DISCOVERED: "true"}}
PINNED = {"canonicalFingerprints": ["ab" * 32]}
NOBODY = dataclasses.replace(world(), members={})
LEFT = world(member=dataclasses.replace(ALIVE, state=Membership.LEFT))
DEAD = world(member=dataclasses.replace(ALIVE, state=Membership.DEAD))


@pytest.mark.parametrize(
    ("what", "seen", "after_s", "gone"),
    [
        pytest.param(site("new", **MADE), LEFT, 0, True, id="it said goodbye"),
        pytest.param(site("new", **MADE), NOBODY, TOMBSTONE_TTL_S, True, id="the mesh has forgotten it"),
        pytest.param(site("new", **MADE), NOBODY, 60, False, id="this operator has only begun to listen"),
        pytest.param(site("new", **MADE), DEAD, TOMBSTONE_TTL_S, False, id="it is dead, and may come back"),
        pytest.param(site("new", **MADE), world(), TOMBSTONE_TTL_S, False, id="it is there"),
        pytest.param(site("new", gridNetworkRef="old", **MADE), NOBODY, 0, True, id="its network is gone"),
        pytest.param(
            site("new", trust=PINNED, **MADE), LEFT, TOMBSTONE_TTL_S, False, id="a person pinned it"
        ),
        pytest.param(site("new"), LEFT, TOMBSTONE_TTL_S, False, id="a person declared it"),
        pytest.param(
            site("here", **MADE), NOBODY, TOMBSTONE_TTL_S, False, id="it is our own, by whatever label"
        ),
    ],
)
def test_an_unpinned_discovered_site_is_deleted_with_its_member(
    what: dict[str, Any], seen: ObservedState, after_s: float, *, gone: bool
) -> None:
    seen = dataclasses.replace(seen, sites=(read_site(what),), started_at=1_000.0)
    assert list(site_removals(seen, 1_000.0 + after_s)) == ([RemoveSite("new", "1")] if gone else [])


@pytest.mark.parametrize(
    "changes",
    [
        pytest.param({"settled": False}, id="the mesh has not been heard"),
        pytest.param(
            {"networks": (), "unreadable": {"GridNetwork production": ("x",)}}, id="a broken network"
        ),
        pytest.param({"meshes": {"production": MeshStatus(running=False, reason="x")}}, id="no mesh runs"),
    ],
)
def test_an_isolated_operator_deletes_no_sites(changes: dict[str, Any]) -> None:
    made = read_site(site("new", **MADE))
    assert list(site_removals(dataclasses.replace(NOBODY, sites=(made,), **changes), TOMBSTONE_TTL_S)) == []


@pytest.mark.parametrize(
    ("manager", "pinned", "zone"),
    [("kubectl", False, "eu"), ("grid-operator", True, "eu"), ("grid-operator", False, "us")],
)
def test_gossip_cannot_change_a_manual_or_pinned_sovereignty_zone(manager, pinned, zone):
    spec = {**FOUND, "sovereigntyZone": "eu", "role": "edge"} | (
        {"trust": {"canonicalFingerprints": ["a" * 64]}} if pinned else {}
    )
    found = resource("GridSite", "new", spec, labels={LABEL_AUTO_DISCOVERED: "true"})
    found["metadata"]["managedFields"] = [
        {"manager": manager, "fieldsV1": {"f:spec": {"f:sovereigntyZone": {}}}}
    ]
    (write,) = site_writes(world(found, labels=OPEN))
    assert (write.spec["zone"], (spec | write.spec)["sovereigntyZone"]) == ("1a", zone)


def under_a_ca(spec, **trust):
    """Return a grid that the discovered site `new` has left."""
    found = resource("GridSite", "new", spec, labels={LABEL_AUTO_DISCOVERED: "true"})
    grid = read_network(network(trust={"caBundle": "x", "domain": "grid.internal", **trust}))
    left = dataclasses.replace(ALIVE, state=Membership.LEFT)
    return dataclasses.replace(world(found, member=left), networks=(grid,))


@pytest.mark.parametrize(("spec", "removed"), [(FOUND, []), ({"gridNetworkRef": "production"}, ["new"])])
def test_the_only_record_of_a_sites_region_stays(spec, removed):
    assert [each.name for each in site_removals(under_a_ca(spec), 0.0)] == removed


def test_a_listed_grant_reaches_a_silent_site():
    (write,) = site_writes(under_a_ca(FOUND, grants=[{"site": "new", "region": "eu-west"}]))
    assert write.spec["region"] == "eu-west"
