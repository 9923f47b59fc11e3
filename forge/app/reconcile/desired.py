"""Build the desired state from forge.yaml: choose the runtime, allocate addresses and resolve values."""

import os
import shlex
from collections.abc import Callable, Mapping
from dataclasses import field, replace
from functools import cache

from forge import catalog
from forge.app.lab import LocatedLab
from forge.app.runtime_choice import choose_runtime
from forge.errors import UsageError
from forge.host.system.host_network import udp_port_in_use
from forge.kinds.service import services_with_address
from forge.notes import WarningNote
from forge.plan.compose.compose_volumes import with_compose_names
from forge.plan.facts import RuntimeFacts
from forge.plan.images.registries import with_registry_services
from forge.plan.interfaces import resource_kind
from forge.plan.interfaces.host import Host
from forge.plan.interfaces.progress import Cancel
from forge.plan.interfaces.resource_kind import PlanContext
from forge.plan.network.allocate import AllocationRequest, allocate, is_allocated
from forge.plan.network.flat_network import allocate_ranges, needs_ranges, reserved_ranges
from forge.plan.network.host_ports import allocate_ports
from forge.plan.resources import ClusterResource, Driver, PortBinding, StepResource
from forge.plan.runtimes import traits_of
from forge.plan.services.volumes import has_test_suffix, is_named_volume
from forge.plan.values import Allocation, Desired, Key
from forge.spec.compose.choice import NO_FLAGS, as_arguments
from forge.spec.flat_network import all_ranges
from forge.spec.images import DEFAULT_PLATFORM_VARIABLE
from forge.spec.load import Loaded
from forge.spec.model import Environment
from forge.stack.changes.summary import planned_summary
from forge.state.model import State
from praxis_frozen import Frozen

type Note = Callable[[str], None]
type AdaptersByRuntime = Callable[[str], resource_kind.LabAdapters]
"""A function that returns the adapters for a runtime's name."""

DEFAULT_POOL_SIZE = 20
"""Default number of load-balancer addresses per cluster."""


class RuntimeFactories(Frozen):
    """Functions that open the host and the adapters of a runtime, given its name."""

    host: Callable[[str], Host]
    adapters: AdaptersByRuntime


class DesiredState(Frozen):
    """The resources that forge.yaml describes, with the runtime and addresses chosen for them."""

    environment: str
    runtime: str
    allocation: Allocation
    resources: Mapping[Key, Desired]
    clusters: Mapping[Key, ClusterResource]
    spec: Environment
    loaded: Loaded = field(repr=False)


def load_desired_state(
    lab: LocatedLab,
    state: State | None,
    factories: RuntimeFactories,
    note: Note,
    pull: Cancel | None = None,
    *,
    is_partial: bool = False,
) -> tuple[DesiredState, Host]:
    """Load forge.yaml, choose the runtime, allocate addresses, and return the desired state and the host.

    The subnets in use on the host are listed only if new addresses are needed. If *pull* is given, choosing
    the runtime may pull kind node images, and setting *pull* cancels that. Raises ConfigErrors, UsageError or
    OperationFailed.
    """
    lab.reject_attachment("plan or apply a change")
    loaded = lab.load()
    for warning in loaded.warnings:
        note(WarningNote(f"{warning.place}: {warning.message}"))
    if remembered := sorted(lab.overrides().inputs.keys() - dict(lab.options.inputs).keys()):
        note(f"inputs from an earlier --set: {', '.join(remembered)}")
    note_remembered_flags(lab, note)
    spec = loaded.environment
    if state is not None and _may_have_resources(state) and state.owner.environment != spec.metadata.name:
        raise UsageError(
            "FG0405",
            f"this lab is up as {state.owner.environment!r}, and the file says {spec.metadata.name!r}",
            hint="run `praxis-forge down` first, or restore the name",
            changed=False,
        )
    runtime = choose_runtime(lab, spec.spec, state, note, pull)
    spec = with_registry_services(spec, runtime)
    host = factories.host(runtime)
    allocation = _allocation(spec, runtime, state, host, is_partial=is_partial)
    adapters = factories.adapters(runtime)
    context = plan_context(lab, loaded, spec, runtime, allocation, state, adapters)
    desired = with_compose_names(catalog.desire(spec, context), loaded.compose_volume_names)
    private = loaded.private_inputs.values()
    for key, one in desired.items():
        if isinstance(one.resource, StepResource):
            desired[key] = replace(one, summary=planned_summary(one.resource, private))
    return DesiredState(
        spec.metadata.name,
        runtime,
        allocation,
        desired,
        catalog.clusters(desired),
        spec,
        loaded,
    ), host


def note_remembered_flags(lab: LocatedLab, note: Note) -> None:
    flags = lab.overrides().compose
    if lab.options.compose == NO_FLAGS and flags != NO_FLAGS:
        note(f"from an earlier `up`, until `down`: {shlex.join(as_arguments(flags))}")


def _may_have_resources(state: State) -> bool:
    """Whether the lab that this state describes may have live resources.

    That includes a state recovered from the registry, which has no records of them.
    """
    return bool(state.resources) or not state.generation


