"""Prove that edge-control's operator receives gossip from both provider sites.

A restarted operator keeps its stored overlay, so a healthy overlay proves nothing. These checks drain one
provider in each site, reopen it, and wait for the overlay to show both changes. The drain alone is not
enough: a site that has gone silent also becomes existing_only. sim-a stays open and serves the traffic.
"""

from e2e.bounds import Bound
from e2e.lab.grid_lab import EAST, EAST_A, EAST_B, WEST, WEST_CLUSTER
from e2e.runner.scenario import Check, Evidence, ScenarioContext, eventually
from e2e.steps import actions, checks
from grid.contract.overlay import Admission, Overlay

_PROVIDERS = ((EAST, "sim-b"), (WEST, "sim-west"))
_DRAINED = {
    EAST_A: Admission.NEW_AND_EXISTING,
    EAST_B: Admission.EXISTING_ONLY,
    WEST_CLUSTER: Admission.EXISTING_ONLY,
}
_REOPENED = dict.fromkeys(_DRAINED, Admission.NEW_AND_EXISTING)

change_providers = actions.set_drain("existingOnly", *_PROVIDERS)
revert_providers = actions.set_drain(None, *_PROVIDERS)


def change_received(run: ScenarioContext) -> Evidence:
    """Check that edge-control's operator receives gossip from both provider sites.

    The action `change_providers` must have drained one provider in each site. This waits until the overlay
    shows the drains, undoes them, and waits until the overlay shows that too.
    """
    _wait_for(_DRAINED)(run)
    revert_providers(run)
    return _wait_for(_REOPENED)(run)


def _wait_for(expected: dict[str, Admission]) -> Check:
    def mismatch(overlay: Overlay) -> str | None:
        actual = {candidate.cluster: candidate.admission for candidate in overlay.candidates}
        wrong = [cluster for cluster, admission in expected.items() if actual.get(cluster) is not admission]
        return f"the operator lacks the current state of {', '.join(wrong)}" if wrong else None

    return eventually(
        checks.overlay("changes in both provider sites reach the overlay", mismatch), Bound.REJOIN
    )
