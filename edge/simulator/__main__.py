"""The `praxis-sim` command, also `python -m edge.simulator`."""

import signal
import sys


def main() -> int:
    """Run the inference simulator, and return its exit code.

    During the imports, before the simulator installs its signal handlers, Ctrl-C kills the process without a
    traceback.
    """
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    from edge.simulator.main import main as run

    return run()


if __name__ == "__main__":
    sys.exit(main())
