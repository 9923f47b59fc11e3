"""The frequent calls to a container engine, and how the docker or podman command makes them.

`socket_calls.py` makes the same calls on Docker's local socket, without a process for each.
"""

import json
from collections.abc import Callable, Sequence
from typing import Any, Literal, Protocol

from forge.host.command import CommandOutput
from forge.host.engine.errors import EngineError

type ObjectKind = Literal["container", "image", "network", "volume"]
type Filters = Sequence[tuple[str, str]]


class Calls(Protocol):
    """One try of each call, within *timeout_s*.

    A call raises EngineError if the engine refuses it or cannot be reached, TimeoutError if it does not
    answer in time, and Interrupted after Ctrl-C.
    """

    def names(self, kind: ObjectKind, filters: Filters, timeout_s: float) -> list[str]:
        """List the ids of the containers or networks, or the names of the volumes, that match all filters."""

    def inspect(self, kind: ObjectKind, references: Sequence[str], timeout_s: float) -> list[dict[str, Any]]:
        """Return each object as `inspect` prints it, in order. Missing objects are skipped."""

    def changed_paths(self, container: str, timeout_s: float) -> list[str]:
        """List the paths that a container has added or changed in its own layer."""

    def start(self, container: str, timeout_s: float) -> None: ...

    def stop(self, container: str, grace_s: int, timeout_s: float) -> None: ...

    def set_restart_policy(self, container: str, policy: str, timeout_s: float) -> None: ...

    def remove_container(self, container: str, timeout_s: float, *, with_volumes: bool) -> None:
        """Kill and remove a container. That it is already gone may be an error or not."""

    def remove_network(self, network: str, timeout_s: float) -> None: ...

    def run_check(self, container: str, argv: Sequence[str], timeout_s: float) -> CommandOutput:
        """Run a command in a container. The code is None if it has not ended in time.

        The code is not 0 if the container does not run, or lacks the program.
        """


class ClientCalls:
    """Makes each call with the docker or podman command.

    Args:
        run: Runs a subcommand once, within a timeout, and returns its output. Raises Interrupted.
        run_in: Runs a command in a container.
    """

    def __init__(
        self,
        run: Callable[[Sequence[str], float], CommandOutput],
        run_in: Callable[[str, Sequence[str], float], CommandOutput],
    ) -> None:
        self._run = run
        self._run_in = run_in

    def names(self, kind: ObjectKind, filters: Filters, timeout_s: float) -> list[str]:
        flags = {"container": ["--all", "--no-trunc"], "network": ["--no-trunc"]}.get(kind, [])
        flags += [f"--filter={key}={value}" for key, value in filters]
        return self._output(timeout_s, kind, "ls", "--quiet", *flags).split()

    def inspect(self, kind: ObjectKind, references: Sequence[str], timeout_s: float) -> list[dict[str, Any]]:
        output = self._run((kind, "inspect", "--", *references), timeout_s)
        return json.loads(checked(output, skip_missing=True).strip() or "[]") or []

    def changed_paths(self, container: str, timeout_s: float) -> list[str]:
        lines = self._output(timeout_s, "container", "diff", container).splitlines()
        return [line[2:] for line in lines if line.startswith(("A ", "C "))]

    def start(self, container: str, timeout_s: float) -> None:
        self._output(timeout_s, "container", "start", container)

    def stop(self, container: str, grace_s: int, timeout_s: float) -> None:
        self._output(timeout_s, "container", "stop", "-t", str(grace_s), container)

    def set_restart_policy(self, container: str, policy: str, timeout_s: float) -> None:
        self._output(timeout_s, "container", "update", "--restart", policy, container)

    def remove_container(self, container: str, timeout_s: float, *, with_volumes: bool) -> None:
        flags = ["--force", "--volumes"] if with_volumes else ["--force"]
        self._output(timeout_s, "container", "rm", *flags, container)

    def remove_network(self, network: str, timeout_s: float) -> None:
        self._output(timeout_s, "network", "rm", network)

    def run_check(self, container: str, argv: Sequence[str], timeout_s: float) -> CommandOutput:
        return self._run_in(container, argv, timeout_s)

    def _output(self, timeout_s: float, *args: str) -> str:
        return checked(self._run(args, timeout_s))


def failure_of(output: CommandOutput) -> EngineError:
    return EngineError(output.err or f"the engine's client exited with {output.code}")


def checked(output: CommandOutput, *, skip_missing: bool = False) -> str:
    """Return the stdout of a docker or podman command, or raise EngineError if the command has failed.

    With *skip_missing*, a failure that only reports missing objects counts as a success.
    """
    error = failure_of(output)
    if output.code != 0 and not (skip_missing and error.not_found):
        raise error
    return output.out
