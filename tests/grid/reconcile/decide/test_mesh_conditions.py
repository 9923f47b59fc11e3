"""Mesh conditions in GridNetwork and GridSite statuses."""

import dataclasses
from typing import Any

import pytest

from grid.mesh.model import Membership, MeshStatus, SiteMember
from grid.reconcile.observed_state import ObservedState
from tests.grid.kit.observed_states import NOW, lab, settle

KEYED = {"tls": {"swimKeyRef": {"namespace": "grid-system", "name": "grid-swim-key"}}}
RUNNING = MeshStatus(running=True, reason="Running")
WEST = ("production", "provider-west")


def network_conditions(world: ObservedState) -> dict[str, tuple[str, str]]:
    status = world.networks[0].status
    found = status.conditions if status else ()
    return {
        each.type: (each.status, each.reason)
        for each in found
        if each.type in {"MeshRunning", "SiteNameUnique"}
    }


def site_conditions(world: ObservedState, name: str) -> dict[str, tuple[str, str]]:
    site = next(each for each in world.sites if each.metadata.name == name)
    return {each.type: (each.status, each.reason) for each in (site.status.conditions if site.status else ())}


@pytest.mark.parametrize(
    ("standing", "expected"),
    [
        pytest.param(
            RUNNING,
            {"MeshRunning": ("True", "Running"), "SiteNameUnique": ("True", "OnlyOne")},
            id="a member",
        ),
        pytest.param(
            MeshStatus(running=False, reason="SwimKeyMalformed", message="why"),
            {"MeshRunning": ("False", "SwimKeyMalformed")},
            id="without a key",
        ),
        pytest.param(
            dataclasses.replace(RUNNING, taken_by="10.0.0.9:7946"),
            {"MeshRunning": ("True", "Running"), "SiteNameUnique": ("False", "NameTaken")},
            id="its name is taken",
        ),
        pytest.param(None, {}, id="not known yet"),
    ],
)
def test_a_network_reports_its_membership_condition(
    standing: MeshStatus | None, expected: dict[str, tuple[str, str]]
) -> None:
    meshes = {"production": standing} if standing else {}
    world, _ = settle(lab(spec=KEYED, meshes=meshes))
    assert network_conditions(world) == expected


def test_a_new_leader_keeps_the_previous_condition_until_it_has_data() -> None:
    first, _ = settle(lab(spec=KEYED, meshes={"production": RUNNING}))
    world, _ = settle(first, now=NOW + 1)
    before = network_conditions(world)
    again, decision = settle(dataclasses.replace(world, meshes={}), now=NOW + 5)
    assert network_conditions(again) == before != {}
    assert not [each for each in decision.actions if getattr(each, "kind", "") == "GridNetwork"]


@pytest.mark.parametrize(
    ("state", "phase", "condition"),
    [
        pytest.param(Membership.ALIVE, "Active", ("True", "Alive"), id="alive"),
        pytest.param(Membership.SUSPECT, "Active", ("True", "Suspect"), id="suspect is a condition only"),
        pytest.param(Membership.DEAD, "Active", ("False", "Dead"), id="dead, and its gateway proves itself"),
        pytest.param(Membership.LEFT, "Left", ("False", "Left"), id="left"),
    ],
)
def test_site_status_reflects_mesh_membership(
    state: Membership, phase: str, condition: tuple[str, str]
) -> None:
    world, _ = settle(lab(members={WEST: SiteMember(state, NOW - 1)}))
    assert site_conditions(world, "provider-west")["MemberAlive"] == condition
    site = next(each for each in world.sites if each.metadata.name == "provider-west")
    assert site.status is not None
    assert site.status.phase == phase


def announced(world: ObservedState) -> Any:
    site = next(each for each in world.sites if each.metadata.name == "provider-west")
    return site.status.public_cert_pem if site.status else None


def test_what_a_site_announced_is_shown_and_kept_while_it_is_silent() -> None:
    world, _ = settle(lab(certificates={WEST: b"-----BEGIN CERTIFICATE-----"}))
    assert announced(world) == "-----BEGIN CERTIFICATE-----"
    silent, decision = settle(dataclasses.replace(world, certificates={}), now=NOW + 5)
    assert announced(silent) == "-----BEGIN CERTIFICATE-----"
    assert not [each for each in decision.actions if getattr(each, "name", "") == "provider-west"]


@pytest.mark.parametrize(("without_tcp", "status"), [((), "True"), (("west (lb.test:7946)",), "False")])
def test_a_network_names_the_sites_that_only_udp_reaches(without_tcp, status):
    mesh = dataclasses.replace(RUNNING, without_tcp=without_tcp)
    world, _ = settle(lab(spec=KEYED, meshes={"production": mesh}))
    (found,) = (each for each in world.networks[0].status.conditions if each.type == "StateFetchable")
    assert found.status == status
    assert ("TCP" in found.message and "west (lb.test:7946)" in found.message) == bool(without_tcp)


def test_a_site_that_knows_nobody_says_so_until_it_is_found() -> None:
    world = lab(spec=KEYED)
    for knows_nobody, reasons in ((True, ["NoSeeds"]), (False, [])):
        mesh = dataclasses.replace(RUNNING, knows_nobody=knows_nobody)
        world, _ = settle(dataclasses.replace(world, meshes={"production": mesh}))
        assert [
            each.reason for each in world.networks[0].status.conditions if each.type == "PeersKnown"
        ] == reasons
