"""Find the images, ConfigMaps and Secrets that a workload's pods read at start-up."""

import json
from collections.abc import Iterator
from typing import Final

from forge.plan.objects import Object
from praxis_frozen import Frozen

RESTART_ON_MOUNT_CHANGE: Final = "dev.praxis.forge/restart-on-mount-change"
"""The annotation that makes Forge restart a workload when a mounted ConfigMap or Secret changes.

It must be "true" on the workload or on its pod template.
"""

IMAGE: Final = "image"
_PREFIXES: Final = {"ConfigMap": "configMap", "Secret": "secret"}


class PodInput(Frozen):
    """An image, ConfigMap or Secret that a pod reads when it starts, so that a change needs a restart.

    Attributes:
        kind: `image`, `ConfigMap` or `Secret`.
        key: The one entry of the ConfigMap or Secret that the pod reads, or empty if it reads all.
    """

    kind: str
    name: str
    key: str = ""
    optional: bool = False

    @property
    def id(self) -> str:
        return f"{self.kind}/{self.name}/{self.key}"

    def content(self, source: Object | None) -> str | None:
        """Return, as JSON, the data that a pod would read from this ConfigMap or Secret.

        Returns None if the object or its key is required and missing, so that the pod could not start.
        """
        data = {**(source.get("data") or {}), **(source.get("binaryData") or {})} if source else {}
        if not self.optional and (source is None or (self.key and self.key not in data)):
            return None
        return json.dumps(data.get(self.key) if self.key else data, sort_keys=True)


def pod_inputs(workload: Object) -> Iterator[PodInput]:
    template = (workload.get("spec") or {}).get("template") or {}
    if workload.get("kind") == "Pod":
        template = workload
    pod = template.get("spec") or {}
    for container in (*(pod.get("initContainers") or ()), *(pod.get("containers") or ())):
        yield PodInput(IMAGE, short_reference(container.get("image", "")))
        for entry in container.get("envFrom") or ():
            yield from _references(entry, "Ref")
        for entry in container.get("env") or ():
            yield from _references(entry.get("valueFrom") or {}, "KeyRef")
    if _opts_in(workload) or _opts_in(template):
        for volume in pod.get("volumes") or ():
            for entry in (volume, *((volume.get("projected") or {}).get("sources") or ())):
                yield from _references(entry, "")


def short_reference(image: str) -> str:
    """Normalize an image reference, so that `docker.io/library/app:latest` becomes `app`."""
    return image.removeprefix("docker.io/").removeprefix("library/").removesuffix(":latest")


def _references(entry: Object, suffix: str) -> Iterator[PodInput]:
    for kind, prefix in _PREFIXES.items():
        reference = entry.get(prefix + suffix) or {}
        if name := reference.get("name") or reference.get("secretName"):
            for item in reference.get("items") or (reference,):
                yield PodInput(kind, name, item.get("key", ""), bool(reference.get("optional")))


def _opts_in(holder: Object) -> bool:
    annotations = (holder.get("metadata") or {}).get("annotations") or {}
    return bool(annotations.get(RESTART_ON_MOUNT_CHANGE) == "true")
