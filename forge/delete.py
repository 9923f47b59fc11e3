"""The functions through which plans and faults delete a lab's resources, objects and files.

No plan or fault calls an adapter's delete except through this module. Anything that may hold data is first
checked against the deletion policy, which raises if the deletion is not allowed. Forwards, pods, empty
namespaces and saved undo commands hold no data. tests/forge/test_delete.py enforces both rules.
"""

from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import ExitStack, contextmanager

from forge.errors import OperationFailed
from forge.plan.data_safety import losses
from forge.plan.data_safety.deletion_policy import Deletion, DeletionPolicy
from forge.plan.interfaces.files import ANY_ROOT
from forge.plan.interfaces.host import Host
from forge.plan.interfaces.kube import FORBIDDEN, Kube
from forge.plan.interfaces.progress import Cancel
from forge.plan.interfaces.resource_kind import ApplyContext
from forge.plan.objects import FOUND_FILE, Object, ObjectRef, StepOutput
from forge.plan.resources import AuthorityResource, SecretResource, ServiceResource
from forge.plan.restarts.live_update import STOP_GRACE_S
from forge.plan.shutdown import report_forced_end
from forge.plan.values import Key, Observed, Owner


def service(live: Observed, context: ApplyContext, successor: ServiceResource | None = None) -> None:
    """Remove a service, after checking the deletion policy against the files that the service has now.

    The files are listed again because the service may have written its first data since the plan was made.
    On the embedded runtime, a *successor* gets them, unless `--replace` has asked for a fresh start.
    """
    policy, host = context.deletions, context.host
    has_layers = losses.has_layers(host.runtime)
    heir = None if has_layers or str(live.key) in policy.replaced else successor
    # Listing the files that a container wrote is slow, so it is skipped if they make no difference.
    is_accepted = (has_layers and policy.discards_layers) or policy.accepts_loss_of(live.key)
    lost = () if is_accepted else host.written_files(live)
    if heir is not None:
        lost = losses.covered_files(lost, heir)
    is_ours = live.owner == context.owner
    policy.check(Deletion(str(live.key), is_ours, holds_data=bool(lost), is_routine=has_layers))
    grace_s = STOP_GRACE_S if context.is_live_update else None
    forced_end = host.remove_service(live, grace_s, keeps_files=heir is not None)
    if not context.is_live_update:
        report_forced_end(live.key, forced_end, context.note)


def service_at_once(live: Observed, context: ApplyContext) -> None:
    """Remove a service and the files that it wrote, without a grace period for shutdown.

    The deletion policy is checked first.
    """
    context.deletions.check(Deletion(str(live.key), live.owner == context.owner, holds_data=True))
    context.host.remove_service(live, 0.0)


def one_off(live: Observed, owner: Owner, host: Host, deletions: DeletionPolicy) -> None:
    """Remove a container or process left by `praxis-forge run`, and the files that it wrote.

    The deletion policy is checked first.
    """
    deletions.check(Deletion(str(live.key), live.owner == owner, holds_data=True))
    host.remove_one_off(live)


def volume(live: Observed, context: ApplyContext) -> None:
    context.deletions.check(_of_resource(live, context))
    context.host.remove_volume(live)


def unsynced_data(volumes: Collection[Observed], kill: Callable[[], None], context: ApplyContext) -> set[Key]:
    """Simulate a power cut: call *kill*, then discard the writes to *volumes* that were not synced.

    *kill* must end the services that use the volumes. The deletion policy is checked first. Returns the
    volumes that are known to have lost nothing.
    """
    for live in volumes:
        is_ours = live.owner == context.owner
        context.deletions.check(Deletion(f"the unsynced data of {live.key}", is_ours, holds_data=True))
    with ExitStack() as stack:
        switches = [stack.enter_context(context.host.disks.power_switch(live)) for live in volumes]
        kill()
        unchanged = set()
        for live, cut_power in zip(volumes, switches, strict=True):
            if not cut_power():
                unchanged.add(live.key)
    return unchanged


