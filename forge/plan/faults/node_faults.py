"""Order the restore of faults on nodes, which comes before all other work in their cluster. No I/O.

Forge undoes a fault on a pod by running commands on the pod's node, which must be back for that.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import replace

from forge.plan.faults.records import KIND, Fault, TargetType
from forge.plan.values import Desired, Key, Need


def node_faults(faults: Iterable[Fault]) -> list[Fault]:
    return [fault for fault in faults if fault.target.type is TargetType.NODE]


def needed_nodes(fault: Fault, ending: Iterable[Fault]) -> tuple[Need, ...]:
    """Return the restores of nodes, among the *ending* faults, for which the restore of *fault* waits."""
    if fault.key.kind != KIND or fault.target.type is TargetType.NODE:
        return ()
    if fault.traffic is not None:
        clusters = {end.name for end in fault.traffic.ends if end.kind == "cluster"}
    elif fault.target.type is TargetType.CLUSTER:
        clusters = {fault.target.name}
    else:
        clusters = {fault.target.cluster}
    return tuple(Need(node.key) for node in node_faults(ending) if node.target.cluster in clusters)


def with_nodes_first(
    faults: Sequence[Fault], desired: Mapping[Key, Desired], only: Collection[Key]
) -> dict[Key, Desired]:
    """Return the desired state, in which a cluster's faults and resources wait for its nodes' restores.

    A partial run, which covers the keys in *only*, waits for no node that it was not asked to restore.
    """
    wanted = dict(desired)
    ending = [
        fault for fault in node_faults(faults) if fault.key in wanted and (not only or fault.key in only)
    ]
    by_key = {fault.key: fault for fault in faults}
    for key, one in desired.items():
        if key in by_key:
            needs = needed_nodes(by_key[key], ending)
        else:
            needs = tuple(Need(node.key) for node in ending if node.target.cluster == key.cluster)
        if needs:
            wanted[key] = replace(one, needs=tuple(dict.fromkeys((*one.needs, *needs))))
    return wanted
