"""A workload with the digests of its start-up inputs, and how those digests are stored."""

from collections.abc import Mapping
from typing import Final

from forge.host.clusters.input_digests import InputDigests
from forge.plan.objects import Object, ObjectRef
from forge.plan.values import Recorded
from forge.stack.pods.pod_inputs import PodInput
from praxis_frozen import Frozen

_ROLLING: Final = "rolling"
"""A marker key among a workload's stored input digests, set while its rollout is unfinished.

Such a workload must still become ready, even if a later run changes nothing.
"""
UNKNOWN_DIGEST: Final = "unknown"
"""The placeholder stored as an input's digest while a workload's pods may have mixed versions of it.

It matches no real digest, so the next run restarts the workload.
"""


class ObservedWorkload(Frozen):
    """A Deployment, StatefulSet or DaemonSet that a step applied, with the digests of its inputs.

    An input is an image, ConfigMap or Secret that its pods read when they start.

    Attributes:
        current: The present digest of each input.
        started: By input id, the digest that each input had when the workload's pods were last started.
        live: The workload's Kubernetes object, as it was read.
        unready: Why the workload's controller does not count it as ready, or "" if it does.
    """

    step: Recorded
    kind: str
    namespace: str
    name: str
    uid: str
    current: Mapping[PodInput, str]
    started: Mapping[str, str]
    unready: str
    live: Object

    def __str__(self) -> str:
        return f"{self.kind} {self.namespace}/{self.name}"

    @property
    def user(self) -> str:
        return as_user(self.kind, self.name)

    @property
    def changed(self) -> list[PodInput]:
        return [one for one, digest in self.current.items() if self.started.get(one.id, digest) != digest]

    @property
    def is_rolling(self) -> bool:
        return _ROLLING in self.started and bool(self.unready)

    @property
    def ref(self) -> ObjectRef:
        return ObjectRef("apps/v1", self.kind, self.namespace, self.name, self.uid)

    @property
    def digests(self) -> dict[str, str]:
        return {one.id: digest for one, digest in self.current.items()}


def save_digests(store: InputDigests, uid: str, digests: Mapping[str, str], *, rolling: bool) -> None:
    inputs = {name: digest for name, digest in digests.items() if name != _ROLLING}
    if rolling:
        inputs[_ROLLING] = ""
    store.put(uid, inputs)


def as_user(kind: str, name: str) -> str:
    """Return a workload's name as `liveUpdate` rules write it, such as `deployment/web`."""
    return f"{kind.lower()}/{name}"
