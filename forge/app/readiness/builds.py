"""Tell whether a container runs the lab's current build of an image, by the id that is reported for it."""

from collections.abc import Iterator, Mapping

from forge.app.workloads import unless_refused
from forge.plan.images.build_inputs import is_build_skipped
from forge.plan.interfaces.resource_kind import LabAdapters
from forge.plan.objects import Object
from forge.plan.resources import ClusterResource, Driver, ImageResource
from forge.plan.values import Desired, Key, Recorded
from forge.stack.pods.pod_containers import workload_of
from forge.stack.pods.pod_inputs import short_reference

PULL_POLICY_HINT = (
    "set `imagePullPolicy: IfNotPresent`: with `Always`, the default for the tag `latest`, "
    "the node pulls a published image instead of using the lab's build"
)


def build_ids(lab: LabAdapters, image: Desired | None, current: Recorded | None) -> frozenset[str]:
    """Return the image IDs that count as the current build: the last full build and its live updates.

    The set is empty if the lab does not build the image, has not built it yet, or skips the build.
    """
    resource = image and image.resource
    if not isinstance(resource, ImageResource) or resource.build is None or current is None or not current.id:
        return frozenset()
    # When the build is skipped, any image with this tag is accepted, whoever built it.
    if image is not None and is_build_skipped(image):
        return frozenset()
    ids = {current.id}
    history = lab.images.history(resource.reference) if resource.build.live is not None else None
    for version in history.versions if history is not None else ():
        ids |= {version.id, version.node_id}
    return frozenset(ids)


class NodeBuilds:
    """Checks whether a cluster's pods run the current builds of the images that the lab builds.

    Only kind clusters have such images loaded onto their nodes.
    """

    def __init__(
        self,
        lab: LabAdapters,
        name: str,
        cluster: ClusterResource | None,
        desired: Mapping[Key, Desired],
        records: Mapping[Key, Recorded],
    ) -> None:
        self._lab = lab
        self._name = name
        self._cluster = cluster
        self._resolved: dict[str, str] = {}
        self._ids: dict[str, frozenset[str]] = {}
        is_kind = cluster is not None and cluster.driver is Driver.KIND
        for key, load in desired.items():
            if is_kind and (key.kind, key.cluster) == ("load", name):
                ids = build_ids(lab, desired.get(Key("image", load.name)), records.get(key))
                self._ids[short_reference(load.name)] = ids

    @property
    def has_any(self) -> bool:
        """Whether the cluster's nodes have an image that the lab has built."""
        return any(self._ids.values())

    def ids_of(self, reference: str) -> frozenset[str]:
        return self._ids.get(short_reference(reference), frozenset())

    def image_id(self, reported: str) -> str:
        """Return the image ID for the `imageID` value in a pod's container status.

        A kubelet reports `NAME@DIGEST` in place of the ID, if the node knows the image by a digest. That is
        looked up on the nodes. Any other value, or one that is not found, is returned unchanged.
        """
        if self._cluster is not None and "@" in reported and reported not in self._resolved:
            found = self._lab.images.on_nodes(self._cluster, [reported])
            self._resolved[reported] = found.get(reported, reported)
        return self._resolved.get(reported, reported)

    def pulls_instead(self, pod: Object) -> bool:
        """Whether the pod runs a published image in place of the lab's build.

        This happens with `imagePullPolicy: Always`.
        """
        reported = {}
        for kind in ("initContainerStatuses", "containerStatuses"):
            for status in pod.get("status", {}).get(kind) or ():
                reported[status["name"]] = status.get("imageID", "")
        for container in (*pod["spec"].get("initContainers", ()), *pod["spec"]["containers"]):
            builds = self.ids_of(container["image"])
            if not builds or container.get("imagePullPolicy") != "Always":
                continue
            if self.image_id(reported.get(container["name"], "")) not in builds:
                return True
        return False

    def earlier_builds(self, records: Mapping[Key, Recorded]) -> Iterator[str]:
        """Yield a warning for each workload that runs an outdated build and that no step applies.

        Forge does not restart such a workload.
        """
        if not self.has_any:
            return
        named = set()
        for record in (one for one in records.values() if one.key.cluster == self._name):
            named |= {(ref.kind, ref.namespace, ref.name) for ref in record.objects}
        for pod in unless_refused(lambda: self._lab.kube(self._name).select("pods", "")) or ():
            kind, name = workload_of(pod)
            identity = kind, pod["metadata"]["namespace"], name
            if identity not in named and (image := self.earlier_build_in(pod)):
                named.add(identity)
                hint = f"; {PULL_POLICY_HINT}" if self.pulls_instead(pod) else ""
                yield (
                    f"{kind} {identity[1]}/{name} in {self._name} runs an earlier build of {image}; "
                    f"no step applies it, so Forge does not restart it{hint}"
                )

    def earlier_build_in(self, pod: Object) -> str:
        """Return the name of an image of which the pod runs an earlier build than the lab's, or ""."""
        if pod["metadata"].get("deletionTimestamp") or not self.has_any:
            return ""
        images: dict[str, str] = {one["name"]: one["image"] for one in pod["spec"]["containers"]}
        for status in pod.get("status", {}).get("containerStatuses") or ():
            image = images.get(status["name"], "")
            builds = self.ids_of(image)
            if builds and "running" in status["state"] and self.image_id(status["imageID"]) not in builds:
                return image
        return ""
