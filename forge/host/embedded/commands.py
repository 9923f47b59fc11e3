"""Run commands in embedded services: those of `praxis-forge exec` and `run`, and exec health checks."""

import os
import secrets
import sys
from collections.abc import Collection
from dataclasses import replace
from ipaddress import ip_network
from pathlib import Path

from forge.embedded.process import wire
from forge.embedded.process.lifecycle import spawn
from forge.errors import OperationFailed
from forge.host import foreground
from forge.plan.interfaces.host import ServiceCommand
from forge.plan.resources import ServiceResource
from forge.probes.result import ProbeResult

_ONE_OFF_OFFSETS = range(8 * 256, 16 * 256)
"""The offsets within a lab's subnet from which a one-off command gets its loopback address.

They are the upper half of the services' block. Parallel runs take no lock, so each picks one at random.
"""


def joining(command: ServiceCommand, supervisor: Path, service: str) -> ServiceCommand:
    """Wrap a command so that the lab's supervisor treats it as part of *service*, with the same network.

    A command whose program is missing or not executable is returned unchanged, and the caller reports that.
    """
    program = spawn.find_program(command.argv[0], command.env, command.cwd or "/") if command.argv else None
    if program is None or not os.access(program, os.X_OK):
        return command
    script = str(Path(wire.__file__).with_name("exec_client.py"))
    prefix = (sys.executable, "-IS", script, str(supervisor), str(wire.PROTOCOL), service, program)
    return replace(command, argv=(*prefix, *command.argv))


def placeholder(one_off: ServiceResource, subnet: str, taken: Collection[str | None]) -> ServiceResource:
    """Return an idle service in which the command of a one-off `praxis-forge run` can be executed.

    The service has the one-off's mounts, variables and ports, and a free address of its own.
    """
    base = ip_network(subnet).network_address
    free = [str(base + offset) for offset in _ONE_OFF_OFFSETS if str(base + offset) not in taken]
    idle = (sys.executable, "-ISc", "import signal; signal.pause()")
    return replace(one_off, entrypoint=idle, args=(), address=secrets.choice(free))


def run_interactive(command: ServiceCommand, *, tty: bool) -> int:
    """Run a command on this terminal and return its exit code, which is not 0 after an interruption.

    Raises OperationFailed FG0503 if the command cannot start.
    """
    try:
        return foreground.run_to_end(command.argv, command.env, command.cwd, is_interactive=tty).strict_code
    except OSError as error:
        what = f"cannot run {command.argv[0]!r}"
        raise OperationFailed(
            "FG0503", what, why=error.strerror or str(error), hint="check the command"
        ) from error


def probe_result(code: int | None, timeout_s: float, output: str = "") -> ProbeResult:
    if code is None:
        return ProbeResult(ok=False, detail=f"did not exit within {timeout_s:g} s")
    return ProbeResult(ok=code == 0, detail=f"exit code {code if code >= 0 else 128 - code}", output=output)
