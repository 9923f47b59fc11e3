"""The resource kind that creates, starts and deletes Kubernetes clusters: KIND, embedded or existing.

The fingerprint excludes the load-balancer pool, the loaded images and the image-to-command mapping, because
they can change without recreating the cluster.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from threading import Event
from typing import Final

from forge import delete
from forge.errors import OperationFailed, Unhealthy, UsageError
from forge.plan.clusters.kind_config import kind_config, with_absolute_mounts, with_ranges
from forge.plan.fingerprint import fingerprint
from forge.plan.interfaces.resource_kind import ApplyContext, PlanContext
from forge.plan.resources import ClusterResource, Driver, LoadResource
from forge.plan.runtimes import traits_of
from forge.plan.values import Change, Desired, Key, Need, Observed, Verb
from forge.retry import Deadline
from forge.spec.images import declared_name
from forge.spec.model import KIND_NETWORK, Cluster, Environment
from forge.spec.rules.step_links import file_writers, kubeconfig_writers, leaves_of
from forge.threads import repeating

KIND: Final = "cluster"
_LAB = Key("network", "lab")
_APPEAR_S = 120.0
_POLL_S = 0.1


def desire(spec: Environment, context: PlanContext) -> tuple[Desired, ...]:
    """Return the declared clusters. Raises UsageError FG0718 for drivers that the runtime lacks."""
    resources = tuple(_resource(cluster, spec, context) for cluster in spec.spec.clusters)
    _check_drivers(resources, context.runtime)
    return tuple(_desired(resource, spec, context) for resource in resources)


def driver_of(cluster: Cluster, runtime: str) -> Driver:
    """Return the cluster's configured driver, or the runtime's default."""
    if cluster.driver is not None:
        return Driver(cluster.driver)
    return traits_of(runtime).driver


def _resource(cluster: Cluster, spec: Environment, context: PlanContext) -> ClusterResource:
    driver = driver_of(cluster, context.runtime)
    full_name = spec.spec.runtime.kind_name(cluster.name)
    pool = context.allocation.pools.get(cluster.name, (None,))[0]
    match driver:
        case Driver.KIND:
            return ClusterResource(
                cluster.name,
                full_name,
                driver,
                control_planes=cluster.nodes.control_planes,
                workers=cluster.nodes.workers,
                node_image=cluster.node_image,
                kind_config=with_ranges(kind_config(cluster), cluster.name, context.allocation.ranges),
                network=_network(spec, context),
                pool=pool,
                loads=tuple(image.name for image in spec.spec.images if image.is_loaded_into(cluster.name)),
                chosen_context=cluster.context,
            )
        case Driver.EMBEDDED:
            images = {image.name: image.process for image in spec.spec.images if image.process is not None}
            block = context.allocation.blocks.get(cluster.name)
            return ClusterResource(
                cluster.name,
                full_name,
                driver,
                block=block,
                pool=pool,
                images=images,
                chosen_context=cluster.context,
            )
        case Driver.EXISTING:
            resource = ClusterResource(cluster.name, full_name, driver, context=cluster.context)
            if cluster.kubeconfig is None or context.files is None:
                return resource
            is_late = cluster.name in kubeconfig_writers(spec, file_writers(leaves_of(spec)))
            return replace(resource, kubeconfig=str(context.files.path(cluster.kubeconfig)), is_late=is_late)


def _network(spec: Environment, context: PlanContext) -> str | None:
    if spec.spec.uses_kind_network:
        return KIND_NETWORK
    return f"{spec.metadata.name}-net" if context.allocation.subnet is not None else None


def _check_drivers(resources: tuple[ClusterResource, ...], runtime: str) -> None:
    supported = (traits_of(runtime).driver, Driver.EXISTING)
    problems = [r for r in resources if r.driver not in supported]
    if problems:
        raise UsageError(
            "FG0718",
            f"the {runtime} runtime does not support every cluster's driver",
            why="; ".join(f"cluster {r.name!r} has driver: {r.driver}" for r in problems),
            hint="omit `driver` to use the runtime's default, or choose another --runtime",
            changed=False,
        )


def _desired(resource: ClusterResource, spec: Environment, context: PlanContext) -> Desired:
    on_network = resource.driver is not Driver.EXISTING and context.allocation.subnet is not None
    needs = [Need(_LAB)] if on_network else []
    node_image = resource.node_image and declared_name(spec.spec.images, resource.node_image)
    needs += [Need(Key("image", i.name)) for i in spec.spec.images if i.name == node_image and i.build]
    config = with_absolute_mounts(resource.kind_config, context.root, context.state_dir)
    return Desired(
        key=Key(KIND, resource.name),
        name=resource.full_name,
        fingerprint=fingerprint(resource),
        resource=replace(resource, kind_config=config),
        needs=tuple(sorted(needs)),
        replaces_with=(_LAB,) if on_network and resource.driver is Driver.KIND else (),
        always_runs=resource.is_late,
    )


def apply(change: Change, desired: Desired, observed: Observed | None, context: ApplyContext) -> str:
    resource = desired.resource
    if not isinstance(resource, ClusterResource):
        raise TypeError(f"{desired.key} is not a cluster")
    if resource.is_late:
        return _connect(desired, resource, context)
    clusters = context.clusters
    if change.verb is Verb.START and observed is not None:
        clusters.start(observed, resource, context.progress, context.cancel)
        return observed.id
    if change.verb is Verb.REPLACE and observed is not None and not observed.kept:
        delete.cluster(observed, resource.full_name, context)
    with loading_early(resource, context) as on_nodes_up:
        return clusters.create(
            desired.key,
            resource,
            context.owner,
            desired.fingerprint,
            context.progress,
            context.cancel,
            on_nodes_up,
        )


@contextmanager
def loading_early(cluster: ClusterResource, context: ApplyContext) -> Iterator[Callable[[], None]]:
    """Begin to load a new cluster's images while its control plane starts, which leaves the machine idle.

    The block creates the cluster, and calls the yielded function once the nodes run. Each image's own action
    later waits for its load.
    """
    references = _early_loads(cluster.name, context)
    begun: set[str] = set()
    are_nodes_up = Event()

    def begin_loads() -> None:
        if not are_nodes_up.is_set():
            return
        for reference in references:
            if reference in begun or context.is_pending(Key("image", reference)):
                continue
            begun.add(reference)
            context.images.begin_load(reference, cluster, context.cancel)

    with repeating(begin_loads, _POLL_S):
        yield are_nodes_up.set


def _early_loads(cluster: str, context: ApplyContext) -> list[str]:
    # Setting the mirrors restarts containerd, and a local registry is reached through them.
    if Key("mirrors", cluster) in context.desired:
        return []
    loads = [one.resource for one in context.desired.values() if one.key.cluster == cluster]
    return [one.reference for one in loads if isinstance(one, LoadResource) and not (one.via or one.push)]


def _connect(desired: Desired, resource: ClusterResource, context: ApplyContext) -> str:
    """Connect to an existing cluster whose kubeconfig a step has just written, and return its id.

    The API server may not listen yet, so transient errors are retried for two minutes. Then Unhealthy FG0794
    is raised.
    """
    deadline = Deadline(context.cancel, _APPEAR_S)
    while True:
        try:
            return context.clusters.create(
                desired.key, resource, context.owner, desired.fingerprint, context.progress, context.cancel
            )
        except OperationFailed as error:
            if not error.is_transient:
                raise
            context.progress(f"waiting: {error.why or error.what}")
            if deadline.wait(1.0):
                raise Unhealthy(
                    "FG0794",
                    f"the API server of cluster {resource.name} did not appear",
                    why=error.why or error.what,
                    hint=f"check that this machine can reach the server in {resource.kubeconfig}",
                    changed=False,
                ) from error


def stop(observed: Observed, context: ApplyContext) -> None:
    context.clusters.stop(observed.key, "")


def remove(observed: Observed, context: ApplyContext) -> None:
    """Delete a cluster. For an `existing` cluster, only Forge's files for access to it are deleted."""
    delete.cluster(observed, "", context)
