"""Order objects so that their dependencies are applied first and deleted last."""

from collections.abc import Sequence

from forge.host.kube.api_resources import BUILTIN, CRD
from forge.plan.objects import Object

_DEFINITIONS = ("Namespace", CRD)
_WORKLOADS = ("Pod", "Deployment", "ReplicaSet", "StatefulSet", "DaemonSet", "Job", "CronJob")
_INTERCEPTORS = ("ValidatingWebhookConfiguration", "MutatingWebhookConfiguration", "APIService")


def rank(api_version: str, kind: str) -> int:
    """Return a kind's place in the apply order, from 0 (first) to 4 (last).

    Namespaces and CRDs get 0, workloads 2, other built-in kinds 1, and custom resources 3. Webhooks and
    APIServices get 4, because they block requests until their backend runs.
    """
    if kind in _DEFINITIONS:
        return 0
    if kind in _INTERCEPTORS:
        return 4
    if kind in _WORKLOADS:
        return 2
    group = api_version.rpartition("/")[0]
    builtin = BUILTIN.kind(api_version, kind) is not None or "." not in group or group.endswith(".k8s.io")
    return 1 if builtin else 3


def group_by_rank(objects: Sequence[Object]) -> list[list[int]]:
    """Group the objects' indices by ascending rank, keeping their order within a rank."""
    ranks: dict[int, list[int]] = {}
    for index, manifest in enumerate(objects):
        ranks.setdefault(rank(str(manifest.get("apiVersion")), str(manifest.get("kind"))), []).append(index)
    return [ranks[number] for number in sorted(ranks)]


def defined_kinds(objects: Sequence[Object]) -> frozenset[tuple[str, str]]:
    """Return the (apiVersion, kind) pairs that the CRDs among the objects serve."""
    found = set()
    for manifest in objects:
        if manifest.get("kind") == CRD:
            spec = manifest.get("spec") or {}
            for version in spec.get("versions") or ():
                if isinstance(version, dict) and version.get("served", True):
                    kind = str((spec.get("names") or {}).get("kind"))
                    found.add((f"{spec.get('group')}/{version.get('name')}", kind))
    return frozenset(found)
