"""Describe an attached Compose project or kind cluster with the types of an ordinary lab. No I/O.

Faults, sweeps, logs and `ui` then work on an attachment unchanged. These values are only for reading. The
planner never gets them: `load_desired_state` refuses an attachment.
"""

from collections.abc import Collection, Iterator
from typing import Final

from forge.plan.attachment import Attachment, ProjectContainer
from forge.plan.resources import HealthCheck, ProbeType, ServiceResource
from forge.plan.values import Desired, Key, Need, Recorded, RecordPhase
from forge.spec.dependencies import Dependency
from forge.spec.lifetime import Lifetime
from forge.spec.load import Loaded
from forge.spec.model import Cluster, Environment, EnvironmentSpec, Metadata
from forge.spec.parser.nodes import MapNode, Span
from forge.spec.services import PortMapping, Service, Volume
from forge.spec.source import Source

CLUSTER_FINGERPRINT: Final = "attached"


def loaded_spec(attachment: Attachment) -> Loaded:
    """Build the equivalent of a loaded forge.yaml for an attached Compose project or kind cluster.

    `LocatedLab.load` returns this for an attachment. The models are not validated, because the engine runs
    names and images that forge.yaml would refuse.
    """
    clusters = []
    if attachment.is_cluster:
        context = f"kind-{attachment.name}"
        clusters.append(Cluster.model_construct(name=attachment.name, driver="existing", context=context))
    services = tuple(_service(container, attachment) for container in attachment.containers)
    environment = Environment.model_construct(
        api_version="forge.praxis.dev/v1alpha1",
        kind="Environment",
        metadata=Metadata.model_construct(name=attachment.name),
        spec=EnvironmentSpec.model_construct(services=services, clusters=tuple(clusters)),
    )
    source = Source(attachment.folder, "", MapNode(Span(0, 0, 0, 0)))
    return Loaded(environment, attachment.folder, "", (), source)


def _service(container: ProjectContainer, attachment: Attachment) -> Service:
    ports = [
        PortMapping.model_construct(bind_address=port.bind, host=port.host, container=port.container)
        for port in container.ports
    ]
    mounts = [
        Volume.model_construct(source=bind.source, target=bind.target, read_only=bind.is_read_only)
        for bind in container.binds
    ]
    dependencies = [Dependency.model_construct(name=name) for name in _dependencies(container, attachment)]
    return Service.model_construct(
        name=container.name,
        image=container.image,
        job=container.is_job,
        network="environment" if container.own_networks else "none",
        aliases=(container.service, container.container_name),
        depends_on=tuple(dependencies),
        ports=tuple(ports),
        volumes=tuple(mounts),
        tmpfs=container.tmpfs,
    )


def _dependencies(container: ProjectContainer, attachment: Attachment) -> list[str]:
    return [other.name for other in attachment.containers if other.service in container.depends_on]


def container_fingerprint(container_id: str) -> str:
    """Return the value that stands in for the configuration hash of an attached project's container.

    Compose replaces a container to change its settings, so the container's id is enough.
    """
    return f"container:{container_id}"


def desired_resources(attachment: Attachment) -> dict[Key, Desired]:
    """Describe an attached Compose project's containers, or an attached kind cluster, as `Desired` values.

    `status` reads their health checks and ports.
    """
    desired = {}
    if attachment.is_cluster:
        for key in (Key("cluster", attachment.name), workloads_key(attachment.name)):
            desired[key] = Desired(key, attachment.name, CLUSTER_FINGERPRINT, None)
    for container in attachment.containers:
        key = Key("service", container.name)
        resource = ServiceResource(
            container.name,
            container.container_name,
            container.image,
            ports=container.ports,
            health=HealthCheck(ProbeType.IMAGE) if container.has_health_check else None,
            compose_defaults=True,
        )
        desired[key] = Desired(
            key,
            container.container_name,
            container_fingerprint(container.id),
            resource,
            needs=tuple(Need(Key("service", name)) for name in _dependencies(container, attachment)),
            gated=True,
            lifetime=Lifetime.JOB if container.is_job else Lifetime.SERVER,
        )
    return desired


def workloads_key(cluster: str) -> Key:
    """Return the state key under which the workloads of an attached kind cluster are recorded.

    It has the form of a stack step's key, because an ordinary lab records its workloads under its steps.
    """
    return Key("step", f"{cluster}/attached/workloads")


def records(attachment: Attachment, halted: Collection[Key]) -> Iterator[Recorded]:
    """Yield the state records that an attachment's containers or cluster would have in a lab.

    Args:
        halted: The keys of the services that a fault has stopped, killed or paused.
    """
    created = RecordPhase.CREATED
    for container in attachment.containers:
        key = Key("service", container.name)
        fingerprint = container_fingerprint(container.id)
        yield Recorded(
            key, created, container.container_name, fingerprint, container.id, stopped=key in halted
        )
    if attachment.is_cluster:
        yield Recorded(Key("cluster", attachment.name), created, attachment.name, CLUSTER_FINGERPRINT)
        yield Recorded(
            workloads_key(attachment.name), created, "", CLUSTER_FINGERPRINT, objects=attachment.workloads
        )
