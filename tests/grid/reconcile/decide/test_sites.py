"""GridSite phase transitions from pins, probes and membership."""

import dataclasses
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from grid.crd.network import read_network
from grid.crd.site import GridSite, read_site
from grid.mesh.model import Membership, SiteMember
from grid.reconcile.decide.sites import TRANSITIONS, SiteState, evaluate_site
from grid.reconcile.observed_state import (
    CONNECTION_ERRORS,
    IdentityCheck,
    ObservedState,
    SiteProbe,
    TlsResult,
)
from grid.scoring.health import HealthState, ProviderPhase
from tests.grid.kit.resources import network, site

PINS = {"canonicalFingerprints": ["ab" * 32]}
ENDPOINT = {"address": "east:8443", "tls": {"serverName": "east.grid.internal"}}
WORLD = ObservedState(site="here")


def east(before: str | None = None, **spec: Any) -> GridSite:
    """Build a site that can be probed unless a required field is None. *before* is its previous phase."""
    given: dict[str, Any] = {"gatewayEndpoint": ENDPOINT, "trust": PINS, **spec}
    if before is not None:
        given["status"] = {"phase": before, "observedGeneration": 1}
    return read_site(site("east", **{name: value for name, value in given.items() if value is not None}))


def reach(found: TlsResult, failures: int = 0) -> SiteProbe:
    phase = ProviderPhase.UNAVAILABLE if failures >= 3 else ProviderPhase.AVAILABLE
    return SiteProbe(found, HealthState(phase, 0.0, failures=failures))


def world(found: SiteProbe | None = None, member: Membership | None = None) -> ObservedState:
    return dataclasses.replace(
        WORLD,
        site_probes={} if found is None else {"east": found},
        members={} if member is None else {("production", "east"): SiteMember(member, 0.0)},
    )


def meshed(seen: ObservedState) -> ObservedState:
    """Return the observed state with the mesh enabled on its network."""
    key = {"tls": {"swimKeyRef": {"namespace": "grid-system", "name": "grid-swim-key"}}}
    return dataclasses.replace(seen, networks=(read_network(network("production", **key)),))


