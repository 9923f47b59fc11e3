"""Translation of SWIM events to members and capacities, and publish scheduling."""

import dataclasses
from collections.abc import Iterable

import pytest

from grid.crdt.lww import Lww
from grid.crdt.snapshot import Share
from grid.mesh.gossip import (
    MIN_LARGE_PUBLISH_S,
    MIN_PUBLISH_S,
    NAME_CONFLICT_S,
    REFRESH_S,
    GossipPublisher,
    GossipReceiver,
    LocalSiteInfo,
)
from grid.mesh.lanes import write_state
from grid.mesh.model import Drain, Membership, ProviderCapacity, SiteMetadata
from grid.mesh.state_codec import encode_record
from grid.scoring.health import ProviderPhase
from grid.scoring.signals import Signals
from grid.swim.messages import (
    Event,
    FactReceived,
    Lane,
    MemberAlive,
    MemberDown,
    MemberForgotten,
    MemberLeft,
    MemberSuspect,
    MemberUp,
    NameConflict,
)
from tests.grid.kit.observed_states import NOW, capacity

EAST = "provider-east"
PLACE = LocalSiteInfo(SiteMetadata("provider", "us-east"), "10.0.0.1:8443")


def listener(*events: Event, age_s: float = 0.0, now: float = NOW) -> GossipReceiver:
    made = GossipReceiver("production")
    for event in events:
        made.handle(event, age_s, now)
    return made


def told(*capacities: ProviderCapacity, revision: int = 1, now: float = NOW) -> FactReceived:
    lanes = dict(GossipPublisher(EAST).due(capacities, LocalSiteInfo(), revision, now))
    return FactReceived(Lane.STATE, EAST, revision, lanes[Lane.STATE], changed=True)


UP = MemberUp(EAST, "10.0.0.1:7946")


@pytest.mark.parametrize(
    ("events", "state"),
    [
        pytest.param([UP], Membership.ALIVE, id="up"),
        pytest.param([UP, MemberSuspect(EAST)], Membership.SUSPECT, id="suspect"),
        pytest.param([UP, MemberSuspect(EAST), MemberAlive(EAST)], Membership.ALIVE, id="trusted again"),
        pytest.param([UP, MemberSuspect(EAST), MemberDown(EAST)], Membership.DEAD, id="dead"),
        pytest.param([UP, MemberDown(EAST), UP], Membership.ALIVE, id="back"),
        pytest.param([UP, MemberLeft(EAST)], Membership.LEFT, id="left"),
    ],
)
def test_member_state_follows_the_latest_event(events: list[Event], state: Membership) -> None:
    assert listener(*events).members[EAST].state is state


def test_a_member_has_its_transition_time_and_site_metadata() -> None:
    lanes = dict(GossipPublisher(EAST).due((), PLACE, 1, NOW))
    facts = [FactReceived(lane, EAST, 1, payload, changed=True) for lane, payload in lanes.items()]
    before, after = listener(*facts, UP).members[EAST], listener(UP, *facts).members[EAST]
    assert before == after
    assert (after.since, after.address, after.facts.role, after.facts.region) == (
        NOW,
        "10.0.0.1:8443",
        "provider",
        "us-east",
    )


def test_capacities_include_transit_age_and_are_reused_until_updated() -> None:
    made = listener(UP, told(capacity(at=NOW - 4)), age_s=2.0)
    (found,) = made.capacities()
    assert (found.site, found.provider, found.age_s, found.at) == (EAST, "sim-a", 6.0, NOW)
    assert made.capacities() is made.capacities()
    assert not made.handle(MemberAlive(EAST), 0.0, NOW)


def test_a_refresh_resets_the_age() -> None:
    made = listener(UP, told(capacity(at=NOW - 20)), age_s=5.0)
    made.handle(told(capacity(at=NOW + 9), revision=2, now=NOW + 10), 0.5, NOW + 10)
    (found,) = made.capacities()
    assert (found.age_s, found.at) == (1.5, NOW + 10)


def test_newer_state_removes_omitted_providers_even_after_a_counter_reset() -> None:
    made = listener(UP, told(capacity(provider="a"), capacity(provider="b"), revision=50))
    made.handle(told(capacity(provider="b"), revision=51), 0.0, NOW)
    assert [each.provider for each in made.capacities()] == ["b"]


def test_departed_members_offer_nothing_and_forgotten_ones_are_removed() -> None:
    made = listener(UP, told(capacity()), MemberLeft(EAST))
    assert made.capacities() == ()
    made.handle(MemberForgotten(EAST), 0.0, NOW)
    assert (made.members, made.heard.snapshot.shares) == ({}, {})


def test_an_invalid_record_affects_only_its_provider() -> None:
    made = listener(UP, told(capacity(), capacity(provider="removed")))
    good = encode_record(capacity(provider="sim-b"), NOW)
    state = write_state(Share({"sim-a": Lww(b"nothing", 2, EAST), "sim-b": Lww(good, 2, EAST)}), EAST)
    assert made.handle(FactReceived(Lane.STATE, EAST, 2, state, changed=True), 0.0, NOW + 5)
    assert [(each.provider, each.at) for each in made.capacities()] == [("sim-a", NOW), ("sim-b", NOW + 5)]
    assert made.refused == 1