def plan_context(
    lab: LocatedLab,
    loaded: Loaded,
    spec: Environment,
    runtime: str,
    allocation: Allocation,
    state: State | None,
    adapters: resource_kind.LabAdapters,
) -> PlanContext:
    """Build the `PlanContext` with which forge.yaml's resources and templates are resolved.

    It holds the lab's paths and addresses, and the values known so far, such as captures.
    """
    made = spec.spec.clusters or spec.spec.certificates or spec.spec.secrets
    facts = runtime_facts(state, adapters) if made and state is not None else RuntimeFacts()
    facts = replace(facts, addresses=allocation.addresses, pools=allocation.pools)
    files = adapters.files.within(spec.spec.root) if _reads_files(spec) else None
    key = b"" if state is None else state.key
    platform = os.environ.get(DEFAULT_PLATFORM_VARIABLE) or None
    suffix = "" if state is None else state.test_suffix or ""
    shared = loaded.protected_volumes
    if state is not None and suffix:
        # A running lab keeps the volumes that it has, because its jobs have prepared those.
        mounted = [record for key, record in state.resources.items() if is_named_volume(key)]
        shared |= {record.key.name for record in mounted if not has_test_suffix(record.name, suffix)}
    return PlanContext(
        str(lab.root),
        str(lab.state_dir),
        runtime,
        allocation,
        facts,
        files,
        key,
        platform,
        suffix,
        frozenset(shared),
    )


def _reads_files(spec: Environment) -> bool:
    """Whether the desired state depends on other files, such as manifests or a build context."""
    return (
        bool(spec.spec.clusters)
        or any(image.build is not None for image in spec.spec.images)
        or any(service.env_file or service.secrets for service in spec.spec.services)
    )


def runtime_facts(state: State, adapters: resource_kind.LabAdapters) -> RuntimeFacts:
    """Collect the values available to templates: captures, addresses, and certificate and secret hashes."""
    fingerprints, previous, secrets = adapters.material.fingerprints()
    return RuntimeFacts(
        captures=state.captures,
        pools=state.allocation.pools,
        fingerprints=fingerprints,
        previous=previous,
        addresses=state.allocation.addresses,
        secrets=secrets,
        authorities=adapters.material.bundles(),
        cluster=cache(lambda name: adapters.clusters.addresses(name)),  # noqa: PLW0108 - opens it only if read
    )


def _allocation(
    spec: Environment, runtime: str, state: State | None, host: Host, *, is_partial: bool
) -> Allocation:
    wanted = _allocation_request(spec, runtime)
    recorded = state.allocation if state is not None else Allocation()
    if state is not None:
        clusters_now = tuple(key.name for key in state.resources if key.traits.is_cluster)
        wanted = replace(wanted, existing=clusters_now, is_partial=is_partial)
    # A partial run removes no service, so a service that forge.yaml lacks must keep its address.
    if is_partial and state is not None:
        existing = [name for name in recorded.addresses if Key("service", name) in state.resources]
        services = tuple(dict.fromkeys([*wanted.services, *existing]))
        wanted = replace(
            wanted,
            services=services,
            network=wanted.network or bool(services or recorded.pools or recorded.reserved_pools),
        )
    clusters = spec.spec.clusters
    is_complete = is_allocated(wanted, recorded) and not needs_ranges(clusters, recorded.ranges)
    subnets = {} if is_complete else host.survey(()).subnets

    def is_free(port: PortBinding) -> bool:
        if port.protocol == "udp":
            return not udp_port_in_use(port.bind, port.host)
        return not host.survey([(port.bind, port.host)]).ports

    allocation = allocate(wanted, recorded, {**subnets, **reserved_ranges(clusters)})
    ranges = allocate_ranges(clusters, allocation.subnet, recorded.ranges, subnets)
    ports = allocate_ports(spec, recorded.ports, is_free)
    return replace(allocation, ports={**recorded.ports, **ports} if is_partial else ports, ranges=ranges)


def _allocation_request(spec: Environment, runtime: str) -> AllocationRequest:
    """Return the request for the subnets and addresses that the lab's services and clusters need.

    kind clusters share the lab network, while each embedded cluster gets an address block of its own.
    """
    if spec.spec.uses_kind_network and not traits_of(runtime).uses_loopback:
        return AllocationRequest(spec.metadata.name, runtime, network=False)
    services = services_with_address(spec, runtime)
    network = spec.spec.network
    own = tuple(c.name for c in spec.spec.clusters if c.driver != "existing")
    balancer = network.load_balancer if network is not None else None
    pooled = balancer is None or balancer.type != "none"
    fixed = {service.name: service.address for service in spec.spec.services if service.address}
    chosen = {cluster.name: cluster.pool for cluster in spec.spec.clusters if cluster.pool}
    return AllocationRequest(
        environment=spec.metadata.name,
        runtime=runtime,
        network=bool(services or own) or (network is not None and network.cross_cluster),
        services=services,
        subnet=None if network is None or traits_of(runtime).uses_loopback else network.subnet,
        clusters=own,
        embedded=own if traits_of(runtime).driver is Driver.EMBEDDED else (),
        pool_size=(balancer.pool_size if balancer is not None else DEFAULT_POOL_SIZE)
        if pooled and own
        else 0,
        cluster_ranges=tuple(cidr for cluster in spec.spec.clusters for cidr in all_ranges(cluster)),
        fixed={} if traits_of(runtime).uses_loopback else fixed,
        chosen_pools={} if traits_of(runtime).uses_loopback else chosen,
    )
