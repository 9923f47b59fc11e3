"""The `praxis-edge` command, also `python -m edge`."""

import gc
import signal
import sys

from praxis_startup import collect_garbage_rarely, skip_pydantic_plugins


def main() -> int:
    """Run the gateway. Ctrl-C kills the process until the gateway installs its signal handlers."""
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    collect_garbage_rarely()
    skip_pydantic_plugins()
    from edge.main import main as run

    code = run()
    gc.freeze()  # so that the collection at exit does not scan the modules
    return code


if __name__ == "__main__":
    sys.exit(main())
