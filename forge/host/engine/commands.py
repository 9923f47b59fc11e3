"""Run the user's commands on this terminal: in a service's container, or in a one-off container.

python-on-whales passes output through only together with a terminal, so the engine's client runs here.
"""

import os
import signal
import tempfile
import threading
import time
from collections.abc import Collection
from contextlib import suppress
from dataclasses import replace

from forge.errors import ForgeError
from forge.host import foreground
from forge.host.engine import containers, errors, labels
from forge.host.engine.client import Engine
from forge.host.engine.create_args import HostUser, split_env
from forge.host.engine.errors import EngineError
from forge.host.engine.inline_files import copy_files
from forge.host.engine.observed import observe_service
from forge.plan.interfaces.host import CommandSettings
from forge.plan.resources import ServiceResource
from forge.plan.services.one_offs import KIND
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
    # The variables may be secrets, so they go into a file without a name. They cannot be passed on stdin,
    # which belongs to the user's command.
    with tempfile.TemporaryFile() as env_file:
        if lines:
            env_file.write(lines)
            env_file.seek(0)
            flags.append(f"--env-file=/dev/fd/{env_file.fileno()}")
        argv = engine.argv("exec", *flags, service.id, *command)
        # With a terminal, the client sends Ctrl-C to the container as a character, and Forge gets no signal.
        ending = foreground.run_to_end(argv, {**os.environ, **inherited}, pass_fds=[env_file.fileno()])
        return ending.strict_code


class _SignalSender:
    """Passes the first signal that Forge receives to the container of a `praxis-forge run`.

    It kills the container after its grace period. The signal is sent with `docker kill`, and not to the
    attached docker client. That client would pass it on but exit at once, which hides what the program prints
    while it shuts down.
    """

    def __init__(self, engine: Engine, container_id: str) -> None:
        self._engine = engine
        self._container_id = container_id
        self._has_sent = False

    def send(self, number: int) -> None:
        # `timeout`, `make` and CI runners may deliver the same signal more than once, so only the first
        # counts.
        if not self._has_sent:
            self._has_sent = True
            threading.Thread(target=self._end_container, args=(number,), daemon=True).start()

    def _end_container(self, number: int) -> None:
        grace_s = 0.0
        with suppress(EngineError, ForgeError):  # the container has ended, or has not started yet
            container = self._engine.container(self._container_id)
            if container is None:
                return
            grace_s = container.stop_timeout_s
            self._engine.call(lambda docker: docker.container.kill(container.id, signal.Signals(number).name))
        # A program that runs as PID 1 ignores a signal for which it has no handler, so the container is
        # killed after its grace period.
        time.sleep(grace_s)
        with suppress(EngineError, ForgeError):
            self._engine.call(lambda docker: docker.container.kill(self._container_id))


def run_once(
    engine: Engine, service: ServiceResource, owner: Owner, host_user: HostUser, *, tty: bool, keep: bool
) -> int:
    """Run a one-off container and return its exit code, which is not 0 if the run was cut short."""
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
        argv = engine.argv("container", "start", "--attach", "--interactive", container_id)
        ending = foreground.run_to_end(argv, deliver=_SignalSender(engine, container_id).send)
        container = engine.container(container_id)
        # Ctrl-C or a closed pipe can end the engine's client while the container keeps running.
        if container is not None and container.is_up:
            ending = replace(ending, interrupted_by=ending.interrupted_by or signal.SIGTERM.value)
            containers.graceful_stop(engine, container_id, container.stop_timeout_s)
            container = engine.container(container_id)
        if container is None or container.started_at is None:
            return ending.code or 1
        return replace(ending, code=container.state.exit_code or 0).strict_code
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
