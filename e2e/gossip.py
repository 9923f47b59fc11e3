"""Prove that edge-control's operator receives gossip from both provider sites.

A restarted operator keeps its stored overlay, so a healthy overlay proves nothing. These checks drain one
provider in each site and wait for the overlay to show it. sim-a stays open and serves the traffic.
"""

from __future__ import annotations

from e2e import actions, checks
from e2e.lab import EAST, EAST_A, EAST_B, WEST, WEST_CLUSTER
from grid.contract.overlay import Admission, Overlay

_PROVIDERS = ((EAST, "sim-b"), (WEST, "sim-west"))
_EXPECTED = {
    EAST_A: Admission.NEW_AND_EXISTING,
    EAST_B: Admission.EXISTING_ONLY,
    WEST_CLUSTER: Admission.EXISTING_ONLY,
}


def _shows_change(overlay: Overlay) -> str | None:
    actual = {candidate.cluster: candidate.admission for candidate in overlay.candidates}
    wrong = [cluster for cluster, admission in _EXPECTED.items() if actual.get(cluster) is not admission]
    return f"the operator lacks the current state of {', '.join(wrong)}" if wrong else None


change_providers = actions.set_drain("existingOnly", *_PROVIDERS)
revert_providers = actions.set_drain(None, *_PROVIDERS)
change_received = checks.overlay("changes in both provider sites reach the overlay", _shows_change)
