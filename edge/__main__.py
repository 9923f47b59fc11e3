"""The `praxis-edge` command, also `python -m edge`."""

import gc
import signal
import sys


def main() -> int:
    """Run the gateway. Ctrl-C kills the process until the gateway installs its signal handlers."""
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    # With Python's default threshold, garbage collections during the imports take a sixth of the start-up
    # time.
    gc.set_threshold(250_000)
    from edge.main import main as run

    code = run()
    gc.freeze()  # so that the collection at exit does not scan the modules
    return code


if __name__ == "__main__":
    sys.exit(main())
