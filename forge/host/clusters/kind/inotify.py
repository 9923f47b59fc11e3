"""Check the inotify limit of an engine in a virtual machine, which only a node can read."""

from forge.host.clusters.kind import nodes
from forge.host.engine import Engine, EngineError
from forge.host.system import machine
from forge.plan.reports.doctor import MIN_INOTIFY_INSTANCES, inotify_needed, inotify_warning


def warning_for_other_machine(engine: Engine, node: nodes.Node) -> str:
    """Return a warning if the engine's machine allows too few instances for all its nodes, or else ""."""
    count = sum(one.running for cluster in nodes.find(engine).values() for one in cluster)
    if inotify_needed(count) <= MIN_INOTIFY_INSTANCES:  # the kernel's default is enough
        return ""
    try:
        limit = int(engine.run("exec", node.id, "cat", "/proc/sys/fs/inotify/max_user_instances"))
    except EngineError, ValueError:
        return ""
    if limit == machine.sysctl("fs.inotify.max_user_instances"):  # `up` has already checked this machine
        return ""
    warning = inotify_warning(limit, count)
    return warning and f"{warning} on the engine's machine"