def network(live: Observed, context: ApplyContext) -> None:
    context.deletions.check(_of_resource(live, context))
    context.host.remove_network(live)


def cluster(live: Observed, full_name: str, context: ApplyContext) -> None:
    """Delete a cluster, after checking the deletion policy.

    A cluster with the driver `existing` stays, and only Forge's files for access to it are deleted.
    """
    context.deletions.check(_of_resource(live, context))
    context.clusters.remove(live, full_name, context.cancel)


def forward(live: Observed, context: ApplyContext) -> None:
    context.lab.forwards.remove(live.key.name)


def key_material(live: Observed, context: ApplyContext) -> None:
    """Delete the files of a CA, a certificate or a generated secret, after checking the deletion policy."""
    context.deletions.check(_of_resource(live, context))
    context.material.remove(live.key)


def before_new_key(key: Key, wanted: AuthorityResource | SecretResource, context: ApplyContext) -> None:
    """Check the deletion policy if applying *wanted* would replace a CA's key or a secret."""
    if context.material.would_replace(wanted):
        context.deletions.check(Deletion(str(key), is_ours=True, holds_data=True))


def _of_resource(live: Observed, context: ApplyContext) -> Deletion:
    holds_data = losses.resource_loss(live.key, live) is not None
    return Deletion(str(live.key), live.owner == context.owner, holds_data)


def own_objects(refs: Collection[ObjectRef], cluster: str, context: ApplyContext) -> None:
    """Delete the objects in *refs* that carry this lab's labels, after checking the policy."""
    kube = context.kube(cluster)
    for deletion in _of_objects(refs, cluster, kube):
        context.deletions.check(deletion)
    kube.delete(refs, owner=context.owner, cancel=context.cancel)


def empty_namespace(ref: ObjectRef, cluster: str, context: ApplyContext) -> None:
    """Delete a namespace of this lab in which the caller has found nothing."""
    context.kube(cluster).delete((ref,), owner=context.owner, cancel=context.cancel)


def known_objects(refs: Collection[ObjectRef], cluster: str, context: ApplyContext, cancel: Cancel) -> None:
    """Delete Kubernetes objects without checking their owner labels, after checking the policy.

    The caller must have found them to be this lab's, as the objects of its Helm releases are.
    """
    kube = context.kube(cluster)
    for deletion in _of_objects(refs, cluster, kube):
        context.deletions.check(deletion)
    kube.delete(refs, cancel=cancel)


def before_helm(refs: Collection[ObjectRef], cluster: str, context: ApplyContext) -> None:
    """Check the deletion policy for objects that `helm upgrade` or `helm uninstall` will delete."""
    for deletion in _of_objects(refs, cluster, context.kube(cluster)):
        context.deletions.check(deletion)


def requested_objects(
    refs: Collection[ObjectRef], cluster: str, context: ApplyContext, cancel: Cancel
) -> tuple[ObjectRef, ...]:
    """Delete the objects that a `delete` step names, and return those that existed."""
    kube = context.kube(cluster)
    for ref in with_data(refs, kube):
        if kube.get(*ref.address) is not None:
            context.deletions.check(
                Deletion(str(ref), is_ours=False, holds_data=True, cluster=cluster, is_requested=True)
            )
    return kube.delete(refs, cancel=cancel)


def pods(refs: Collection[ObjectRef], kube: Kube, context: ApplyContext, grace_s: int | None) -> bool:
    """Delete pods for a fault or a sweep's reset, and return True if any of them existed."""
    return bool(kube.delete(refs, grace_s=grace_s, cancel=context.cancel))


def broken_pods(refs: Collection[ObjectRef], kube: Kube, cancel: Cancel) -> None:
    """Delete outdated pods that block the rollout of one of this lab's workloads."""
    kube.delete(refs, cancel=cancel)


def _of_objects(refs: Collection[ObjectRef], cluster: str, kube: Kube) -> list[Deletion]:
    holding = set(with_data(refs, kube))
    return [Deletion(str(ref), is_ours=True, holds_data=ref in holding, cluster=cluster) for ref in refs]


