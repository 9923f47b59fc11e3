"""Run the user's commands on this terminal: in a service's container, or in a one-off container.

python-on-whales passes output through only together with a terminal, so the engine's client runs here.
"""

from __future__ import annotations

import os
import tempfile
from collections.abc import Collection
from dataclasses import replace

from forge.host import foreground
from forge.host.engine import containers, errors, labels
from forge.host.engine.client import Engine
from forge.host.engine.create_args import HostUser, split_env
from forge.host.engine.errors import EngineError
from forge.host.engine.inline_files import copy_files
from forge.host.engine.observed import observe_service
from forge.plan.interfaces.host import CommandSettings
from forge.plan.one_offs import KIND
from forge.plan.resources import ServiceResource
from forge.plan.values import Key, Observed, Owner


def execute(
    engine: Engine, service: Observed, command: Collection[str], settings: CommandSettings, *, tty: bool
) -> int:
    flags = ["--interactive", "--tty"] if tty else ["--interactive"]
    if settings.user:
        flags.append(f"--user={settings.user}")
    if settings.working_dir:
        flags.append(f"--workdir={settings.working_dir}")
    lines, inherited = split_env(ServiceResource(service.key.name, service.id, "", env=settings.env))
    flags += [f"--env={name}" for name in inherited]
    with tempfile.TemporaryFile() as env_file:  # it has no name, and stdin belongs to the command
        if lines:
            env_file.write(lines)
            env_file.seek(0)
            flags.append(f"--env-file=/dev/fd/{env_file.fileno()}")
        argv = engine.argv("exec", *flags, service.id, *command)
        return foreground.run(argv, {**os.environ, **inherited}, pass_fds=[env_file.fileno()])


def run_once(
    engine: Engine, service: ServiceResource, owner: Owner, host_user: HostUser, *, tty: bool, keep: bool
) -> int:
    flags = (*service.flags, "--interactive=true", f"--tty={str(tty).lower()}")
    own_labels = {
        labels.MANAGED: "true",
        labels.ENVIRONMENT: owner.environment,
        labels.ENVIRONMENT_ID: owner.environment_id,
        labels.ONE_OFF: service.name,
    }
    container_id = containers.create_one_off(engine, replace(service, flags=flags), own_labels, host_user)
    try:
        copy_files(engine, container_id, service)
        code = foreground.run(engine.argv("container", "start", "--attach", "--interactive", container_id))
        container = engine.container(container_id)
        if container is not None and container.is_up:  # a signal or a closed pipe has ended only the client
            containers.graceful_stop(engine, container_id, container.stop_timeout_s)
            container = engine.container(container_id)
        if container is None or container.started_at is None:
            return code or 1
        return container.state.exit_code or 0
    except EngineError as error:
        raise errors.operation_failed(f"cannot run {service.name}", error) from None
    finally:
        if not keep:
            remove_one_off(engine, container_id)


def one_offs(engine: Engine, owner: Owner) -> list[Observed]:
    found = engine.containers(
        ("label", labels.ONE_OFF), ("label", f"{labels.ENVIRONMENT_ID}={owner.environment_id}")
    )
    return [observe_service(Key(KIND, one.labels[labels.ONE_OFF]), one) for one in found]


def remove_one_off(engine: Engine, container_id: str) -> None:
    try:
        container = engine.container(container_id)
        if container is not None and container.is_up:
            containers.graceful_stop(engine, container_id, container.stop_timeout_s)
        containers.force_remove(engine, container_id, with_volumes=True)
    except EngineError as error:
        if not error.not_found:
            raise errors.operation_failed(f"cannot remove the one-off {container_id[:12]}", error) from None
