"""`graph`: the dependencies between the resources in forge.yaml."""

from forge.app.lab import LocatedLab
from forge.app.reconcile.desired import DesiredState, Note, load_desired_state
from forge.app.run_options import DEFAULTS, RunOptions
from forge.plan.values import Owner


def graph(lab: LocatedLab, note: Note, request: RunOptions = DEFAULTS) -> DesiredState:
    """Load the desired state without observing or changing the lab."""
    state = lab.store.read()
    factories = request.factories(lab, state.owner if state is not None else Owner("", ""))
    return load_desired_state(lab, state, factories, note)[0]
