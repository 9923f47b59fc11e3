"""Describe a lab's services and workloads as the parts of a call graph. No I/O."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import replace

from forge.app.faults.workloads import replicas
from forge.plan.faults import KINDS
from forge.spec.procfile import runs_a_server
from forge.spec.services import Service
from forge.stack.pod_containers import workload_of
from forge.sweep.callers import Part
from forge.sweep.workloads import Workload, loss_with_pod, pod_spec

_SCRIPT = re.compile(r"[\w./-]+\.(?:py|[cm]?js|ts|rb|php|jar|dll)\b|(?<![\w:/.=-])[a-z_][\w.]*:app\w*")
"""A source file in a command, or an application as a Python server names it, such as `shop.main:app`."""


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
        is_known_server=not service.image and runs_a_server(service.shell_line),
        why_no_restart=f"it keeps data in the tmpfs at {tmpfs}" if tmpfs else "",
    )


def part_of_workload(workload: Workload, *, may_replace_pods: bool) -> Part:
    manifest = workload.manifest
    first, *_ = pod_spec(manifest)["containers"]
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
        program=first.get("image", ""),
        script=script_of([*(first.get("command") or ()), *(first.get("args") or ())]),
        is_replicated_store=workload.target.kind == "StatefulSet" and replicas(manifest) > 1,
        why_no_restart=why_no_restart,
    )
