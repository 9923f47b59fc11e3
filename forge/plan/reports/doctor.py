"""The checks of `doctor`: compare host facts with a lab's requirements and suggest fixes."""

from collections.abc import Iterable, Mapping
from enum import StrEnum

from forge.plan.faults.links import MODULES_FIX, NETEM
from forge.plan.interfaces.host import PortHolder
from forge.plan.resources import ImageResource, PullPolicy
from forge.probes.result import ProbeResult
from forge.spec.services import Service
from praxis_frozen import Frozen


class Severity(StrEnum):
    """The severity of a finding. With WARNING, `up` may still work. With ERROR, it will not."""

    OK = "ok"
    WARNING = "warning"
    ERROR = "error"


class DoctorFinding(Frozen):
    """The result of one host check. `fix` is empty when it passed."""

    check: str
    severity: Severity
    found: str
    fix: str = ""


class HostFacts(Frozen):
    """The measurements of the host that `doctor` checks. Unless noted, None means that a value is unknown.

    Attributes:
        is_engine_elsewhere: True if containers run in a VM or on another machine. `memory_available` and
            `cgroup` then describe that machine.
        disk_free, memory_available: In bytes.
        inotify_instances, inotify_watches: The kernel's limits for each user.
        file_limit: The hard limit on open files.
        cgroup: The cgroup version, 1 or 2.
        engine: The container engine's description, or None if it is unreachable. `engine_error` then says
            why.
        state_writable: The reason why a state directory is not writable, or None if all are writable.
        missing_programs: Each command that is not on PATH, with the part of the lab that needs it.
        missing_images: The lab's images that the engine lacks, including node images.
        kind_error: Why kind cannot run, if the lab needs it.
        missing_modules: The kernel modules that links need and the engine's kernel lacks.
        service_links_error: Why the embedded runtime cannot impair traffic between services.
        refusals: Whether `fault refuse` can work.
    """

    system: str
    disk_free: int | None = None
    memory_available: int | None = None
    inotify_instances: int | None = None
    inotify_watches: int | None = None
    file_limit: int | None = None
    cgroup: int | None = None
    is_engine_elsewhere: bool = False
    engine: str | None = None
    engine_error: str = ""
    state_writable: str | None = None
    missing_programs: Mapping[str, str] | None = None
    missing_images: tuple[ImageResource, ...] = ()
    kind_error: str = ""
    held_ports: tuple[PortHolder, ...] = ()
    missing_modules: frozenset[str] | None = None
    service_links_error: str = ""
    has_selinux: bool = False
    uses_nftables: bool = False
    refusals: ProbeResult | None = None


class HostRequirements(Frozen):
    """The host resources that a lab needs. `memory` is in bytes, and counts only what is not yet running.

    Attributes:
        modules: The kernel modules that its links need.
        nodes: The number of nodes in its KIND clusters.
        unlabelled: The services with a bind mount that has no SELinux label, so that access may be denied.
    """

    runtime: str
    services: int
    memory: int = 0
    modules: frozenset[str] = frozenset()
    nodes: int = 0
    unlabelled: tuple[str, ...] = ()


_MIB = 1024 * 1024
MIN_DISK = 200 * _MIB
"""The least free disk space: enough for the state and logs (at most 10 MB per service), plus headroom."""
MIN_INOTIFY_INSTANCES = 128
"""The fewest inotify instances that `doctor` accepts: the kernel's default, enough for two nodes."""
_INOTIFY_PER_NODE = 56
"""The inotify instances for each node. A control plane holds 27, and on cgroup v2 each container one."""
MIN_FILES = 1024


def diagnose(facts: HostFacts, needs: HostRequirements) -> tuple[DoctorFinding, ...]:
    """Run every host check and return the findings in the order they should be fixed."""
    findings: list[DoctorFinding] = [_runtime(facts, needs)]
    findings += _programs(facts)
    findings += map(_missing_image, facts.missing_images)
    findings += _ports(facts.held_ports)
    findings.append(_state(facts))
    findings.append(_disk(facts))
    findings.append(_memory(facts, needs))
    findings.append(_files(facts, needs))
    findings.append(inotify_finding(facts, needs))
    findings.append(_cgroup(facts, needs))
    if facts.uses_nftables and needs.nodes:
        found = "Docker uses its nftables backend, under which KIND nodes cannot resolve names"
        fix = 'set "firewall-backend": "iptables" in daemon.json, and restart Docker'
        findings.append(DoctorFinding("firewall", Severity.WARNING, found, fix))
    if facts.has_selinux:
        findings.append(_selinux(needs))
    findings.append(_links(facts, needs))
    findings.append(_faults(facts, needs))
    if facts.refusals is not None:
        findings.append(_refusals(facts.refusals, facts, needs))
    return tuple(findings)


def has_errors(findings: Iterable[DoctorFinding]) -> bool:
    return any(f.severity is Severity.ERROR for f in findings)


