"""An alias of forge/app/faults/timer.py, under the module name that release 0.3.0 starts."""

import sys

from forge.app.faults.timer import main

if __name__ == "__main__":
    main(*sys.argv[1:])
