"""Describe a lab's services and workloads as the parts of a call graph. No I/O."""

import re
from collections.abc import Sequence
from dataclasses import replace

from forge.app.faults.workloads import replicas
from forge.fault_run.callers import Part
from forge.fault_run.workloads import Workload, loss_with_pod, pod_spec
from forge.plan.faults.records import KINDS
from forge.spec.services import Service
from forge.stack.pods.pod_containers import workload_of

_SCRIPT = re.compile(r"[\w./-]+\.(?:py|[cm]?js|ts|rb|php|jar|dll)\b|(?<![\w:/.=-])[a-z_][\w.]*:app\w*")
"""A source file in a command, or an application as a Python server names it, such as `shop.main:app`."""
_STORE = re.compile(
    r"(redis|valkey|postgres|mysql|mariadb|mongo|etcd|nats|rabbitmq|kafka|zookeeper|elasticsearch|opensearch)"
    r"(d|d_safe|db|ql|-server|-sentinel|-cluster)?"
)
"""The name of a replicated store's image or server program."""
_BEFORE_PROGRAM = re.compile(r"-.*|.*=.*|.*\.sh|sh|bash|exec|env|tini|dumb-init")


def store_of(image: str, command: Sequence[str]) -> str:
    """Return the kind of store that an image or a command runs, such as `redis`, or an empty string."""
    names = [re.split("[:@]", image.rpartition("/")[2])[0]]
    for line in re.split(r"[;&|\n]", " ".join(command)):
        words = [word.rpartition("/")[2] for word in line.split()]
        names += [word for word in words if not _BEFORE_PROGRAM.fullmatch(word)][:1]
    found = next(filter(None, map(_STORE.fullmatch, names)), None)
    return found[1] if found else ""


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
        runs_checks=service.health_check is not None and service.health_check.type not in ("tcp", "http"),
        has_health_check=service.health_check is not None,
    )


def part_of_workload(workload: Workload, *, may_replace_pods: bool) -> Part:
    manifest = workload.manifest
    first, *_ = pod_spec(manifest)["containers"]
    command = [*(first.get("command") or ()), *(first.get("args") or ())]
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
        script=script_of(command),
        store=store_of(first.get("image", ""), command),
        is_replicated_store=workload.target.kind == "StatefulSet" and replicas(manifest) > 1,
        why_no_restart=why_no_restart,
        runs_checks=any("exec" in (first.get(probe) or {}) for probe in ("livenessProbe", "readinessProbe")),
        has_health_check=any(one.get("readinessProbe") for one in pod_spec(manifest)["containers"]),
    )