@pytest.mark.parametrize(
    ("what", "seen", "phase", "reason"),
    [
        pytest.param(
            east(gatewayEndpoint=None), world(), "Pending", "AwaitingDiscovery", id="nothing is known"
        ),
        pytest.param(
            east(gatewayEndpoint=None),
            world(member=Membership.ALIVE),
            "Discovered",
            "GatewayAddressMissing",
            id="in the mesh, without an address",
        ),
        pytest.param(east(), world(), "Connecting", "AwaitingProbe", id="not probed yet"),
        pytest.param(
            east(gatewayEndpoint={**ENDPOINT, "address": "east:84430"}),
            world(),
            "Connecting",
            "GatewayAddressInvalid",
            id="a port that is none",
        ),
        pytest.param(east(trust=None), world(), "Connecting", "TrustMaterialMissing", id="no trust at all"),
        pytest.param(
            east(trust={"certFingerprint": "aa:bb"}),
            world(reach(TlsResult.VERIFIED)),
            "Connecting",
            "TrustMaterialInvalid",
            id="the older kind of pin",
        ),
        pytest.param(
            east(trust={**PINS, "certFingerprint": "aa:bb"}),
            world(reach(TlsResult.VERIFIED)),
            "Connecting",
            "TrustMaterialInvalid",
            id="both kinds of pin",
        ),
        pytest.param(
            east(gatewayEndpoint={"address": "east:8443"}),
            world(),
            "Connecting",
            "TrustMaterialMissing",
            id="no name to verify it by",
        ),
        pytest.param(
            east(gatewayEndpoint={"address": "east:8080", "tls": {"mode": "Plaintext"}}),
            world(reach(TlsResult.VERIFIED)),
            "Connecting",
            "IdentityVerificationRequired",
            id="plaintext never proves anything",
        ),
        pytest.param(east(), world(reach(TlsResult.VERIFIED)), "Active", "TlsVerified", id="verified"),
        pytest.param(
            east(gatewayEndpoint=None, egress=ENDPOINT),
            world(reach(TlsResult.VERIFIED)),
            "Active",
            "TlsVerified",
            id="verified at the address under its older name",
        ),
        pytest.param(
            east("Active"),
            world(reach(TlsResult.PIN_MISMATCH)),
            "Connecting",
            "PinMismatch",
            id="another certificate",
        ),
        pytest.param(
            east(),
            world(reach(TlsResult.CONNECTION_FAILED)),
            "Connecting",
            "ConnectionFailed",
            id="never reached yet",
        ),
        pytest.param(
            east("Active"),
            world(reach(TlsResult.CONNECT_TIMEOUT, 2)),
            "Active",
            "TlsVerified",
            id="two probes lost",
        ),
        pytest.param(
            east("Active"),
            world(reach(TlsResult.CONNECT_TIMEOUT, 3)),
            "Unreachable",
            "ConnectTimeout",
            id="three probes lost",
        ),
        pytest.param(
            east("Active"),
            world(reach(TlsResult.CONNECTION_FAILED, 1), Membership.DEAD),
            "Unreachable",
            "ConnectionFailed",
            id="dead in the mesh and one probe lost",
        ),
        pytest.param(
            east("Active"),
            world(reach(TlsResult.VERIFIED), Membership.DEAD),
            "Active",
            "TlsVerified",
            id="dead in the mesh, but it proves itself",
        ),
        pytest.param(
            east("Unreachable"),
            world(reach(TlsResult.CONNECTION_FAILED, 1)),
            "Unreachable",
            "ConnectionFailed",
            id="still unreachable, also by a new operator",
        ),
        pytest.param(
            east("Unreachable"), world(reach(TlsResult.VERIFIED)), "Active", "TlsVerified", id="back again"
        ),
        pytest.param(
            east("Active"), world(), "Active", "TlsVerified", id="a new operator keeps what was proved"
        ),
        pytest.param(
            east("Active"),
            world(reach(TlsResult.VERIFIED), Membership.LEFT),
            "Left",
            "Left",
            id="it said goodbye",
        ),
        pytest.param(
            east("Left"),
            world(reach(TlsResult.VERIFIED), Membership.ALIVE),
            "Active",
            "TlsVerified",
            id="it came again",
        ),
        pytest.param(
            east("Left"),
            meshed(world(reach(TlsResult.VERIFIED))),
            "Left",
            "Left",
            id="it said goodbye to the operator before this one",
        ),
        pytest.param(
            east("Left"),
            world(reach(TlsResult.VERIFIED)),
            "Active",
            "TlsVerified",
            id="it said goodbye in a mesh that is no more",
        ),
        pytest.param(
            east(role="edge", gatewayEndpoint=None),
            world(reach(TlsResult.VERIFIED)),
            "Active",
            "TlsVerified",
            id="an edge, by its gateway's certificate",
        ),
        pytest.param(
            east(role="edge", gatewayEndpoint=None),
            world(),
            "Connecting",
            "AwaitingProbe",
            id="an edge waits for its own proof and no peer",
        ),
    ],
)
def test_site_phase_and_reason(what: GridSite, seen: ObservedState, phase: str, reason: str) -> None:
    found = evaluate_site(what, seen)
    assert (found.phase, found.reason) == (phase, reason)


@pytest.mark.parametrize(
    ("identity", "before", "phase", "reason"),
    [
        pytest.param(None, None, "Pending", "AwaitingIdentityCheck", id="not checked yet"),
        pytest.param(None, "Active", "Active", "AwaitingIdentityCheck", id="not checked yet, but before"),
        pytest.param(
            IdentityCheck(TlsResult.VERIFIED),
            None,
            "Active",
            "IdentityVerified",
            id="our certificate is the pinned one",
        ),
        pytest.param(
            IdentityCheck(TlsResult.PIN_MISMATCH, "another"),
            "Active",
            "Connecting",
            "PinMismatch",
            id="our certificate is another",
        ),
        pytest.param(
            IdentityCheck(TlsResult.TRUST_MATERIAL_INVALID, "tls.crt contains a private key"),
            "Active",
            "Active",
            "TrustMaterialInvalid",
            id="no certificate can be read, and one was proved",
        ),
        pytest.param(
            IdentityCheck(TlsResult.TRUST_MATERIAL_MISSING, "tls.key cannot be read"),
            "Connecting",
            "Connecting",
            "TrustMaterialMissing",
            id="no certificate can be read, and none was proved",
        ),
    ],
)
def test_our_own_site_waits_for_no_peer(
    identity: IdentityCheck | None, before: str | None, phase: str, reason: str
) -> None:
    here = dataclasses.replace(WORLD, site="east", identity=identity)
    found = evaluate_site(east(before, gatewayEndpoint=None, trust=None), here)
    assert (found.phase, found.reason) == (phase, reason)
    assert found.message == (identity.detail if identity else "")


