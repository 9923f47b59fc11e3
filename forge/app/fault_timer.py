"""The entry point under which release 0.3.0 starts forge/app/faults/timer.py."""

import sys

from forge.app.faults.timer import main

if __name__ == "__main__":
    main(*sys.argv[1:])
