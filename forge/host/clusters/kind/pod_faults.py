"""Pause, suspend and kill pod containers through the containerd of KIND nodes, bypassing the kubelet."""

from collections.abc import Collection, Mapping

from forge.errors import OperationFailed
from forge.host.clusters.kind import nodes
from forge.host.clusters.kind.paused import require_none_paused
from forge.host.engine import Engine
from forge.threads import all_at_once

# Each script takes containerd filters as arguments. A container may exit at any moment, so success is
# judged by the task list, not by the exit code of `pause` or `kill`.
_PRELUDE = r"""
ids=$(ctr -n k8s.io containers ls -q "$@") || exit 1
[ -n "$ids" ] || exit 0
repeat_while() {
  states=$1; shift
  deadline=$(($(date +%s) + 30))
  while :; do
    for id in $ids; do ctr -n k8s.io tasks "$@" "$id" & done
    wait
    tasks=$(ctr -n k8s.io tasks ls) || exit 1
    ids=$(echo "$tasks" | grep -F "$ids" | grep -E "$states" | cut -d' ' -f1)
    [ -n "$ids" ] || exit 0
    [ "$(date +%s)" -lt "$deadline" ] || exit 1
    sleep 0.02
  done
}
"""
# Unlike a frozen cgroup, a process under SIGSTOP can still be killed, so its pod and node can be deleted.
_SIGNAL = r"""
signal_all() {
  for id in $(ctr -n k8s.io tasks ls | grep -F "$ids" | grep RUNNING | cut -d' ' -f1); do
    for pid in $(ctr -n k8s.io tasks ps "$id" | grep -oE '^[0-9]+'); do
      kill -s "$1" "$pid" || [ ! -d "/proc/$pid" ] || exit 1
    done
  done
}
"""
_SCRIPTS = {
    "suspend": _PRELUDE + _SIGNAL + "signal_all STOP",
    "resume": _PRELUDE + _SIGNAL + "signal_all CONT",
    "pause": _PRELUDE + "repeat_while RUNNING pause",
    "kill": _PRELUDE + "repeat_while 'RUNNING|PAUS|CREATED' kill --all --signal SIGKILL",
}


def pause(cluster: nodes.ClusterNodes, pods: Mapping[str, str]) -> None:
    """Freeze the containers of *pods* (pod uid -> node name). Raises OperationFailed FG0788."""
    _run_on_nodes(cluster, pods, "pause")


def kill(cluster: nodes.ClusterNodes, pods: Mapping[str, str]) -> None:
    """Send SIGKILL to the containers of *pods* and wait until they exit. Raises OperationFailed FG0788."""
    _run_on_nodes(cluster, pods, "kill")


def suspend(cluster: nodes.ClusterNodes, pods: Mapping[str, str], *, suspended: bool) -> bool:
    """Send SIGSTOP or SIGCONT to every process of *pods*. Raises OperationFailed FG0788.

    Return False if a pod's node has stopped or was deleted.
    """
    return _run_on_nodes(cluster, pods, "suspend" if suspended else "resume")


def _run_on_nodes(cluster: nodes.ClusterNodes, pods: Mapping[str, str], action: str) -> bool:
    """Run an action on the pods' nodes, and return whether all of these nodes run."""
    engine = cluster.engine
    present = cluster.find()
    unknown = set(filter(None, pods.values())) - {node.name for node in present}
    if unknown and action != "resume":  # the processes of a deleted node need no SIGCONT
        why = f"the engine has no container for the node {min(unknown)}"
        raise OperationFailed("FG0788", f"cannot {action} pod containers in cluster {cluster.name}", why=why)
    running = [node for node in present if node.running]
    uids = {node: [uid for uid, name in pods.items() if name == node.name] for node in running}
    all_at_once(lambda node: _run(engine, node, uids[node], action), [node for node in running if uids[node]])
    needed = [node for node in present if node.name in pods.values()]
    require_none_paused(engine, needed, f"cannot {action} pod containers in cluster {cluster.name}")
    return not unknown and all(node.running for node in needed)


def _run(engine: Engine, node: nodes.Node, uids: Collection[str], action: str) -> None:
    # The sandbox is left to the kubelet: peers get a TCP reset only while the pod's network exists.
    filters = [
        f'labels."io.kubernetes.pod.uid"=="{uid}",labels."io.cri-containerd.kind"==container' for uid in uids
    ]
    result = engine.exec(node.id, ("sh", "-c", _SCRIPTS[action], "sh", *filters))
    if result.code != 0:
        raise OperationFailed(
            "FG0788",
            f"cannot {action} pod containers on node {node.name}",
            why=result.text.splitlines()[-1] if result.text else "they are still running after 30 s",
            hint=f"inspect them with: {engine.runtime} exec {node.name} ctr -n k8s.io tasks ls",
            changed=True,
        )
