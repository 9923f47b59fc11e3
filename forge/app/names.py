"""List a lab's names for shell completion, without contacting an engine or a cluster."""

from contextlib import suppress

from forge.app.lab import LocatedLab
from forge.errors import ForgeError


def known_names(
    lab: LocatedLab, cluster: str | None = None, *, only_created: bool = False
) -> set[tuple[str, str]]:
    """Return (kind, name) pairs from forge.yaml and the state, skipping whichever is unreadable.

    With *cluster*, only that cluster's stacks are included. With *only_created*, a lab that is up gives only
    the names in its state, which takes half the time.
    """
    names: set[tuple[str, str]] = set()
    with suppress(ForgeError):
        state = lab.state()
        names |= {(key.kind, key.name) for key in state.resources}
        names |= {("fault", fault.name) for fault in state.faults}
    if names and only_created:
        return names
    with suppress(ForgeError):
        spec = lab.load().environment.spec
        names |= {("service", service.name) for service in spec.services}
        names |= {("cluster", c.name) for c in spec.clusters}
        names |= {("stack", stack) for c in spec.clusters if cluster in (None, c.name) for stack in c.stacks}
    return names
