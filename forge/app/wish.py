"""Build the desired state from forge.yaml: choose the runtime, allocate addresses and resolve values."""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace

from forge import catalog
from forge.app.lab import Lab, choose_runtime
from forge.errors import UsageError
from forge.kinds.service import services_with_address
from forge.plan.allocate import AllocationRequest, allocate, is_allocated
from forge.plan.facts import RuntimeFacts
from forge.plan.interfaces import resource_kind
from forge.plan.interfaces.host import Host
from forge.plan.interfaces.progress import Cancel
from forge.plan.interfaces.resource_kind import PlanContext
from forge.plan.resources import ClusterResource
from forge.plan.values import Allocation, Desired, Key
from forge.spec.load import load
from forge.spec.model import Environment
from forge.state.model import State

Note = Callable[[str], None]
Doors = Callable[[str], resource_kind.LabAdapters]
"""runtime -> the ports beside the host's."""

DEFAULT_POOL = 20
"""Load-balancer addresses of a cluster where the file says nothing of them."""


@dataclass(frozen=True, slots=True)
class Opened:
    """host, doors: open what belongs to a runtime."""

    host: Callable[[str], Host]
    doors: Doors


@dataclass(frozen=True, slots=True)
class Wish:
    """The resources that forge.yaml describes, with the runtime and addresses chosen for them."""

    environment: str
    runtime: str
    allocation: Allocation
    desired: Mapping[Key, Desired]
    clusters: Mapping[Key, ClusterResource]
    spec: Environment


def read(
    lab: Lab, state: State | None, opened: Opened, note: Note, pull: Cancel | None = None
) -> tuple[Wish, Host]:
    """The wish as the file says it now, with every address chosen. Looks at the machine for room
    only when something new needs some. pull: see `choose_runtime`.
    Raises ConfigErrors, UsageError, OperationFailed."""
    loaded = load(lab.config, environ=os.environ)
    for warning in loaded.warnings:
        note(f"warning: {warning.place}: {warning.message}")
    spec = loaded.environment
    if state is not None and _holds(state) and state.owner.environment != spec.metadata.name:
        raise UsageError(
            "FG0405",
            f"this lab is up as {state.owner.environment!r}, and the file says {spec.metadata.name!r}",
            hint="run `praxis-forge down` first, or restore the name",
            changed=False,
        )
    runtime = choose_runtime(lab, spec.spec, state, note, pull)
    host = opened.host(runtime)
    allocation = _allocation(spec, runtime, state, host)
    doors = opened.doors(runtime)
    context = context_of(lab, spec, runtime, allocation, state, doors)
    desired = catalog.desire(spec, context)
    return Wish(spec.metadata.name, runtime, allocation, desired, catalog.clusters(desired), spec), host


def _holds(state: State) -> bool:
    """Whether something of it may stand: a state that was never written is new, or stands for one that was
    lost (forge.state.registry), whose things are there without a record."""
    return bool(state.resources) or not state.generation


def context_of(
    lab: Lab,
    spec: Environment,
    runtime: str,
    allocation: Allocation,
    state: State | None,
    doors: resource_kind.LabAdapters,
) -> PlanContext:
    """What desires are settled with, as far as it is known now."""
    made = spec.spec.clusters or spec.spec.certificates or spec.spec.secrets
    facts = known(state, doors) if made and state is not None else RuntimeFacts()
    facts = replace(facts, addresses=allocation.addresses, pools=allocation.pools)
    files = doors.files.within(spec.spec.root) if _reads_files(spec) else None
    return PlanContext(str(lab.root), str(lab.state_dir), runtime, allocation, facts, files)


def _reads_files(spec: Environment) -> bool:
    """Whether what is asked for depends on what stands in other files: manifests, a build's context."""
    return bool(spec.spec.clusters) or any(image.build is not None for image in spec.spec.images)


def known(state: State, doors: resource_kind.LabAdapters) -> RuntimeFacts:
    """What templates may read, of what is there: captures, and the hashes of what Forge made."""
    fingerprints, previous, secrets = doors.material.fingerprints()
    return RuntimeFacts(
        captures=state.captures,
        pools=state.allocation.pools,
        fingerprints=fingerprints,
        previous=previous,
        addresses=state.allocation.addresses,
        secrets=secrets,
    )


def _allocation(spec: Environment, runtime: str, state: State | None, host: Host) -> Allocation:
    wanted = _wanted(spec, runtime)
    recorded = state.allocation if state is not None else Allocation()
    if is_allocated(wanted, recorded):
        return allocate(wanted, recorded, {})
    return allocate(wanted, recorded, host.survey(()).subnets)


def _wanted(spec: Environment, runtime: str) -> AllocationRequest:
    """What needs room. KIND clusters are on the lab network, where an embedded one has its block."""
    services = services_with_address(spec, runtime)
    network = spec.spec.network
    own = tuple(c.name for c in spec.spec.clusters if c.driver != "existing")
    balancer = network.load_balancer if network is not None else None
    pooled = balancer is None or balancer.type != "none"
    return AllocationRequest(
        environment=spec.metadata.name,
        runtime=runtime,
        network=bool(services or own) or (network is not None and network.cross_cluster),
        services=services,
        subnet=None if network is None or runtime == "embedded" else network.subnet,
        clusters=own,
        embedded=own if runtime == "embedded" else (),
        pool_size=(balancer.pool_size if balancer is not None else DEFAULT_POOL) if pooled and own else 0,
    )