def _runtime(facts: HostFacts, needs: HostRequirements) -> DoctorFinding:
    if needs.runtime == "embedded":
        if facts.system == "Linux":
            return DoctorFinding(
                "runtime", Severity.OK, "embedded: processes on loopback addresses; no isolation"
            )
        return DoctorFinding(
            "runtime",
            Severity.ERROR,
            f"the embedded runtime needs Linux, this is {facts.system}",
            "install Docker and use --runtime docker, or run inside WSL2 or a Linux VM",
        )
    if facts.engine is not None:
        return DoctorFinding("runtime", Severity.OK, facts.engine)
    return DoctorFinding(
        "runtime",
        Severity.ERROR,
        facts.engine_error or "no container engine is reachable",
        "start Docker (systemctl start docker), or use --runtime embedded",
    )


def _programs(facts: HostFacts) -> list[DoctorFinding]:
    if facts.kind_error:
        fix = "install kind (https://kind.sigs.k8s.io), or use --runtime embedded"
        return [DoctorFinding("programs", Severity.ERROR, facts.kind_error, fix)]
    if facts.missing_programs is None:
        return []
    if not facts.missing_programs:
        return [DoctorFinding("programs", Severity.OK, "all required commands are on PATH")]
    return [
        DoctorFinding(
            "programs",
            Severity.ERROR,
            f"{program!r} is not on PATH; {who} needs it",
            f"install {program} with your package manager, such as apt or dnf, or use --runtime docker",
        )
        for program, who in facts.missing_programs.items()
    ]


def _missing_image(image: ImageResource) -> DoctorFinding:
    name = image.reference
    if image.build is not None:
        return DoctorFinding("images", Severity.OK, f"{name} is not built yet; `up` builds it")
    if image.pull is PullPolicy.NEVER:
        fix = "build it or `docker load` it, or give it a `build` under spec.images"
        return DoctorFinding("images", Severity.ERROR, f"{name} is not present and has `pull: never`", fix)
    return DoctorFinding(
        "images", Severity.WARNING, f"{name} is not present", f"docker pull {name}  (or `up` pulls it)"
    )


def _ports(held: tuple[PortHolder, ...]) -> list[DoctorFinding]:
    return [
        DoctorFinding(
            "ports",
            Severity.ERROR,
            f"{_address(p.bind, p.port)} is held by {p.holder}",
            "stop it, or publish another host port",
        )
        for p in held
    ] or [DoctorFinding("ports", Severity.OK, "every published port is free or used by this lab")]


def _state(facts: HostFacts) -> DoctorFinding:
    if facts.state_writable is None:
        return DoctorFinding("state", Severity.OK, "the state directories are writable")
    return DoctorFinding(
        "state", Severity.ERROR, facts.state_writable, "make it writable, or set --state-dir / XDG_STATE_HOME"
    )


def _disk(facts: HostFacts) -> DoctorFinding:
    if facts.disk_free is None:
        return DoctorFinding("disk", Severity.WARNING, "free space is unknown", "check it with df")
    found = f"{facts.disk_free // _MIB} MiB free for the state directory"
    if facts.disk_free < MIN_DISK:
        return DoctorFinding("disk", Severity.ERROR, found, f"free at least {MIN_DISK // _MIB} MiB")
    return DoctorFinding("disk", Severity.OK, found)


def _memory(facts: HostFacts, needs: HostRequirements) -> DoctorFinding:
    if facts.memory_available is None:
        return DoctorFinding("memory", Severity.WARNING, "available memory is unknown", "check it with free")
    wanted = needs.memory
    where = "in the engine's machine" if facts.is_engine_elsewhere else "available"
    found = f"{facts.memory_available // _MIB} MiB {where}, about {wanted // _MIB} MiB more needed"
    if facts.memory_available < wanted:
        return DoctorFinding(
            "memory", Severity.WARNING, found, "stop other programs, or use fewer nodes and services"
        )
    return DoctorFinding("memory", Severity.OK, found)


def _files(facts: HostFacts, needs: HostRequirements) -> DoctorFinding:
    wanted = max(MIN_FILES, 16 * needs.services)
    if facts.file_limit is None or facts.file_limit >= wanted:
        return DoctorFinding("open files", Severity.OK, f"limit {facts.file_limit or 'unknown'}")
    return DoctorFinding(
        "open files", Severity.WARNING, f"limit {facts.file_limit}, {wanted} needed", f"ulimit -n {wanted}"
    )


def inotify_needed(nodes: int) -> int:
    return max(MIN_INOTIFY_INSTANCES, _INOTIFY_PER_NODE * nodes)


def inotify_warning(instances: int | None, nodes: int) -> str:
    """Return a warning with its `sysctl` command if the limit looks too low for the nodes, or else ""."""
    facts = HostFacts("Linux", inotify_instances=instances)
    finding = inotify_finding(facts, HostRequirements("docker", 0, nodes=nodes))
    if finding.severity is Severity.OK:
        return ""
    return (
        f'inotify allows {finding.found}, so pods may crash with "too many open files"; run `{finding.fix}`'
    )