@pytest.mark.parametrize(
    "found", [TlsResult.UNTRUSTED_ISSUER, TlsResult.TLS_PROTOCOL_ERROR, TlsResult.TRUST_MATERIAL_MISSING]
)
@pytest.mark.parametrize(
    ("what", "member", "phase", "reason"),
    [
        pytest.param(east("Active"), None, "Active", "TlsVerified", id="what was proved stands"),
        pytest.param(
            east("Active", generation=2), None, "Connecting", "OwnIdentityUnusable", id="another spec was not"
        ),
        pytest.param(
            east("Active"), Membership.DEAD, "Unreachable", "OwnIdentityUnusable", id="who is dead is dead"
        ),
        pytest.param(
            east("Unreachable"), None, "Unreachable", "OwnIdentityUnusable", id="who was lost is still"
        ),
        pytest.param(east(), None, "Connecting", "OwnIdentityUnusable", id="who never proved itself"),
    ],
)
def test_a_rejection_is_ignored_while_the_local_identity_is_broken(
    found: TlsResult, what: GridSite, member: Membership | None, phase: str, reason: str
) -> None:
    """A private key in place of the local certificate must not close remote sites."""
    broken = IdentityCheck(TlsResult.TRUST_MATERIAL_INVALID, "tls.crt contains a private key")
    seen = dataclasses.replace(world(reach(found, 9), member), identity=broken)
    after = evaluate_site(what, seen)
    assert (after.phase, after.reason) == (phase, reason)


@pytest.mark.parametrize(
    "found", [TlsResult.PIN_MISMATCH, TlsResult.IDENTITY_MISMATCH, TlsResult.CERTIFICATE_EXPIRED]
)
def test_a_wrong_peer_certificate_is_reported_regardless_of_the_local_identity(found: TlsResult) -> None:
    broken = IdentityCheck(TlsResult.PIN_MISMATCH, "another")
    assert (
        evaluate_site(east("Active"), dataclasses.replace(world(reach(found)), identity=broken)).reason
        == found
    )


def test_removing_pins_revokes_verification() -> None:
    missing = IdentityCheck(
        TlsResult.TRUST_MATERIAL_MISSING, "the local GridSite has no trust.canonicalFingerprints"
    )
    here = dataclasses.replace(WORLD, site="east", identity=missing)
    assert evaluate_site(east("Active", trust=None, generation=2), here).phase == "Connecting"


REACHES = st.none() | st.builds(reach, st.sampled_from(TlsResult), st.integers(0, 4))
SPECS = st.sampled_from(
    [
        {},
        {"gatewayEndpoint": None},
        {"trust": None},
        {"gatewayEndpoint": {"address": "a:1", "tls": {"mode": "Plaintext"}}},
    ]
)


@given(st.sampled_from(list(TRANSITIONS)), SPECS, REACHES, st.none() | st.sampled_from(Membership))
def test_phase_changes_follow_the_transition_table(
    before: str, spec: dict[str, Any], found: SiteProbe | None, member: Membership | None
) -> None:
    after = evaluate_site(east(before, **spec), world(found, member))
    assert (
        after.phase == before
        or after.phase in TRANSITIONS[before]
        or after == SiteState("Pending", "AwaitingDiscovery")
    )


@given(st.sampled_from(list(TRANSITIONS)), REACHES, st.none() | st.sampled_from(Membership))
def test_nothing_but_a_verified_certificate_makes_a_site_active(
    before: str, found: SiteProbe | None, member: Membership | None
) -> None:
    after = evaluate_site(east(before), world(found, member))
    unasked = found is None or found.found in {*CONNECTION_ERRORS, TlsResult.TRUST_MATERIAL_MISSING}
    kept = before == "Active" and unasked
    assert not after.verified or kept or (found is not None and found.found is TlsResult.VERIFIED)
