"""The error for a fault that cannot be injected or undone, because no command runs on a paused node."""

from collections.abc import Iterable

from forge.errors import OperationFailed
from forge.host.clusters.kind.nodes import Node
from forge.host.engine import Engine
from forge.plan.interfaces.clusters import NODE_IS_PAUSED


def require_none_paused(engine: Engine, needed: Iterable[Node], what: str) -> None:
    """Raise OperationFailed FG0796 if one of the nodes is paused.

    A paused node keeps its stopped processes and its firewall rules, unlike one that has exited.
    """
    names = [node.name for node in needed if node.state == "paused"]
    if names:
        hint = (
            "if `praxis-forge fault list` shows the node, run `praxis-forge fault restore --all`; "
            f"otherwise run `{engine.runtime} unpause {' '.join(names)}`, and repeat the command"
        )
        raise OperationFailed(NODE_IS_PAUSED, what, why=f"the node {names[0]} is paused", hint=hint)
