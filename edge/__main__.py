"""The `praxis-edge` command, also `python -m edge`."""

from __future__ import annotations

import signal
import sys


def main() -> int:
    """Run the gateway. Ctrl-C kills the process until the gateway installs its signal handlers."""
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    from edge.main import main as run

    return run()


if __name__ == "__main__":
    sys.exit(main())
