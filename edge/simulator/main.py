"""Entry point of `praxis-sim`: reads flags and environment, runs until SIGTERM or SIGINT."""

import asyncio
import os
import signal
import sys
import time
from collections.abc import Sequence
from pathlib import Path

from edge.simulator.bearer import BearerAuth
from edge.simulator.process import SimulatorProcess
from edge.simulator.server import Simulator
from edge.simulator.settings import Settings, parse
from grid.telemetry import log_writer, logs


def main(argv: Sequence[str] | None = None) -> int:
    """Run the simulator until SIGTERM or SIGINT, and return the exit code.

    That is 1 if an address cannot be bound or the bearer token file is unusable.
    """
    settings = parse(sys.argv[1:] if argv is None else argv, os.environ)
    logs.configure(log_writer.stdout())
    try:
        bearer = BearerAuth(settings.bearer, Path(settings.bearer_file) if settings.bearer_file else None)
        if bearer.expected() == b"":
            sys.stderr.write(f"praxis-sim: {settings.bearer_file} is empty\n")
            return 1
    except OSError as error:
        sys.stderr.write(f"praxis-sim: {settings.bearer_file} cannot be read: {error.strerror}\n")
        return 1
    try:
        asyncio.run(_run(settings))
    except OSError as error:
        sys.stderr.write(f"praxis-sim: cannot listen: {error.strerror or error}\n")
        return 1
    return 0


async def _run(settings: Settings) -> None:
    stop = asyncio.Event()
    loop = asyncio.get_running_loop()
    for number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(number, stop.set)
    await SimulatorProcess(Simulator(settings, time.monotonic, time.time), linger_s=2.0).run(stop)


if __name__ == "__main__":
    sys.exit(main())
