"""Run the commands of an `exec` step, on this machine or on a cluster's nodes.

The step's environment variables and stdin may be secret, so they never appear on a command line.
"""

import shlex
from collections.abc import Collection, Mapping, Sequence
from dataclasses import field
from typing import Literal

from forge.errors import OperationFailed
from forge.plan.interfaces.clusters import NodeAccess
from forge.plan.interfaces.progress import Cancel, Progress
from forge.plan.interfaces.resource_kind import LabAdapters
from forge.plan.interfaces.tools import CommandResult
from forge.stack.exec.commands import contexts_of
from praxis_frozen import Frozen

NodeChoice = Literal["all", "control-planes", "first-control-plane", "workers"]

_WITH_VARIABLES = ("sh", "-c", 'IFS= read -r line && eval "$line" && shift && exec "$@"', "sh", "\n")
"""The argv prefix that passes environment variables to a command on a cluster's node.

It is a shell that evaluates the first line of stdin, an `export` command in which "$1" stands for a newline,
and then runs the command. The options of `docker exec` would put the variables in argv, or in the client's
environment, or allow only one line for each value.
"""


class Invocation(Frozen):
    """The settings that an `exec` step's `command`, `unless` and `undo` share.

    `contexts` maps each cluster's name to its kubeconfig context.
    """

    cluster: str
    contexts: Mapping[str, str]
    env: Mapping[str, str] = field(repr=False)
    stdin: str = field(repr=False)
    nodes: NodeChoice | None

    def places(self, lab: LabAdapters) -> Sequence[NodeAccess | None]:
        """Return the nodes on which the command runs, or `[None]` if it runs on this machine."""
        if self.nodes is None:
            return [None]
        nodes = lab.clusters.nodes(self.cluster)
        if self.nodes == "all":
            return nodes
        chosen = [node for node in nodes if node.is_worker == (self.nodes == "workers")]
        return chosen[:1] if self.nodes == "first-control-plane" else chosen

    def run(
        self,
        argv: Sequence[str],
        node: NodeAccess | None,
        lab: LabAdapters,
        cancel: Cancel,
        *,
        progress: Progress = lambda _: None,
        secrets: Collection[str] = (),
        hide_stdout: bool = False,
    ) -> CommandResult:
        env, stdin, contexts = {"FORGE_CLUSTER": self.cluster, **self.env}, self.stdin, {}
        if node is not None:
            variables = {"FORGE_NODE": node.name, **env}.items()
            line = shlex.join(["export", *(f"{name}={value}" for name, value in variables)])
            stdin = line.replace("\n", "'\"$1\"'") + "\n" + stdin
            argv, env = (*node.exec_argv, *_WITH_VARIABLES, *argv), {}
        else:
            try:
                contexts = dict(contexts_of(self.cluster, self.contexts, lab))
            # An undo command may run after its cluster is gone. Without a KUBECONFIG, kubectl would use the
            # user's own current context, and act on another cluster.
            except OperationFailed:
                env["KUBECONFIG"] = "/dev/null"
        return lab.tools.run(
            argv,
            env=env,
            stdin=stdin.encode(),
            contexts=contexts,
            secrets=secrets,
            hide_stdout=hide_stdout,
            progress=progress if node is None else lambda text: progress(f"{node.name}: {text}"),
            cancel=cancel,
        )
