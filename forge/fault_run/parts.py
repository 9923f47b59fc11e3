"""Describe a lab's services and workloads as the parts of a call graph. No I/O."""

import re
from collections.abc import Sequence
from dataclasses import replace

from forge.app.faults.workloads import replicas
from forge.app.stores import saves_nothing, store_of
from forge.fault_run.callers import Part
from forge.fault_run.workloads import Workload, command_of, has_data_volume, loss_with_pod, pod_spec
from forge.plan.faults.records import KINDS
from forge.plan.objects import Object
from forge.spec.services import Service
from forge.stack.pods.pod_containers import workload_of

_SCRIPT = re.compile(r"[\w./-]+\.(?:py|[cm]?js|ts|rb|php|jar|dll)\b|(?<![\w:/.=-])[a-z_][\w.]*:app\w*")
"""A source file in a command, or an application as a Python server names it, such as `shop.main:app`."""
_SAVES_NOTHING = "it saves nothing to disk"


def script_of(words: Sequence[str]) -> str:
    """Return the first source file that a command names, or an empty string."""
    found = _SCRIPT.search(" ".join(words))
    return found[0] if found else ""


def executable_of(service: Service) -> str:
    """Return the program that a service without an image runs."""
    words = " ".join(service.arguments).split()
    return next((word for word in words if word not in ("sh", "/bin/sh", "-c", "exec")), "")


def part_of_service(service: Service, replica_of: str, command: Sequence[str], tmpfs: str) -> Part:
    """Describe a running service. *tmpfs* is the path of its data in memory, if it has any."""
    return Part(
        service.name,
        replica_of,
        program=service.image or executable_of(service),
        script=script_of(command),
        aliases=tuple(service.aliases or ()),
        store=store_of(service.image or "", command),
        why_no_restart=f"it keeps data in the tmpfs at {tmpfs}" if tmpfs else "",
        depends_on=tuple(one.name for one in service.depends_on),
        why_emptied=_SAVES_NOTHING if saves_nothing(service.image or "", command) else "",
        runs_checks=service.health_check is not None and service.health_check.type != "tcp",
        has_health_check=service.health_check is not None,
    )


def part_of_workload(workload: Workload, *, may_replace_pods: bool) -> Part:
    manifest = workload.manifest
    containers = pod_spec(manifest)["containers"]
    image = containers[0].get("image", "")
    command = command_of(containers[0])
    why_emptied = ""
    if saves_nothing(image, command):
        why_emptied = _SAVES_NOTHING
    elif store_of(image, command) and not has_data_volume(manifest):
        why_emptied = "its pods have no volume"
    if workload.target.kind not in KINDS:
        why_no_restart = "no Deployment or StatefulSet would replace this pod"
    elif not may_replace_pods:
        why_no_restart = "Forge did not create its cluster, which others may use"
    else:
        why_no_restart = loss_with_pod(manifest)
    name = str(workload.target)
    kind, owner = workload_of(manifest)
    return Part(
        name,
        str(replace(workload.target, kind=kind, name=owner)) if kind == "DaemonSet" else name,
        program=image,
        script=script_of(command),
        store=store_of(image, command),
        is_replicated_store=workload.target.kind == "StatefulSet" and replicas(manifest) > 1,
        why_no_restart=why_no_restart,
        why_emptied=why_emptied,
        runs_checks=any(map(_has_exec_probe, containers)),
        has_health_check=any(one.get("readinessProbe") for one in containers),
        pods=replicas(manifest) if workload.target.kind in KINDS else 1,
    )


def _has_exec_probe(container: Object) -> bool:
    return any("exec" in (container.get(probe) or {}) for probe in ("livenessProbe", "readinessProbe"))