@pytest.mark.parametrize(
    ("changes", "received"),
    [
        ({"models": tuple(f"{n:0256}" for n in range(256))}, ["odd", "odd#1", "sim-a"]),
        ({"access": tuple((str(n), "x") for n in range(65))}, ["sim-a"]),
        ({"access": (("team", "a\n"),)}, ["sim-a"]),
        ({"signals": Signals(cost_usd_per_1k=-1.0)}, ["odd", "sim-a"]),
    ],
)
def test_nothing_is_published_that_peers_would_reject(changes, received) -> None:
    made = listener(UP, told(capacity(provider="odd", **changes), capacity()))
    assert ([each.provider for each in made.capacities()], made.refused) == (received, 0)


def test_a_name_conflict_is_reported_for_a_limited_time() -> None:
    made = listener(NameConflict("10.9.9.9:7946"))
    assert made.taken_by(NOW) == "10.9.9.9:7946"
    assert made.taken_by(NOW + NAME_CONFLICT_S) == ""


def said(publisher: GossipPublisher, capacities: Iterable[ProviderCapacity], now: float) -> list[Lane]:
    return [lane for lane, _ in publisher.due(capacities, PLACE, 1, now)]


def test_all_lanes_are_published_first_and_then_only_refreshes() -> None:
    publisher = GossipPublisher(EAST)
    assert said(publisher, [capacity()], NOW) == [Lane.METADATA, Lane.GATEWAY, Lane.STATE]
    assert said(publisher, [capacity()], NOW + REFRESH_S - 0.1) == []
    assert said(publisher, [capacity()], NOW + REFRESH_S) == [Lane.STATE]


@pytest.mark.parametrize(
    "changed",
    [
        pytest.param([capacity(phase=ProviderPhase.UNAVAILABLE)], id="unhealthy"),
        pytest.param([capacity(drain=Drain.ALL)], id="drained"),
        pytest.param([], id="removed"),
        pytest.param([capacity(), capacity(provider="sim-b")], id="one more"),
        pytest.param([capacity(models=("other",))], id="another model"),
    ],
)
def test_significant_changes_are_published_immediately(changed: list[ProviderCapacity]) -> None:
    publisher = GossipPublisher(EAST)
    said(publisher, [capacity()], NOW)
    assert said(publisher, changed, NOW + 0.01) == [Lane.STATE]


def test_metric_updates_are_coalesced() -> None:
    publisher = GossipPublisher(EAST)
    said(publisher, [capacity(reading=1)], NOW)
    newer = dataclasses.replace(capacity(reading=2), signals=Signals(queue=0.9), at=NOW + 0.1)
    assert said(publisher, [newer], NOW + 0.1) == []
    assert said(publisher, [newer], NOW + MIN_PUBLISH_S) == [Lane.STATE]


def test_a_large_site_throttles_metrics_but_not_significant_changes() -> None:
    many = [capacity(provider=f"sim-{number:03}") for number in range(50)]
    publisher = GossipPublisher(EAST)
    said(publisher, many, NOW)
    newer = [dataclasses.replace(many[0], reading=2), *many[1:]]
    assert said(publisher, newer, NOW + MIN_PUBLISH_S) == []
    assert said(publisher, newer, NOW + MIN_LARGE_PUBLISH_S) == [Lane.STATE]
    drained = [dataclasses.replace(many[0], drain=Drain.ALL), *many[1:]]
    assert said(publisher, drained, NOW + MIN_LARGE_PUBLISH_S + 0.01) == [Lane.STATE]


def test_site_metadata_is_republished_on_change() -> None:
    publisher = GossipPublisher(EAST)
    said(publisher, [], NOW)
    moved = dataclasses.replace(PLACE, gateway="10.0.0.2:8443")
    assert [lane for lane, _ in publisher.due([], moved, 2, NOW + 1)] == [Lane.GATEWAY]


@pytest.mark.parametrize(
    ("changes", "after_s", "wakes"),
    [
        pytest.param({}, 10, False, id="the same sample again"),
        pytest.param({}, 60, True, id="after the last one went stale"),
        pytest.param({"signals": Signals(queue=0.9)}, 10, True, id="another load"),
        pytest.param({"phase": ProviderPhase.UNAVAILABLE}, 10, True, id="a failure"),
        pytest.param({"models": ("other",)}, 10, True, id="other models"),
    ],
)
def test_only_news_triggers_a_reconcile(changes, after_s, wakes) -> None:
    made, now = listener(UP, told(capacity())), NOW + after_s
    assert made.handle(told(capacity(reading=2, **changes), revision=2), 0, now) is wakes
    assert [(each.reading, each.at) for each in made.capacities()] == [(2, now)]
