"""What a restarted operator publishes before it hears its peers, second by second in virtual time."""

from dataclasses import replace

import pytest

from grid.mesh.model import Membership, MeshStatus, SiteMember
from grid.reconcile.observed_state import SiteProbe, TlsResult
from grid.scoring.health import HealthState, ProviderPhase
from tests.grid.kit.observed_states import NOW, VERIFIED, capacity, lab, settle, with_provider
from tests.grid.kit.resources import gateway, provider
from tests.grid.reconcile.decide.test_pipeline import BUSY, EAST, UNREACHED, WEST, overlay, told

pytestmark = pytest.mark.slow

WRONG_PIN = SiteProbe(TlsResult.PIN_MISMATCH, HealthState(ProviderPhase.AVAILABLE, NOW))


class Operator:
    """The lab's control operator, restarted after its overlay has expired."""

    def __init__(self, *capacities, profile="external", providers=()):
        spec = {
            "gatewayRefs": [gateway("edge-us-east", maxAge="30s", profile=profile)],
            "staleCandidateTtlSeconds": 30,
            "tls": {"swimKeyRef": {"namespace": "grid-system", "name": "grid-swim-key"}},
        }
        self.world, _ = settle(with_provider(lab(*capacities, spec=spec), *providers))
        self.now = NOW + 100
        self.restart()

    def restart(self):
        self.memory = None
        self.observe(capacities=(), members={}, site_probes={}, settled=False, started_at=self.now)

    def observe(self, **changes):
        self.world = replace(self.world, **changes)

    def meet(self, site, state=Membership.ALIVE):
        members = {**self.world.members, ("production", site): SiteMember(state, self.now)}
        self.observe(members=members, settled=True)

    def report(self, site, *capacities):
        reported = self.world.reported | {("production", site)}
        self.observe(capacities=self.world.capacities + capacities, reported=reported)

    def handle(self, site):
        self.meet(site)
        self.report(site, capacity(site))

    def expect(self, candidates, seconds=1):
        """Decide once a second. Sites that have reported keep reporting."""
        for _ in range(seconds):
            fresh = (replace(each, at=self.now, reading=int(self.now)) for each in self.world.capacities)
            self.world, decision = settle(replace(self.world, capacities=tuple(fresh)), self.memory, self.now)
            assert told(self.world) == candidates, f"after {self.now - self.world.started_at} s"
            self.memory = decision.memory
            self.now += 1

    @property
    def overlay_is_valid(self):
        return overlay(self.world).valid_until > self.now


@pytest.mark.long
@pytest.mark.parametrize("silence_s", [1, 11, 35, 59, 400])
@pytest.mark.parametrize("report_first", [False, True])
def test_a_late_address_changes_no_route(silence_s, report_first):
    operator = Operator()
    operator.expect([EAST, WEST], silence_s)
    steps = [operator.meet, lambda site: operator.report(site, capacity(site))]
    for site in (WEST, EAST):
        for step in steps[::-1] if report_first else steps:
            step(site)
            operator.expect([EAST, WEST], 3)
    operator.expect([EAST, WEST], 70)
    assert overlay(operator.world).revision == 1
    assert operator.overlay_is_valid


def test_without_any_peer_the_overlay_expires_instead_of_becoming_empty():
    operator = Operator()
    for _ in range(60):
        operator.expect([EAST, WEST])
        assert operator.overlay_is_valid
    operator.expect([EAST, WEST], 31)
    assert not operator.overlay_is_valid


def test_a_local_provider_keeps_the_overlay_valid():
    operator = Operator(providers=[provider("local")])
    operator.expect(told(operator.world), 61)
    operator.expect(["edge-control"], 60)
    assert operator.overlay_is_valid


def test_a_silent_site_ages_from_the_first_contact_with_another():
    operator = Operator()
    operator.expect([EAST, WEST], 40)
    operator.handle(EAST)
    operator.expect([EAST, WEST], 30)
    operator.expect([EAST, f"={WEST}"], 31)
    operator.expect([EAST], 5)


def test_candidates_age_from_the_start_when_there_is_no_peer_to_wait_for():
    operator = Operator(capacity(EAST))
    operator.observe(settled=True, meshes={"production": MeshStatus(running=True, reason="Running")})
    operator.expect([EAST], 30)
    operator.expect([f"={EAST}"], 31)
    operator.expect([])


def test_a_dead_site_keeps_its_sessions_for_the_ttl():
    operator = Operator()
    operator.handle(EAST)
    operator.meet(WEST, Membership.DEAD)
    operator.expect([EAST, f"={WEST}"], 31)
    operator.expect([EAST])


@pytest.mark.parametrize(
    "evidence", ["left", "no providers", "unhealthy", "deleted", "wrong pin", "unreachable"]
)
@pytest.mark.parametrize("after_s", [2, 20])
def test_evidence_withdraws_a_site_at_once(evidence, after_s):
    operator = Operator()
    operator.expect([EAST, WEST], after_s)
    match evidence:
        case "left":
            operator.meet(WEST, Membership.LEFT)
        case "no providers":
            operator.meet(WEST)
            operator.report(WEST)
        case "unhealthy":
            operator.meet(WEST)
            operator.report(WEST, capacity(WEST, phase=ProviderPhase.UNAVAILABLE))
        case "deleted":
            operator.observe(sites=tuple(site for site in operator.world.sites if site.metadata.name != WEST))
        case _:
            operator.observe(
                site_probes={EAST: VERIFIED, WEST: WRONG_PIN if evidence == "wrong pin" else UNREACHED}
            )
    operator.expect([EAST], 15)


def test_wrong_certificates_can_empty_the_overlay_without_any_peer():
    operator = Operator()
    operator.observe(site_probes={EAST: WRONG_PIN, WEST: WRONG_PIN})
    operator.expect([])
    operator.observe(site_probes={EAST: UNREACHED, WEST: UNREACHED})
    operator.expect([], 15)


def test_when_all_clusters_restart_routes_follow_the_gateways_until_gossip_works():
    operator = Operator()
    for _ in range(2):
        operator.restart()
        operator.expect([EAST, WEST])
        operator.observe(site_probes={EAST: UNREACHED, WEST: UNREACHED})
        operator.expect([EAST, WEST], 30)
    operator.observe(site_probes={EAST: UNREACHED, WEST: VERIFIED})
    operator.expect([WEST], 5)
    operator.observe(site_probes={EAST: VERIFIED, WEST: VERIFIED})
    operator.expect([EAST, WEST], 5)
    operator.handle(EAST)
    operator.handle(WEST)
    operator.expect([EAST, WEST], 70)


@pytest.mark.parametrize("profile", ["external", "workload"])
def test_an_overloaded_candidate_is_not_reopened(profile):
    operator = Operator(capacity(EAST), capacity(WEST, signals=BUSY), profile=profile)
    operator.expect([EAST, f"={WEST}"], 40)
