"""The base class of the workload controllers."""

from dataclasses import dataclass, field

from forge.embedded.api.cluster import Cluster
from forge.embedded.node.objects import ObjectClient
from forge.embedded.node.recorder import EventRecorder

_MANAGER = "kube-controller-manager"


@dataclass(slots=True)
class BaseController:
    """The base class of the embedded Kubernetes controllers, with an API client and an Event recorder.

    `name` is the controller's name in logs and Events.
    """

    cluster: Cluster
    name: str = ""
    debounce_s: float = 0.0
    objects: ObjectClient = field(init=False)
    recorder: EventRecorder = field(init=False)

    def __post_init__(self) -> None:
        self.objects = ObjectClient(self.cluster, _MANAGER)
        self.recorder = EventRecorder(self.cluster, self.name)
