"""Warn about the Jobs and other objects of one cluster that ran an outdated version of an image.

Forge does not run them again unasked: a Job may load or delete data.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from functools import partial
from itertools import chain

from forge.app.workloads import unless_refused
from forge.host.clusters.input_digests import InputDigests
from forge.plan.interfaces.kube import Kube
from forge.plan.objects import ObjectRef
from forge.plan.values import Recorded
from forge.stack.helm.storage import hook_programs, last_revisions
from forge.stack.pods.pod_inputs import IMAGE, pod_inputs

_KINDS = {("batch/v1", "Job"), ("v1", "Pod"), ("apps/v1", "ReplicaSet"), ("v1", "ReplicationController")}


class UnrestartedObjects:
    """Tracks the images of Jobs, bare pods and Helm hooks, which a new build does not restart.

    Args:
        image_id: Returns the ID of the image that a new pod would get for an image reference, or None if the
            lab does not provide that image.
    """

    def __init__(self, store: InputDigests, image_id: Callable[[str], str | None]) -> None:
        self._store = store
        self._image_id = image_id
        self._started: dict[str, Mapping[str, str]] = {}
        """By an object's UID, the digest of each image that it was created with."""

    def observe(self, kube: Kube, records: Iterable[Recorded]) -> None:
        """Note which image versions each Job, bare pod or Helm hook in *records* was started with.

        The stored versions are used if there are any. An object seen for the first time is assumed to run the
        current images.
        """
        for _, ref in _objects(records):
            if ref.uid not in self._started:
                self._started[ref.uid] = self._store.get(ref.uid) or self._digests(kube, ref)

    def save(self) -> None:
        for uid, digests in self._started.items():
            self._store.put(uid, digests)

    def warnings(self, records: Iterable[Recorded], changing: Collection[str]) -> Iterator[str]:
        """Yield a warning for each Job, bare pod or Helm hook that was started with an outdated image.

        A Job or pod also gets a warning if its image is about to change, since it will not run again.

        Args:
            changing: The images that the plan may rebuild.
        """
        for record, ref in _objects(records):
            is_hook = ref.kind == "Secret"
            name = f"a Helm hook of {record.key}" if is_hook else str(ref)
            remedy = f"to run it again: praxis-forge up --replace {record.key}"
            for image, digest in self._started.get(ref.uid, {}).items():
                if self._is_earlier(image, digest):
                    yield f"{name} started with an earlier version of image {image}; {remedy}"
                # A hook needs no warning here, because it runs again when the change upgrades its release.
                elif image in changing and not is_hook:
                    yield f"{ref} is not run again if image {image} changes; {remedy}"

    def has_outdated_hook(self, record: Recorded, changing: Collection[str]) -> bool:
        """Whether a Helm hook of the step ran an image that has changed since, or is *changing*."""
        for _, ref in _objects([record]):
            if ref.kind != "Secret":
                continue
            for image, digest in self._started.get(ref.uid, {}).items():
                if image in changing or self._is_earlier(image, digest):
                    return True
        return False

    def _is_earlier(self, image: str, digest: str) -> bool:
        image_id = self._image_id(image)
        return image_id is not None and self._store.digest(image_id) != digest

    def _digests(self, kube: Kube, ref: ObjectRef) -> dict[str, str]:
        live = unless_refused(partial(kube.get, *ref.address))
        if live is None:
            return {}
        objects = hook_programs(live["data"]["release"]) if ref.kind == "Secret" else [live]
        digests = {}
        for one in chain.from_iterable(map(pod_inputs, objects)):
            image_id = self._image_id(one.name) if one.kind == IMAGE else None
            if image_id is not None:
                digests[one.name] = self._store.digest(image_id)
        return digests


def _objects(records: Iterable[Recorded]) -> Iterator[tuple[Recorded, ObjectRef]]:
    """Yield (record, reference) for the objects that run an image but are not restarted for a new build.

    These are Jobs, bare pods, ReplicaSets and ReplicationControllers, and each Helm release's Secret, which
    holds its hooks.
    """
    for record in records:
        for ref in record.objects:
            if ref.uid and (ref.api_version, ref.kind) in _KINDS:
                yield record, ref
        for release, revision in last_revisions(record.objects).items():
            if release in record.releases:
                yield record, revision[0]
