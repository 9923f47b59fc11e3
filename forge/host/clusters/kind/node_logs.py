"""Read the logs of a KIND node, under the file names of `kind export logs`.

That command would write them to disk before they can be masked, and has no limit on their length.
"""

from forge.host import command
from forge.host.clusters.kind.nodes import Node
from forge.host.engine import Engine

_TIMEOUT_S = 30.0
_STATIC_PODS = ("kube-apiserver", "etcd", "kube-controller-manager", "kube-scheduler")
"""The control-plane pods whose logs are read from the node's disk instead of through the API.

These logs matter most when the API does not answer.
"""


def read_logs(engine: Engine, node: Node, tail: int) -> dict[str, str]:
    """Return a KIND node's logs by file name, each cut to its last *tail* lines.

    The result also has the node's Kubernetes version and image list. A log that cannot be read is replaced by
    the error message. A stopped node and kind's load balancer have only their console log.
    """
    with command.start(engine.argv("logs", f"--tail={tail}", node.id)) as running:
        outputs = {"serial.log": running.output(None, _TIMEOUT_S)}
    if node.running and node.role != "external-load-balancer":
        for name, script in _scripts(node, tail).items():
            outputs[name] = engine.exec(node.id, ["sh", "-c", script], _TIMEOUT_S)
    return {name: (output.out + output.err).rstrip("\n") for name, output in outputs.items()}


def _scripts(node: Node, tail: int) -> dict[str, str]:
    journal = f"journalctl --no-pager --lines={tail}"
    scripts = {
        "kubernetes-version.txt": "cat /kind/version",
        "images.log": "crictl images",
        "journal.log": journal,
    }
    for unit in ("kubelet", "containerd"):  # a node without systemd has files instead
        scripts[f"{unit}.log"] = (
            f"tail -n {tail} /var/log/{unit}.log 2>/dev/null || {journal} -u {unit}.service"
        )
    for pod in _STATIC_PODS if node.role == "control-plane" else ():
        scripts[f"{pod}.log"] = f"tail -n {tail} /var/log/pods/kube-system_{pod}-*/{pod}/*.log"
    return scripts
