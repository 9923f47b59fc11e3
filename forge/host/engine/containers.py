"""Create, start, stop and remove service containers. Removing a service keeps its volumes."""

import json
import math
import os
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path

from forge.errors import ForgeError, Interrupted, OperationFailed
from forge.host.engine import errors, health, ports, volumes
from forge.host.engine.client import Engine
from forge.host.engine.create_args import HostUser, container_args, restart_policy, split_env, unset_variables
from forge.host.engine.errors import EngineError
from forge.host.engine.inline_files import copy_files
from forge.host.engine.labels import FILES, RESTART_POLICY, Labels, belongs_to, resource_labels
from forge.host.engine.models import ContainerInfo
from forge.host.engine.observed import is_marked_stopped
from forge.host.engine.proxies import with_exemptions
from forge.host.engine.users import needs_host_user
from forge.host.images.pull import image_missing
from forge.host.written_files import with_data
from forge.plan.interfaces.progress import Cancel
from forge.plan.resources import Mount, RestartPolicy, ServiceResource
from forge.plan.values import Key, Observed, Owner

_REMOVE_S = 30.0
_KILLED = 137
_UPDATE_S = 3.0
_POLL_S = 0.1
_INIT_PROGRAMS = ("/sbin/docker-init", "/usr/sbin/docker-init")
"""The paths at which Docker mounts its init program into a container that runs with `--init`."""


def create(
    engine: Engine,
    key: Key,
    service: ServiceResource,
    owner: Owner,
    fingerprint: str,
    host_user: HostUser,
    cancel: Cancel,
) -> str:
    """Create and start a service's container, and return its id.

    An existing container of that name is removed first if it belongs to the same service of this lab, and its
    volumes are kept. Any other container of that name raises NotOurs.
    """
    service = with_exemptions(engine, service)
    # This raises for an invalid variable, and must do so before the old container is removed.
    split_env(service)
    if leftover := engine.container(service.container):
        if not belongs_to(leftover.labels, key, owner):
            raise errors.name_conflict(engine.runtime, "container", leftover.name, leftover.labels)
        volumes.keep_data(engine, leftover)
        force_remove(engine, leftover.id, with_volumes=False)
    for mount in service.mounts:
        _prepare_mount(mount, service, host_user)
    declared = []
    for mount in volumes.for_image(engine, service, owner):
        _prepare_mount(mount, service, host_user)
        declared.append(replace(mount, create=False))  # it is no state file, which would change the user
    if service.user is None and not needs_host_user(service):
        host_user = HostUser(None, host_user.group)
    labels = resource_labels(key, owner, fingerprint)
    if service.files:
        labels[FILES] = json.dumps([file.target for file in service.files])
    args = container_args(
        replace(service, mounts=(*service.mounts, *declared)),
        labels,
        host_user,
        podman=engine.is_podman,
        health_port=health.port_to_publish(engine, service),
    )
    container_id = _create(engine, service, args)
    try:
        if cancel.is_set():
            raise Interrupted("FG0308", f"starting {key} was interrupted", signal_number=2)
        copy_files(engine, container_id, service)
        _start(engine, container_id, service)
    except BaseException:
        with suppress(EngineError, ForgeError):  # report the original failure
            force_remove(engine, container_id, with_volumes=False)
        raise
    return container_id


def create_one_off(engine: Engine, service: ServiceResource, labels: Labels, host_user: HostUser) -> str:
    """Create the container for a `praxis-forge run`, without starting it, and return its id.

    It gets new anonymous volumes, instead of those of the running service.
    """
    service = with_exemptions(engine, service)
    for mount in service.mounts:
        _prepare_mount(mount, service, host_user)
    if service.user is None and not needs_host_user(service):
        host_user = HostUser(None, host_user.group)
    anonymous = [f"--volume={target}" for target in service.anonymous_volumes]
    args = container_args(service, labels, host_user, podman=engine.is_podman)
    return _create(engine, service, [*anonymous, *args])


def _create(engine: Engine, service: ServiceResource, args: Sequence[str]) -> str:
    env_file, inherited = split_env(service)
    unset = unset_variables(service, engine.client_environ())
    # To Docker, a name without a value means the client's value, or none at all if the client lacks it.
    flags = [f"--unsetenv={name}" if engine.is_podman else f"--env={name}" for name in unset]
    client_env = {**inherited, **dict.fromkeys(unset)}
    try:
        return engine.run("container", "create", *flags, *args, stdin=env_file, env=client_env)
    except EngineError as error:
        raise _cannot_create(engine, service, error) from None
    except OSError as error:  # the arguments or the environment exceed the kernel's limit
        raise _cannot_start(engine, service, EngineError(str(error))) from None


def start(engine: Engine, observed: Observed, service: ServiceResource) -> None:
    """Start or unpause an existing container, and restore its restart policy."""
    try:
        _start_again(engine, observed, restart_policy(service))
    except EngineError as error:
        raise _cannot_start(engine, service, error) from None


