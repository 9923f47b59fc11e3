"""Decide from a fault's name which workloads it has touched. No I/O."""

from collections.abc import Collection, Mapping


def has_touched(fault_name: str, cluster: str, targets: Collection[str]) -> bool:
    """Whether a fault was aimed at a workload, its cluster or one of that cluster's nodes.

    Args:
        fault_name: A target, or MODE:TARGET[:PEERS] for a network fault, which touches its peers too.
        targets: The workload and its pods, as a fault names them.
    """
    _, *ends = fault_name.split(":")
    for name in ",".join(ends or [fault_name]).split(","):
        if name in (cluster, f"cluster/{cluster}", *targets) or name.startswith(f"{cluster}/node/"):
            return True
    return False


def last_touched_at(times: Mapping[str, float], cluster: str, targets: Collection[str]) -> float:
    """Return when the last fault on a service or workload ended, or 0 if it has had none.

    Args:
        times: The Unix time at which each fault ended, by the fault's name.
        cluster, targets: The service or workload, as for `has_touched`.
    """
    return max((at for name, at in times.items() if has_touched(name, cluster, targets)), default=0.0)
