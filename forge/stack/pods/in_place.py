"""Restart a workload's containers with a new image, and keep their pods.

The kubelet restarts a container whose `image` changes, without a back-off. So Forge replaces the image's
name in each pod by the id of its new version. The workload's template keeps the name, which a new pod
resolves to the same version.
"""

import json
from collections.abc import Collection, Mapping, Sequence
from typing import Final

from forge.plan.interfaces.containers import Container
from forge.plan.objects import Object
from forge.stack.pods.pod_inputs import short_reference

RESTARTS_BEFORE: Final = "dev.praxis.forge/restarts-before"
"""A pod annotation: as JSON, the restart count that each container had when it last got a new image."""

RESTARTED_AT: Final = "dev.praxis.forge/restarted-at"
"""The pod template annotation that starts a rollout."""

_ID_PREFIX: Final = "sha256:"


def pod_patches(
    workload: Object, pods: Sequence[Object], image_ids: Mapping[str, str]
) -> dict[str, Object] | None:
    """Return the merge patches, by pod name, that restart a workload's containers with new image ids.

    Returns None if the workload needs a rollout instead.

    Args:
        pods: The pods of the workload's current revision.
        image_ids: The new id of each changed image, by its short reference.
    """
    template = workload["spec"]["template"]["spec"]
    staying = _updatable_pods(workload, pods, image_ids)
    if staying is None:
        return None
    patches = {}
    for pod in staying:
        patch = _pod_patch(template, pod, image_ids)
        if patch is None:
            return None
        patches[pod["metadata"]["name"]] = patch
    return patches


def reloadable_containers(workload: Object, pods: Sequence[Object], image: str) -> set[Container] | None:
    """Return a workload's running containers of an image, into which a live update can copy files.

    Returns None if copying cannot update the whole workload: it is paused or rolling out, an init container
    uses the image, or one of the containers is not running. The same goes for a container that names the
    image by id, which would lose the copied files at its next restart.
    """
    staying = _updatable_pods(workload, pods, [image])
    if staying is None:
        return None
    declared = workload["spec"]["template"]["spec"]["containers"]
    names = {one["name"] for one in declared if short_reference(one["image"]) == image}
    found: set[Container] = set()
    for pod in staying:
        running = _running(pod)
        by_name = {one["name"] for one in pod["spec"]["containers"] if short_reference(one["image"]) == image}
        if not names <= by_name & running.keys():
            return None
        found.update(running[name] for name in names)
    return found


def outgoing_containers(pod: Object) -> list[Container]:
    """Return the running containers that the kubelet is to replace, because they have a new image."""
    statuses = _statuses(pod)
    return [container for name, container in _running(pod).items() if crashes(pod, statuses[name]) < 0]


def terminating_containers(pods: Sequence[Object]) -> list[Container]:
    """Return the running containers of the pods that are being deleted.

    Pods with a preStop hook are left out, because they get SIGTERM later.
    """
    found: list[Container] = []
    for pod in pods:
        has_hook = any("preStop" in (one.get("lifecycle") or {}) for one in pod["spec"]["containers"])
        if pod["metadata"].get("deletionTimestamp") and not has_hook:
            found += _running(pod).values()
    return found


def _running(pod: Object) -> dict[str, Container]:
    found = {}
    for name, status in _statuses(pod).items():
        if "running" in (status.get("state") or {}):
            found[name] = Container(status["containerID"].rpartition("/")[2], pod["spec"]["nodeName"])
    return found


def _updatable_pods(workload: Object, pods: Sequence[Object], images: Collection[str]) -> list[Object] | None:
    """Return a workload's pods that can be updated in place, or None if these images need a rollout.

    Pods that are being deleted are left out.
    """
    if workload["spec"].get("paused"):
        return None
    for container in workload["spec"]["template"]["spec"].get("initContainers") or ():
        # An init container runs only in a new pod, so a new image for it needs a rollout.
        if short_reference(container["image"]) in images:
            return None
    staying = [pod for pod in pods if not pod["metadata"].get("deletionTimestamp")]
    if len(staying) != _pod_count(workload):
        return None  # a rollout is under way, or the selector matches other pods too
    return staying


def _pod_count(workload: Object) -> int:
    status = workload.get("status") or {}
    field = "currentNumberScheduled" if workload["kind"] == "DaemonSet" else "replicas"
    return int(status.get(field, 0))


def _pod_patch(template: Object, pod: Object, image_ids: Mapping[str, str]) -> Object | None:
    declared = {container["name"]: container["image"] for container in template["containers"]}
    statuses = _statuses(pod)
    restarts_before = _restarts_before(pod)
    containers = []
    for container in pod["spec"]["containers"]:
        name = container["name"]
        image_id = image_ids.get(short_reference(declared.get(name, "")))
        if image_id is None or container["image"] == image_id:
            containers.append(container)
            continue
        status = statuses.get(name, {})
        if not status.get("containerID") or not _can_run_by_id(container, declared[name]):
            return None
        containers.append({**container, "image": image_id})
        restarts_before[name] = status.get("restartCount", 0)
    annotations = {RESTARTS_BEFORE: json.dumps(restarts_before, sort_keys=True)}
    metadata = {"uid": pod["metadata"]["uid"], "annotations": annotations}
    return {"metadata": metadata, "spec": {"containers": containers}}


def _can_run_by_id(container: Object, declared_image: str) -> bool:
    """Whether a container's `image` can be replaced by an image id, for an in-place restart.

    It cannot with `imagePullPolicy: Always`, because an id cannot be pulled, or if a webhook has rewritten
    the image's name.
    """
    if container.get("imagePullPolicy") == "Always":
        return False
    return bool(container["image"] == declared_image or container["image"].startswith(_ID_PREFIX))


def pending(pod: Object) -> str:
    """Describe a container of the pod that has not yet restarted with its new image, or return ""."""
    if pod["metadata"].get("deletionTimestamp"):
        return ""
    statuses = _statuses(pod)
    for name, before in _restarts_before(pod).items():
        if statuses.get(name, {}).get("restartCount", 0) <= before:
            return f"container {name} has not restarted yet (see terminationGracePeriodSeconds)"
    return ""


def crashes(pod: Object, status: Object) -> int:
    """Return how often a container has restarted since Forge last gave it a new image in place.

    *status* is its entry in `containerStatuses`. The restart that loads the new image is not counted, so the
    result is negative until that has happened. If the image was never replaced, all restarts count.
    """
    restarts = int(status.get("restartCount") or 0)
    before = _restarts_before(pod).get(status.get("name", ""))
    return restarts if before is None else restarts - before - 1


def was_restarted(pod: Object) -> bool:
    """Whether Forge restarted the pod's containers in place, or a rollout that Forge started made the pod."""
    annotations = (pod.get("metadata") or {}).get("annotations") or {}
    return RESTARTS_BEFORE in annotations or RESTARTED_AT in annotations


def _statuses(pod: Object) -> dict[str, Object]:
    listed = (pod.get("status") or {}).get("containerStatuses") or ()
    return {status["name"]: status for status in listed}


def _restarts_before(pod: Object) -> dict[str, int]:
    annotations = (pod.get("metadata") or {}).get("annotations") or {}
    try:
        stored = dict(json.loads(annotations.get(RESTARTS_BEFORE, "{}")))
        return {name: int(count) for name, count in stored.items()}
    except ValueError, TypeError:
        return {}
