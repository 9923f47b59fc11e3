"""Helpers for the steps that run a command: kubeconfig contexts, captured values and errors."""

from collections.abc import Mapping

from forge.errors import OperationFailed
from forge.plan.interfaces.clusters import ClusterAccess
from forge.plan.interfaces.resource_kind import ApplyContext, LabAdapters
from forge.plan.resources import StepResource


def kube_contexts(resource: StepResource, lab: LabAdapters) -> Mapping[str, ClusterAccess]:
    """Map context names to the clusters that are up, with the step's cluster first."""
    return contexts_of(resource.cluster, resource.contexts, lab)


def contexts_of(own: str, contexts: Mapping[str, str], lab: LabAdapters) -> Mapping[str, ClusterAccess]:
    found: dict[str, ClusterAccess] = {}
    for cluster, context in contexts.items():
        try:
            found[context] = lab.clusters.access(cluster)
        # Clusters come up in parallel, so another cluster may not be up yet. The command then runs without
        # that cluster's context.
        except OperationFailed:
            if cluster == own:
                raise
    return found


def first_captures(cluster: str, context: ApplyContext) -> Mapping[str, str]:
    """Return the cluster's captured values as they were when this run first asked for them.

    An `exec` step that has moved in forge.yaml finds its earlier capture here, even after the state record at
    its old position has been overwritten.
    """
    if (name := f"captures of {cluster}") not in context.cache:
        records = (r for r in context.records().values() if r.captures and r.key.cluster == cluster)
        context.cache[name] = {key: value for record in records for key, value in record.captures.items()}
    found: Mapping[str, str] = context.cache[name]
    return found


def command_failed(name: str, command: str, code: int, lines: tuple[str, ...]) -> OperationFailed:
    """Build the error for a command of step *name* that exited with a non-zero code."""
    return OperationFailed(
        "FG0740",
        f"{name}: {command} failed",
        why=f"it exited with code {code}",
        hint="fix the cause, and run it again; its changes were not rolled back",
        changed=None,
        detail=lines[-20:],
    )
