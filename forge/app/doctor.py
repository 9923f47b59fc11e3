"""`doctor`: check that this machine can run the lab, and suggest fixes."""

import sys
from collections.abc import Callable, Mapping
from dataclasses import replace
from pathlib import Path

from forge.app import lab as labs
from forge.app.adapters import tool_images
from forge.app.lab import LocatedLab
from forge.app.reconcile.desired import DesiredState, RuntimeFactories, load_desired_state
from forge.app.reconcile.held_ports import held_ports
from forge.app.run_options import RunOptions
from forge.app.runtime_choice import choose_runtime
from forge.errors import ForgeError, ToolMissing
from forge.host.clusters.kind.preflight import missing_node_images
from forge.host.embedded.link_tables import why_services_cannot_link
from forge.host.system import machine
from forge.plan.clusters.kind_config import kind_nodes
from forge.plan.faults.links import needed_modules, paths_of
from forge.plan.impairment import LinkResource
from forge.plan.interfaces.host import Host
from forge.plan.reports.doctor import (
    DoctorFinding,
    HostFacts,
    HostRequirements,
    Severity,
    diagnose,
    needs_selinux_label,
)
from forge.plan.reports.memory import memory_needed
from forge.plan.resources import Driver, ImageResource
from forge.plan.runtimes import traits_of
from forge.plan.values import Key, Observed, Owner
from forge.state.lock import host_directory
from forge.state.model import State
from praxis_frozen import Frozen


class DoctorReport(Frozen):
    """The result of `doctor`: the findings about this machine, and the error if forge.yaml is unusable."""

    runtime: str
    findings: tuple[DoctorFinding, ...]
    config_error: ForgeError | None = None

    @property
    def has_errors(self) -> bool:
        return self.config_error is not None or any(f.severity is Severity.ERROR for f in self.findings)


def doctor(
    lab: LocatedLab, note: Callable[[str], None], open_host: labs.HostFactory = labs.open_host
) -> DoctorReport:
    """Check the host and, if it exists, forge.yaml. Changes nothing."""
    desired_state, error = None, None
    state = lab.store.read()
    owner = state.owner if state is not None else Owner("", "")
    factories = RunOptions(open_host=open_host).factories(lab, owner)
    if lab.options.config is not None and not lab.config.exists():
        # The file that `--config` names does not exist. Loading it raises the same error as in any other
        # command.
        lab.load()
    if lab.config.exists():
        try:
            desired_state, _ = load_desired_state(lab, state, factories, note)
        except ForgeError as raised:
            error = raised
    runtime = desired_state.runtime if desired_state else choose_runtime(lab, None, state, note)
    host = factories.host(runtime)
    facts = _facts(lab, host, desired_state)
    if facts.engine and desired_state:
        facts = replace(
            facts, held_ports=held_ports(desired_state, desired_state.resources, state, factories)
        )
    services = sum(key.kind == "service" for key in desired_state.resources) if desired_state else 0
    memory = (
        memory_needed(desired_state.resources.values(), _observe(factories, desired_state, state))
        if desired_state
        else 0
    )
    links = [d.resource for d in desired_state.resources.values()] if desired_state else []
    modules = frozenset(
        m for one in links if isinstance(one, LinkResource) for m in needed_modules(paths_of(one))
    )
    declared = desired_state.spec.spec.services if desired_state else ()
    unlabelled = tuple(service.name for service in declared if needs_selinux_label(service))
    needs = HostRequirements(runtime, services, memory, modules, _kind_nodes(lab, runtime), unlabelled)
    return DoctorReport(runtime, diagnose(_with_engine_machine(facts, host), needs), error)


def _kind_nodes(lab: LocatedLab, runtime: str) -> int:
    """Count the lab's KIND nodes from forge.yaml alone, so that this works without an engine."""
    if traits_of(runtime).driver is not Driver.KIND:
        return 0
    try:
        clusters = lab.load().environment.spec.clusters
    except ForgeError:
        return 0
    return kind_nodes(clusters)


def _with_engine_machine(facts: HostFacts, host: Host) -> HostFacts:
    """Return the facts with the memory and cgroup version of the machine that runs the containers.

    The facts change only if that is another machine than this one, such as Docker Desktop's VM.
    """
    other = host.other_machine() if facts.engine else None
    if other is None:
        return facts
    return replace(facts, is_engine_elsewhere=True, memory_available=other.memory, cgroup=other.cgroup)


