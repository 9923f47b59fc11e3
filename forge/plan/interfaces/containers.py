"""Interface to the running containers of services and of pods on KIND nodes."""

from collections.abc import Collection, Sequence
from typing import NamedTuple, Protocol

from forge.plan.restarts.patch_layer import LayerEntry


class Container(NamedTuple):
    """A running container.

    Attributes:
        node: For a pod's container, the name of its KIND node. Empty for a service's container.
    """

    id: str
    node: str = ""


class Containers(Protocol):
    """Copies files into running containers and signals them, for live updates."""

    def copy(
        self, containers: Collection[Container], layer: Sequence[LayerEntry], signals: Collection[str]
    ) -> str:
        """Copy an image layer's files into running containers, and send the signals to those containers.

        Returns "" on success, and otherwise the reason for the failure.
        """
        ...

    def kill_if_ignoring_sigterm(self, containers: Collection[Container]) -> None:
        """Kill each terminating pod container that does not handle SIGTERM. This takes some seconds."""
        ...