def with_data(refs: Collection[ObjectRef], kube: Kube) -> list[ObjectRef]:
    """Return the Kubernetes objects in *refs* whose deletion would lose data.

    An object holds data by its kind, or because it owns an object that does: Kubernetes deletes an object
    with its owner. A database operator's resource, for example, may own a StatefulSet, which owns a volume
    claim.
    """
    namespaces = {ref.namespace for ref in refs if not losses.holds_data(ref)}
    owners: set[tuple[str, str, str]] = set()
    for namespace in namespaces:
        owners |= _all_owners(_stores_in(namespace, kube), kube)
    return [ref for ref in refs if losses.holds_data(ref) or (ref.kind, ref.namespace, ref.name) in owners]


def _stores_in(namespace: str, kube: Kube) -> list[Object]:
    """List the volume claims in *namespace*, which other objects there may own.

    An empty *namespace* stands for cluster scope, and adds PersistentVolumes and namespaces.
    """
    resources = ["persistentvolumeclaims"]
    if not namespace:
        resources += ["persistentvolumes", "namespaces"]
    found: list[Object] = []
    for resource in resources:
        with _unless_forbidden():
            found += kube.select(resource, namespace)
    return found


def _all_owners(objects: Iterable[Object], kube: Kube) -> set[tuple[str, str, str]]:
    """Return the kind, namespace and name of the objects' owners, of their owners, and so on.

    Owners that are Pods are ignored, because a volume claim that a Pod owns is only scratch space.
    """
    owners: set[tuple[str, str, str]] = set()
    unvisited = list(objects)
    while unvisited:
        metadata = unvisited.pop()["metadata"]
        namespace = metadata.get("namespace", "")
        for owner in metadata.get("ownerReferences") or ():
            kind = owner["kind"]
            name = owner["name"]
            # A claim that a Pod owns is an ephemeral volume. It is scratch space that goes whenever the Pod
            # is replaced, so it does not count as data.
            is_ephemeral_volume = kind == "Pod"
            if is_ephemeral_volume or (kind, namespace, name) in owners:
                continue
            # The reference does not say whether the owner is in this namespace or cluster-scoped.
            owners.add((kind, namespace, name))
            owners.add((kind, "", name))
            with _unless_forbidden():
                live = kube.get(owner["apiVersion"], kind, namespace, name)
                if live is not None:
                    unvisited.append(live)
    return owners


@contextmanager
def _unless_forbidden() -> Iterator[None]:
    """Ignore a Forbidden error from Kubernetes, so that an account with few rights can still prune."""
    try:
        yield
    except OperationFailed as error:
        if error.code != FORBIDDEN:
            raise


def step_file(step: Key, output: StepOutput, context: ApplyContext) -> None:
    """Delete a file that a stack step wrote, after checking the deletion policy.

    A file that existed before the step first ran is kept.
    """
    # The original spec.root is unknown, but the path was checked when it was written.
    files = context.files.within(ANY_ROOT)
    if output.kind == FOUND_FILE:
        return
    holds_data = losses.output_loss(step, output) is not None and files.exists(output.name)
    name = losses.file_name(output.name)
    context.deletions.check(Deletion(name, is_ours=True, holds_data=holds_data, cluster=step.cluster))
    files.remove(output.name)


def before_overwrite(path: str, cluster: str, context: ApplyContext) -> None:
    """Check the deletion policy before a step overwrites a file that this lab did not write."""
    context.deletions.check(Deletion(losses.file_name(path), is_ours=True, holds_data=True, cluster=cluster))


def before_undo(output: StepOutput, cluster: str, context: ApplyContext) -> None:
    """Check the deletion policy before an undo command runs."""
    context.deletions.check(
        Deletion(losses.undo_name(output), is_ours=True, holds_data=True, cluster=cluster)
    )


def saved_undo(output: StepOutput, context: ApplyContext) -> None:
    """Delete the file that holds a saved undo command."""
    context.files.remove(output.name)