def _observe(
    factories: RuntimeFactories, desired_state: DesiredState, state: State | None
) -> Mapping[Key, Observed]:
    """Observe the lab's services and the clusters that Forge has created for it.

    The result is empty if the lab is down or the runtime does not respond.
    """
    if state is None:
        return {}
    services = {key: one.name for key, one in desired_state.resources.items() if key.kind == "service"}
    clusters = {key: one for key, one in desired_state.clusters.items() if one.driver is not Driver.EXISTING}
    records = {key: record for key, record in state.resources.items() if key in clusters}
    try:
        return {
            **factories.host(desired_state.runtime).observe(state.owner, services),
            **factories.adapters(desired_state.runtime).clusters.observe(state.owner, clusters, records),
        }
    except ForgeError:
        return {}


def _facts(lab: LocatedLab, host: Host, desired_state: DesiredState | None) -> HostFacts:
    engine, engine_error = _engine(host)
    node_images, kind_error = _check_kind(desired_state) if engine and desired_state else ((), "")
    return HostFacts(
        system=machine.system(),
        disk_free=machine.disk_free(lab.state_dir),
        memory_available=machine.memory_available(),
        inotify_instances=machine.sysctl("fs.inotify.max_user_instances"),
        inotify_watches=machine.sysctl("fs.inotify.max_user_watches"),
        file_limit=machine.file_limit(),
        cgroup=machine.cgroup_version(),
        engine=engine,
        engine_error=engine_error,
        state_writable=machine.not_writable((lab.state_dir, host_directory())),
        missing_programs=_missing_programs(lab, desired_state),
        missing_images=(*_missing_images(host, desired_state), *node_images) if engine else (),
        kind_error=kind_error,
        missing_modules=host.missing_modules(tool_images(desired_state.spec) if desired_state else ())
        if engine
        else None,
        service_links_error=why_services_cannot_link() if engine and host.runtime == "embedded" else "",
        refusals=host.check_refusals() if engine else None,
        has_selinux=engine is not None and host.has_selinux(),
        uses_nftables=engine is not None and host.uses_nftables(),
    )


def _engine(host: Host) -> tuple[str | None, str]:
    try:
        return host.describe(), ""
    except ForgeError as error:
        return None, error.why or error.what


def _missing_programs(lab: LocatedLab, desired_state: DesiredState | None) -> dict[str, str] | None:
    """Return the services' programs that the embedded runtime would not find on this machine.

    Return None if the check does not apply: forge.yaml is not loaded, or the runtime runs images.
    """
    if desired_state is None or traits_of(desired_state.runtime).runs_images:
        return None
    # The services are read from the spec and not from the desired resources. A service whose arguments use a
    # value that `up` generates has no resource yet.
    spec = desired_state.spec.spec
    wanted = []
    for service in spec.services:
        program = next(iter(spec.argv_of(service)), "")
        if "/" in program and not service.image:
            program = str(lab.root / (service.working_dir or "") / program)
        if program and "{{" not in program:
            wanted.append((program, f"service {service.name}"))
    return machine.missing_programs(wanted, str(Path(sys.executable).parent))


def _check_kind(desired_state: DesiredState) -> tuple[tuple[ImageResource, ...], str]:
    """Return the kind node images that are missing, and why kind cannot be run ("" if it can)."""
    clusters = [
        (c.node_image, c.kind_config) for c in desired_state.clusters.values() if c.driver is Driver.KIND
    ]
    try:
        return tuple(
            map(ImageResource, missing_node_images(clusters, desired_state.runtime) if clusters else ())
        ), ""
    except ToolMissing as error:
        return (), error.why or error.what


def _missing_images(host: Host, desired_state: DesiredState | None) -> tuple[ImageResource, ...]:
    desired = desired_state.resources if desired_state else {}
    images = {key: d.resource for key, d in desired.items() if isinstance(d.resource, ImageResource)}
    if not images:
        return ()
    present = host.observe(Owner("", ""), {key: image.reference for key, image in images.items()})
    return tuple(image for key, image in images.items() if key not in present)