def resume(engine: Engine, observed: Observed) -> None:
    """Start or unpause a container, and restore the restart policy that is saved in its label."""
    try:
        _start_again(engine, observed, None)
    except EngineError as error:
        raise errors.operation_failed(f"cannot start {observed.key}", error) from None


def _start_again(engine: Engine, observed: Observed, policy: str | None) -> None:
    container = engine.container(observed.id)
    if container is not None:
        if container.status == "paused":
            engine.call(lambda docker: docker.container.unpause(observed.id))
        policy = policy or container.labels.get(RESTART_POLICY, container.restart_policy)
        if container.restart_policy != policy:
            _set_policy(engine, observed.id, policy)
        if container.status == "paused":
            return
    engine.start_container(observed.id)


def written_files(engine: Engine, observed: Observed, *, with_temporary: bool = False) -> list[str]:
    """List the data files that a container wrote to its writable layer, which is lost when it is removed."""
    container = engine.container(observed.id)
    if container is None:
        return []
    try:
        changed = engine.changed_paths(container.id)
    except EngineError:  # a container that is being removed, or whose layer is damaged
        return []
    copied = json.loads(container.labels.get(FILES, "[]"))
    return with_data(
        changed,
        (*container.mounts, *container.tmpfs, *copied, *_INIT_PROGRAMS),
        with_temporary=with_temporary,
    )


def stop(engine: Engine, observed: Observed, grace_s: float | None) -> str:
    """Stop a container and keep it stopped.

    Succeeds if it is gone or has already exited. Returns a message if it had to be killed after its grace
    period, or else "".
    """
    container = engine.container(observed.id)
    if container is None:
        return ""
    try:
        if not engine.is_podman and RESTART_POLICY in container.labels and not is_marked_stopped(container):
            _set_policy(engine, container.id, stopped_policy(container.restart_policy))
        return terminate(engine, container, grace_s)
    except EngineError as error:
        if not error.not_found:
            raise errors.operation_failed(f"cannot stop {observed.key}", error) from error
        return ""


def pause(engine: Engine, observed: Observed) -> None:
    """Freeze a running container."""
    try:
        engine.call(lambda docker: docker.container.pause(observed.id))
    except EngineError as error:
        raise errors.operation_failed(f"cannot pause {observed.key}", error) from error


def stopped_policy(policy: str) -> str:
    """Return the restart policy that marks a Docker container as stopped by Forge.

    Docker does not report why a container exited, and labels are immutable. So the mark is a policy that
    differs from the original *policy*, which a label records, and under which not even an engine restart
    starts the container.
    """
    return "unless-stopped" if policy == RestartPolicy.NO else "no"


def remove(engine: Engine, observed: Observed, grace_s: float | None) -> str:
    """Stop and remove a container in any state, keeping its volumes.

    Succeeds if it is gone. Returns a message if it had to be killed after its grace period, or else "".
    """
    container = engine.container(observed.id)
    if container is None:
        return ""
    volumes.keep_data(engine, container)
    forced_end = ""
    try:
        with suppress(EngineError):  # the forced removal handles a container that cannot be stopped
            if grace_s != 0 and container.status != "exited":  # and it sends SIGKILL itself
                forced_end = terminate(engine, container, grace_s)
        force_remove(engine, container.id, with_volumes=False)
    except EngineError as error:
        raise errors.operation_failed(f"cannot remove {observed.key}", error) from error
    return forced_end


def force_remove(engine: Engine, container_id: str, *, with_volumes: bool = True) -> None:
    """Kill and remove a container, by default with its anonymous volumes. Waits for a removal in progress."""
    if engine.is_podman:  # `podman rm --force` would wait 10 s for SIGTERM to work
        with suppress(EngineError):
            graceful_stop(engine, container_id, 0)
    _retry(partial(engine.remove_container, container_id, with_volumes=with_volumes), _REMOVE_S)


def graceful_stop(engine: Engine, container_id: str, grace_s: float) -> None:
    """Stop a container with its stop signal, and with SIGKILL after *grace_s* (rounded up to seconds)."""
    engine.stop_container(container_id, math.ceil(grace_s))


def terminate(engine: Engine, container: ContainerInfo, grace_s: float | None) -> str:
    """Stop a container. Return a message if it had to be killed after its grace period, or else ""."""
    if grace_s is None:
        grace_s = container.stop_timeout_s
    if grace_s <= 0:
        with suppress(EngineError):  # not running
            engine.run("container", "kill", container.id)
    elif container.status == "paused":  # it would never see SIGTERM
        engine.run("container", "unpause", container.id)
    began = time.monotonic()
    # `docker stop` is needed after a kill too. Otherwise the restart policy may start the container again.
    graceful_stop(engine, container.id, grace_s)
    if container.is_up and 0 < grace_s <= time.monotonic() - began:
        ended = engine.container(container.id)
        if ended is not None and ended.state.exit_code == _KILLED:
            return f"was killed with SIGKILL after {grace_s:g} s"
    return ""


