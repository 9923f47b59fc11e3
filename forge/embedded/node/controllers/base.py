"""The base class of the workload controllers."""

from __future__ import annotations

from dataclasses import dataclass, field

from forge.embedded.api.cluster import Cluster
from forge.embedded.node.objects import Objects
from forge.embedded.node.recorder import Recorder

_MANAGER = "kube-controller-manager"


@dataclass(slots=True)
class Controlling:
    """A controller with an object client and event recorder. `name` appears in logs and events."""

    cluster: Cluster
    name: str = ""
    settle_s: float = 0.0
    objects: Objects = field(init=False)
    recorder: Recorder = field(init=False)

    def __post_init__(self) -> None:
        self.objects = Objects(self.cluster, _MANAGER)
        self.recorder = Recorder(self.cluster, self.name)
