"""Keep the record of an attached Compose project or kind cluster up to date with what runs there."""

import fcntl
import os
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from dataclasses import replace

from forge.app.adapters import Adapters
from forge.app.lab import LocatedLab
from forge.app.workloads import ref_of
from forge.errors import ForgeError, UsageError
from forge.host.engine import Engine, compose_containers
from forge.plan.attachment import Attachment, merged_containers
from forge.plan.interfaces.kube import Kube
from forge.plan.objects import Object, ObjectRef
from forge.state import attachments
from forge.threads import IMPORT_LOCK

_WORKLOADS = ("deployments.apps", "statefulsets.apps", "daemonsets.apps")
_LOOKUP_LOCK = "lookup.lock"
_CONTROLLERS = ("ReplicaSet", "StatefulSet", "DaemonSet", "Job", "Node")


def refresh(lab: LocatedLab) -> None:
    """Look an attachment's containers or workloads up again, and save them in its record.

    This does not take the lab's lock, but it waits for any other lookup.
    Raises UsageError FG0972 if the shell now selects another engine, or ToolMissing if the engine does not
    answer.
    """
    with _one_lookup_at_a_time(lab) as is_needed:
        known = lab.attachment
        # The attachment is None if another command has detached the folder while this one waited.
        if known is None or not is_needed:
            return
        current = looked_up(lab, known)
        if current != known:
            attachments.write(lab.state_dir, current)


def looked_up(lab: LocatedLab, known: Attachment) -> Attachment:
    """Return a copy of the attachment with its current containers, or its cluster's current workloads."""
    engine = engine_of(known)
    if known.is_cluster:
        return _with_workloads(lab, known, engine)
    known_tmpfs = {one.id: one.tmpfs for one in known.containers}
    found = list(compose_containers.find_containers(engine, known.name, known_tmpfs.keys()).values())
    new = [one for one in found if one.id not in known_tmpfs]
    in_memory = compose_containers.volumes_in_memory(engine, new)
    described = []
    for container in found:
        record = compose_containers.describe(container, in_memory)
        described.append(replace(record, tmpfs=known_tmpfs.get(container.id, record.tmpfs)))
    return replace(known, containers=merged_containers(known.containers, described, _names_in_faults(lab)))


def engine_of(attachment: Attachment) -> Engine:
    """Return the attachment's engine. Raises UsageError FG0972 if the shell now selects another one.

    On another engine, the containers would seem to be gone, and their faults over.
    """
    engine = Engine(attachment.runtime)
    if engine.endpoint != attachment.endpoint:
        raise UsageError(
            "FG0972",
            f"{attachment} is on another container engine",
            why=f"it was attached at {attachment.endpoint}, and this shell selects {engine.endpoint}",
            hint="select that engine again with DOCKER_HOST or `docker context use`",
            changed=False,
        )
    return engine


def mentioned_names(attachment: Attachment) -> dict[str, set[str]]:
    """Return, for each attached container, the project's host names that its command or variables mention.

    The host names are the Compose project's service and container names. The container engine is asked for
    the commands and variables. An attachment's record leaves them out, since they hold secrets.
    """
    if not attachment.containers:
        return {}
    by_id = {one.id: one.name for one in attachment.containers}
    names: set[str] = set()
    for container in attachment.containers:
        names.update((container.service, container.container_name))
    found = compose_containers.names_in_settings(engine_of(attachment), by_id, names)
    return {by_id[container_id]: mentioned for container_id, mentioned in found.items()}


def commands(attachment: Attachment) -> dict[str, tuple[str, ...]]:
    """Ask the engine for the command of each attached container. The words may hold secrets."""
    names = {one.id: one.name for one in attachment.containers}
    found = compose_containers.commands(engine_of(attachment), names) if names else {}
    return {names[container_id]: words for container_id, words in found.items()}


def _names_in_faults(lab: LocatedLab) -> set[str]:
    state = lab.store.read()
    names = set()
    for fault in state.faults if state is not None else ():
        names.add(fault.target.name)
        names.update(
            peer.name for peer in (fault.traffic.peers if fault.traffic else ()) if peer.kind == "service"
        )
    return names


def _with_workloads(lab: LocatedLab, known: Attachment, engine: Engine) -> Attachment:
    """Return the attachment with its cluster's current workloads.

    Return it unchanged if the cluster does not answer.
    """
    with IMPORT_LOCK:
        from forge.host.clusters.attached import connect

    if not connect(lab.state_dir, engine, known):
        return known
    with suppress(ForgeError), closing(Adapters(lab, known.runtime, known.owner)) as adapters:
        return replace(known, workloads=tuple(_users_workloads(adapters.kube(known.name))))
    return known


def _users_workloads(kube: Kube) -> Iterator[ObjectRef]:
    """Yield the user's Deployments, StatefulSets and DaemonSets, and running pods that stand alone.

    A pod stands alone unless a ReplicaSet, StatefulSet, DaemonSet, Job or Node owns it. Kubernetes' system
    namespaces are left out.
    """
    with IMPORT_LOCK:
        from forge.stack.pods.pod_containers import SYSTEM_NAMESPACES

    found: list[Object] = []
    for resource in _WORKLOADS:
        found += kube.select(resource, "")
    for pod in kube.select("pods", "", fields="status.phase=Running"):
        owners = pod["metadata"].get("ownerReferences") or ()
        if not any(owner["kind"] in _CONTROLLERS for owner in owners):
            found.append(pod)
    for live in found:
        if live["metadata"]["namespace"] not in SYSTEM_NAMESPACES:
            yield ref_of(live)


@contextmanager
def _one_lookup_at_a_time(lab: LocatedLab) -> Iterator[bool]:
    """Lock an attachment's record for a refresh, and yield whether the caller still has to refresh it.

    The lock keeps a slow refresh from overwriting the result of a later one. A test may ask for an address in
    every request, so all callers that wait share the next refresh: the lock's file says when the last
    complete one began. The state directory cannot serve as the lock, because each atomic write locks it.
    """
    asked_at = time.monotonic_ns()
    try:
        lock = os.open(lab.state_dir / _LOOKUP_LOCK, os.O_RDWR | os.O_CREAT, 0o600)
    except FileNotFoundError:
        yield False
        return
    try:
        fcntl.flock(lock, fcntl.LOCK_EX)
        now = time.monotonic_ns()
        is_needed = not asked_at <= int.from_bytes(os.pread(lock, 8, 0)) <= now
        yield is_needed
        if is_needed:
            os.pwrite(lock, now.to_bytes(8), 0)
    finally:
        os.close(lock)