def _set_policy(engine: Engine, container_id: str, policy: str) -> None:
    """Change a container's restart policy, retrying for a few seconds.

    Docker rejects updates while the process exits, which a crash loop does constantly.
    """
    _retry(partial(engine.set_restart_policy, container_id, policy), _UPDATE_S)


def _retry(change: Callable[[], None], within_s: float) -> None:
    """Repeat a change of a container until it succeeds or the container is gone.

    After *within_s* seconds, the last EngineError is raised.
    """
    deadline = time.monotonic() + within_s
    while True:
        try:
            change()
        except EngineError as error:
            if error.not_found:
                return
            if time.monotonic() >= deadline:
                raise
            time.sleep(_POLL_S)
        else:
            return


def _prepare_mount(mount: Mount, service: ServiceResource, host_user: HostUser) -> None:
    """Create a bind mount's missing source directory, writable by this user and the state directory's group.

    If the engine created it, root would own it. Named volumes, mounts marked `engine_creates`, and paths
    marked `is_foreign`, which may exist only in the engine's VM, are left to the engine. Raises
    OperationFailed FG0311 if the directory cannot be created, or if the mount's `create` is false.
    """
    source = Path(mount.source)
    if mount.volume or mount.is_foreign or source.exists():  # a foreign path may be in the engine's VM
        return
    if mount.engine_creates:
        return
    if not mount.create:
        raise OperationFailed(
            "FG0311",
            f"a volume source of service {service.name!r} is missing",
            why=f"{mount.source} does not exist",
            hint="create it, or correct the volume's source",
            changed=False,
        )
    for folder in reversed([p for p in (source, *source.parents) if not p.exists()]):
        try:
            folder.mkdir(exist_ok=True)
        except OSError as error:
            what = f"cannot create {folder} for service {service.name!r}"
            hint = "create it yourself, or correct the volume's source"
            raise OperationFailed("FG0311", what, why=str(error.strerror), hint=hint, changed=False) from None
        folder.chmod(0o770)
        with suppress(PermissionError):  # the user is not in that group
            os.chown(folder, -1, host_user.group)


def _start(engine: Engine, container_id: str, service: ServiceResource) -> None:
    try:
        engine.start_container(container_id)
    except EngineError as error:
        raise _cannot_start(engine, service, error) from None


def _cannot_create(engine: Engine, service: ServiceResource, raw: EngineError) -> ForgeError:
    error = EngineError(errors.redact(raw.message, service.env.values()))
    if raw.not_found and "image" in raw.message.lower():
        return image_missing(engine, service.image, "the container engine no longer has it")
    if "bind source path does not exist" in raw.message and engine.endpoint.startswith("tcp://"):
        hint = "share the lab's directory with the engine under the same path"
        feature = f"a volume of service {service.name!r}"
        return errors.needs_local_engine(feature, engine.endpoint, error.reason, hint)
    if "bind source path does not exist" in raw.message or "statfs" in raw.message:
        what = f"a volume source of service {service.name!r} is missing"
        hint = "create it, or correct the volume's source"
        source = raw.message.partition("bind source path does not exist: ")[2].partition("\n")[0]
        if source and Path(source).exists():
            what = f"the engine's machine cannot see a volume source of service {service.name!r}"
            hint = "share that folder with the engine's virtual machine, or move the lab to a shared folder"
        return OperationFailed("FG0311", what, why=error.reason, hint=hint, changed=False)
    name_taken = "is already in use" in raw.message
    if name_taken and (holder := engine.container(service.container)):
        return errors.name_conflict(engine.runtime, "container", holder.name, holder.labels)
    failed = errors.operation_failed(f"cannot create service {service.name!r}", error)
    failed.is_transient = name_taken  # the holder of the name is gone again
    return failed


def _cannot_start(engine: Engine, service: ServiceResource, error: EngineError) -> OperationFailed:
    what = f"service {service.name!r} cannot start"
    if held := ports.conflicting_holder(engine, service, error.message):
        return OperationFailed(
            "FG0312",
            what,
            why=f"port {held.port} of {held.bind} is held by {held.holder}",
            hint="free the port, or choose another host port",
            changed=False,
        )
    why = EngineError(errors.redact(error.message, service.env.values())).reason
    if service.address and any(text in why for text in ("ddress already in use", "already allocated")):
        attached = engine.containers(("network", service.network_name or "bridge"))
        holder = next((c.name for c in attached if c.is_up and c.address == service.address), None)
        why = f"its address {service.address} is taken" + (f" by container {holder}" if holder else "")
    hint = "correct the service in forge.yaml, or its image"
    return OperationFailed("FG0313", what, why=why, hint=hint, changed=False)
