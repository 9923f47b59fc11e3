"""Measure how long a program has waited for a free CPU, which Linux counts for each process.

Forge uses this to watch a new service or pod for longer on an overloaded machine, where a server may need
half a minute to reach the import that crashes it. The machine's load would not do as a measure, because it
would also prolong the wait for a program that has long been idle.
"""

import math
from contextlib import suppress
from pathlib import Path


def cpu_wait_s(pid: int, proc: Path = Path("/proc")) -> float:
    """Return how many seconds a process has spent waiting for a free CPU, or 0 if that is unknown.

    The longest wait among its child processes is added, recursively.
    """
    try:
        own_ns = int((proc / f"{pid}/schedstat").read_text().split()[1])
        children = (proc / f"{pid}/task/{pid}/children").read_text().split()
    except OSError, ValueError, IndexError:
        return 0.0
    return own_ns / 1e9 + max((cpu_wait_s(int(child), proc) for child in children), default=0.0)


def pod_cpu_wait_s(pod_uid: str, container_id: str, proc: Path = Path("/proc")) -> float:
    """Return how many seconds a pod's container has waited for a free CPU, or 0 if that is unknown.

    It is known if the node shares this machine's kernel, as a KIND node does on Linux. The result is infinite
    if the pod is here but the container is not: it has exited, and a busy kubelet has yet to report that.
    """
    spellings = (f"pod{pod_uid}", f"pod{pod_uid.replace('-', '_')}")  # the second is systemd's
    is_pod_here = False
    waits = []
    for process in proc.glob("[0-9]*"):
        with suppress(OSError):
            cgroups = (process / "cgroup").read_text(errors="replace")
            is_pod_here |= any(one in cgroups for one in spellings)
            if container_id in cgroups:
                waits.append(cpu_wait_s(int(process.name), proc))
    return max(waits, default=math.inf if is_pod_here else 0.0)


def is_in_container(pid: int, container_id: str) -> bool:
    """Return whether the process *pid* of this machine belongs to the given container, judged by its cgroup.

    A PID from `docker inspect` may belong to an unrelated process here, because an engine in a virtual
    machine reports that machine's PIDs.
    """
    try:
        return container_id in Path(f"/proc/{pid}/cgroup").read_text()
    except OSError:
        return False
