"""Build the Node object and its status. No I/O."""

import platform

from forge.embedded.api.handlers.nonresource import GIT_VERSION
from forge.embedded.api.machinery.values import Json
from praxis_frozen import Frozen

EMBEDDED = "forge.praxis.dev/embedded"
_PODS = "250"
_ROLE = "node-role.kubernetes.io/control-plane"


class MachineInfo(Frozen):
    """The host's total capacity, kernel, boot ID and machine ID."""

    processors: int
    memory_kib: int
    disk_kib: int
    kernel: str
    architecture: str
    boot: str
    identity: str


def read(memory: str, disk_bytes: int, processors: int, boot: str, identity: str) -> MachineInfo:
    """Describe the host. *memory* is the content of /proc/meminfo."""
    words = next((line.split() for line in memory.splitlines() if line.startswith("MemTotal:")), ["", "0"])
    names = {"x86_64": "amd64", "aarch64": "arm64"}
    return MachineInfo(
        processors,
        int(words[1]),
        disk_bytes // 1024,
        platform.release(),
        names.get(platform.machine(), platform.machine()),
        boot,
        identity,
    )


def node(name: str, address: str, cidr: str, machine: MachineInfo) -> Json:
    """Build a Node without a status."""
    labels = {
        "kubernetes.io/hostname": name,
        "kubernetes.io/os": "linux",
        "kubernetes.io/arch": machine.architecture,
        "beta.kubernetes.io/os": "linux",
        "beta.kubernetes.io/arch": machine.architecture,
        _ROLE: "",
        EMBEDDED: "true",
    }
    message = "emulated kubelet: pods run as host processes, without any isolation"
    meta = {"name": name, "labels": labels, "annotations": {f"{EMBEDDED}-node": message}}
    spec = {"podCIDR": cidr, "podCIDRs": [cidr], "providerID": f"forge://{address}/{name}"}
    return {"kind": "Node", "apiVersion": "v1", "metadata": meta, "spec": spec}


def status(name: str, address: str, machine: MachineInfo, port: int, before: Json, now: str) -> Json:
    """Build the Node's status, keeping the conditions' transition times from the earlier status *before*.

    Ready is the last condition, because the kind tool expects it there.
    """
    resources = capacity(machine)
    return {
        "capacity": resources,
        "allocatable": resources,
        "conditions": _conditions(before, now),
        "addresses": [
            {"type": "InternalIP", "address": address},
            {"type": "Hostname", "address": name},
        ],
        "daemonEndpoints": {"kubeletEndpoint": {"Port": port}},
        "nodeInfo": {
            "machineID": machine.identity,
            "systemUUID": machine.identity,
            "bootID": machine.boot,
            "kernelVersion": machine.kernel,
            "osImage": "Forge embedded (processes, no isolation)",
            "containerRuntimeVersion": "forge-process://1",
            "kubeletVersion": GIT_VERSION,
            "kubeProxyVersion": "",
            "operatingSystem": "linux",
            "architecture": machine.architecture,
        },
    }


def capacity(machine: MachineInfo) -> Json:
    return {
        "cpu": str(machine.processors),
        "memory": f"{machine.memory_kib}Ki",
        "ephemeral-storage": f"{machine.disk_kib}Ki",
        "pods": _PODS,
    }


def _conditions(before: Json, now: str) -> list[Json]:
    rows = (
        ("MemoryPressure", "False", "KubeletHasSufficientMemory", "memory is not monitored by this node"),
        ("DiskPressure", "False", "KubeletHasNoDiskPressure", "disk is not monitored by this node"),
        ("PIDPressure", "False", "KubeletHasSufficientPID", "PIDs are not monitored by this node"),
        ("Ready", "True", "KubeletReady", "forge's process node is posting ready status"),
    )
    current = {c.get("type"): c for c in before.get("conditions") or []}
    return [_condition(row, current.get(row[0], {}), now) for row in rows]


def _condition(row: tuple[str, str, str, str], old: Json, now: str) -> Json:
    kind, word, reason, message = row
    at = old.get("lastTransitionTime") if old.get("status") == word else now
    return {
        "type": kind,
        "status": word,
        "lastHeartbeatTime": now,
        "lastTransitionTime": at,
        "reason": reason,
        "message": message,
    }
