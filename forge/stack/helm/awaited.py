"""Work out from a release's record which objects helm is waiting for, and how they are doing."""

from forge.plan.interfaces.kube import Kube
from forge.plan.objects import Object, ObjectRef
from forge.stack.helm.storage import located_objects
from forge.stack.readiness.conditions import WaitState, parse_condition
from forge.stack.readiness.custom_resources import is_custom
from forge.stack.readiness.jobs import outcome
from forge.stack.readiness.objects import has_pods, readiness
from forge.stack.readiness.pod_status import ConditionCheck
from praxis_frozen import Frozen

_UNFINISHED = ("Running", "Unknown", "Failed")
"""The phases of a hook that helm has started, and has not recorded as successful."""
_WITH_READINESS = (
    *("Deployment", "StatefulSet", "DaemonSet", "ReplicaSet", "Pod"),
    *("Service", "PersistentVolumeClaim", "CustomResourceDefinition"),
)
"""The built-in kinds that `helm --wait` waits for. It does not wait for a Job that is not a hook."""


class Unready(Frozen):
    """An object that helm is waiting for.

    Attributes:
        live: The object, or None if it does not exist.
        pods: The pods of the object's current revision. A bare pod lists itself.
        has_failed: True if the object is a hook that has failed for good.
    """

    ref: ObjectRef
    reason: str
    live: Object | None = None
    pods: tuple[Object, ...] = ()
    is_hook: bool = False
    has_failed: bool = False

    @property
    def name(self) -> str:
        name = f"{self.ref.kind.lower()}/{self.ref.name}"
        return f"hook {name}" if self.is_hook else name

    def __str__(self) -> str:
        return f"{self.name}: {self.reason}"


def started_hooks(record: Object, *, only_failed: bool = False) -> list[ObjectRef]:
    """Return the hook Jobs and Pods that helm has started, and has not recorded as successful.

    helm saves its record before each hook but not after it, so such a hook may have finished since. With
    *only_failed*, only the hooks that are recorded as failed are returned.
    """
    phases = ("Failed",) if only_failed else _UNFINISHED
    refs: list[ObjectRef] = []
    for hook in record.get("hooks") or ():
        if hook.get("kind") in ("Job", "Pod") and _phase(hook) in phases:
            refs += map(ObjectRef.of, located_objects(hook["manifest"], record["namespace"]))
    return refs


def is_past_its_objects(record: Object) -> bool:
    """Return True if helm has finished waiting for a release's objects, because a post hook has started.

    *record* is helm's record of the revision.
    """
    for hook in record.get("hooks") or ():
        is_only_post = not any(event.startswith("pre-") for event in hook.get("events") or ())
        if is_only_post and _phase(hook):
            return True
    return False


def objects_with_readiness(record: Object) -> list[ObjectRef]:
    """Return the objects that `--wait` waits for. Only helm 4 waits for custom resources."""
    is_helm_4 = "apply_method" in record
    refs = []
    for manifest in located_objects(record.get("manifest") or "", record["namespace"]):
        ref = ObjectRef.of(manifest)
        if is_custom(ref.api_version):
            if is_helm_4:
                refs.append(ref)
        elif ref.kind in _WITH_READINESS or (is_helm_4 and ref.kind == "APIService"):
            refs.append(ref)
    return refs


def check_hook(ref: ObjectRef, kube: Kube) -> Unready | None:
    """Return why helm is still waiting for a hook, or None if the hook has succeeded or is gone."""
    live = kube.get(*ref.address)
    if live is None:
        return None
    if ref.kind == "Pod":
        phase = (live.get("status") or {}).get("phase")
        if phase == "Succeeded":
            return None
        reason = readiness(live, with_name=False)[1] or "it has not completed"
        return Unready(ref, reason, live, (live,), is_hook=True, has_failed=phase == "Failed")
    check = ConditionCheck(kube, parse_condition("complete"))
    result = check.check([live])
    if result.state is WaitState.MET:
        return None
    has_failed = outcome(live).state is WaitState.FAILED
    return Unready(ref, result.short_reason, live, tuple(check.pods), is_hook=True, has_failed=has_failed)


def check_object(ref: ObjectRef, kube: Kube) -> Unready | None:
    """Return why helm is still waiting for an object, or None if the object is ready."""
    live = kube.get(*ref.address)
    if live is None:
        return Unready(ref, "it does not exist yet")
    if has_pods(ref):
        check = ConditionCheck(kube, parse_condition("available"))
        result = check.check([live])
        if result.state is WaitState.MET:
            return None
        return Unready(ref, result.short_reason, live, tuple(check.pods))
    found, reason = readiness(live, with_name=False)
    if found.is_ok:
        return None
    return Unready(ref, reason, live, (live,) if ref.kind == "Pod" else ())


def _phase(hook: Object) -> str:
    return str((hook.get("last_run") or {}).get("phase") or "")
