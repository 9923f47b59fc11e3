"""Build the ProcessSpec for a container."""

from forge.embedded.api.machinery.values import Json
from forge.embedded.node.kubelet.dependencies import KubeletDependencies
from forge.embedded.node.objects import SERVICES, name_of, namespace_of, uid_of
from forge.embedded.node.runtime import environment
from forge.embedded.node.runtime.images import argv
from forge.embedded.node.runtime.volume_manager import VolumeManager
from forge.embedded.process.spec import ProcessSpec
from praxis_frozen import Frozen

_CLOSING_GRACE_S = 5.0
"""The cap on a container's grace period when the cluster stops, so that `down` does not take 30 s."""

NO_IMAGE = "ImagePullBackOff"


class StartFailure(Frozen):
    """Why a container cannot start: its waiting reason and message, and the event text."""

    reason: str
    message: str
    event_message: str


def process_name(uid: str, container: str) -> str:
    """Return a container's process name in the supervisor."""
    return f"{uid}.{container}"


def build(
    deps: KubeletDependencies, volumes: VolumeManager, pod: Json, container: Json, address: str
) -> ProcessSpec | StartFailure:
    """Resolve a container's image, environment and mounts into a process, or report why that fails."""
    image = container["image"]
    mapped = deps.images.find(image)
    if mapped is None:
        why = deps.images.why_not(image)
        message = f'Failed to pull image "{image}": {why}'
        return StartFailure(NO_IMAGE, f'Back-off pulling image "{image}": {why}', message)
    found = _environment(deps, pod, container)
    if found.problem:
        return StartFailure("CreateContainerConfigError", found.problem, f"Error: {found.problem}")
    words = argv(
        mapped,
        [environment.expand(word, found.values) for word in container.get("command") or []],
        [environment.expand(word, found.values) for word in container.get("args") or []],
    )
    if not words:
        return StartFailure("CreateContainerError", "no command specified", "Error: no command specified")
    return _spec(deps, volumes, pod, container, words, found.values, address)


def _environment(deps: KubeletDependencies, pod: Json, container: Json) -> environment.ContainerEnvironment:
    namespace = namespace_of(pod)
    links = pod["spec"].get("enableServiceLinks") is not False
    services = environment.of_services(deps.objects.all(SERVICES), namespace, links=links)
    return environment.environment(container, pod, services, deps.lookup(namespace), deps.capacity)


def _spec(
    deps: KubeletDependencies,
    volumes: VolumeManager,
    pod: Json,
    container: Json,
    words: tuple[str, ...],
    values: dict[str, str],
    address: str,
) -> ProcessSpec:
    uid, name = uid_of(pod), container["name"]
    hostname = pod["spec"].get("hostname") or name_of(pod)
    labels = {"namespace": namespace_of(pod), "pod": name_of(pod), "container": name}
    if not pod["spec"].get("hostNetwork"):
        labels["hostname"] = hostname[:63].rstrip("-.")
    base = {**deps.base, "HOSTNAME": hostname, "POD_IP": address}
    access = volumes.access(pod)
    if access is not None:
        base["KUBECONFIG"] = str(access)
    return ProcessSpec(
        name=process_name(uid, name),
        argv=words,
        root=str(deps.pod_folder(uid) / "containers" / name / "root"),
        env=values,
        base=base,
        cwd=container.get("workingDir") or None,
        address=address,
        mounts=volumes.binds(pod, container),
        grace_s=min(_CLOSING_GRACE_S, float(pod["spec"].get("terminationGracePeriodSeconds") or 0)),
        labels=labels,
    )