def inotify_finding(facts: HostFacts, needs: HostRequirements) -> DoctorFinding:
    instances = facts.inotify_instances
    wanted = inotify_needed(needs.nodes)
    fix = f"sudo sysctl fs.inotify.max_user_instances={max(512, wanted)} fs.inotify.max_user_watches=524288"
    if facts.is_engine_elsewhere:
        found = f"not checked: the limit is that of the engine's machine, and {wanted} instances are needed"
        return DoctorFinding("inotify", Severity.OK, found)
    if instances is None or instances >= wanted:
        return DoctorFinding(
            "inotify", Severity.OK, f"{instances or 'unknown'} instances, {facts.inotify_watches} watches"
        )
    found = f"only {instances} instances per user"
    if wanted > MIN_INOTIFY_INSTANCES:
        found += f"; {needs.nodes} nodes need about {wanted}"
    return DoctorFinding("inotify", Severity.WARNING, found, fix)


def _cgroup(facts: HostFacts, needs: HostRequirements) -> DoctorFinding:
    if needs.runtime == "embedded" or facts.cgroup != 1:
        return DoctorFinding(
            "cgroup", Severity.OK, f"version {facts.cgroup}" if facts.cgroup else "not needed"
        )
    return DoctorFinding(
        "cgroup",
        Severity.WARNING,
        "version 1",
        "newer Kubernetes nodes refuse it; boot with systemd.unified_cgroup_hierarchy=1",
    )


def needs_selinux_label(service: Service) -> bool:
    """Whether SELinux may deny a service its bind mounts, because one has no `z` or `Z` option.

    A service that is privileged or has `label=disable` needs no label.
    """
    if service.privileged or {"label=disable", "label:disable"} & set(service.security_options or ()):
        return False
    return any(mount.source and {"z", "Z"}.isdisjoint(mount.options) for mount in service.volumes)


def _selinux(needs: HostRequirements) -> DoctorFinding:
    if not needs.unlabelled:
        return DoctorFinding(
            "selinux", Severity.OK, "the engine uses SELinux; no service's mount lacks a label"
        )
    return DoctorFinding(
        "selinux",
        Severity.WARNING,
        f"the engine uses SELinux, which may deny these services their mounts: {', '.join(needs.unlabelled)}",
        "add `options: [z]` to mounts of the lab's own files (`:z` in Compose), "
        "or `securityOptions: [label=disable]` to the service",
    )


def _links(facts: HostFacts, needs: HostRequirements) -> DoctorFinding:
    missing = facts.missing_modules
    if needs.runtime == "embedded":
        return DoctorFinding("links", Severity.OK, "applied by relays; netem is not needed")
    if missing is None:
        return DoctorFinding("links", Severity.OK, "netem not checked: that needs a node image")
    if not missing:
        return DoctorFinding("links", Severity.OK, "the kernel has netem")
    found = f"the kernel lacks {', '.join(sorted(missing))}, so links and faults that need them are refused"
    return DoctorFinding(
        "links", Severity.ERROR if missing & needs.modules else Severity.WARNING, found, MODULES_FIX
    )


def _faults(facts: HostFacts, needs: HostRequirements) -> DoctorFinding:
    """Return the `doctor` finding that lists the kinds of fault that this machine can inject.

    Missing kernel modules cause no warning here, because the finding about links reports them.
    """
    if needs.runtime == "embedded" and facts.service_links_error:
        found = (
            f"stop, kill, pause; partition, delay and loss not between services: {facts.service_links_error}"
        )
        return DoctorFinding("faults", Severity.WARNING, found, "see `praxis-forge explain FG0795`")
    missing = frozenset() if needs.runtime == "embedded" else facts.missing_modules
    if missing is None:
        found = "stop, kill, pause; partition, delay and loss if the engine's kernel has their modules"
    elif missing & {"sch_htb", "cls_u32"}:
        found = "stop, kill, pause, partition of a whole cluster; no other partition, delay or loss"
    elif NETEM in missing:
        found = "stop, kill, pause, partition; no delay or loss"
    else:
        found = "stop, kill, pause, partition, delay, loss"
    return DoctorFinding("faults", Severity.OK, found)


def _refusals(result: ProbeResult, facts: HostFacts, needs: HostRequirements) -> DoctorFinding:
    if not result.ok:
        code = "FG0795" if needs.runtime == "embedded" else "FG0829"
        found = f"`fault refuse` and drills cannot work: {result.detail}"
        return DoctorFinding("refuse", Severity.WARNING, found, f"see `praxis-forge explain {code}`")
    callers = ", except against programs on this machine" if facts.is_engine_elsewhere else ""
    found = f"`fault refuse` and drills should work{callers}: {result.detail}"
    return DoctorFinding("refuse", Severity.OK, found)


def _address(bind: str, port: int) -> str:
    return f"[{bind}]:{port}" if ":" in bind else f"{bind}:{port}"
