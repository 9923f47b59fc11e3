"""Start the background process that ends timed faults. Its program is `forge.app.faults.timer`."""

import os
import subprocess
import sys
import threading
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

import forge
from forge.errors import OperationFailed

MODULE: Final = "forge.app.faults.timer"
_LOG: Final = "runtime/.fault-timer.log"


@contextmanager
def timer_started(config: Path, state_dir: Path, names: Collection[str]) -> Iterator[None]:
    """Start the background process that ends the named faults when their duration is over.

    The process stays idle until the `with` block has ended, or until the calling process dies.
    """
    packages = filter(None, (str(Path(forge.__file__).parent.parent), os.environ.get("PYTHONPATH")))
    try:
        (state_dir / _LOG).parent.mkdir(mode=0o700, exist_ok=True)
        with (state_dir / _LOG).open("ab") as log:
            process = subprocess.Popen(
                [sys.executable, "-P", "-m", MODULE, str(config), str(state_dir), *names],
                # The timer gets the whole environment, because forge.yaml may read any variable.
                env={**os.environ, "PYTHONPATH": os.pathsep.join(packages)},
                stdin=subprocess.PIPE,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )
    except OSError as error:
        raise OperationFailed(
            "FG0828", "cannot start the fault's timer", why=str(error), changed=False
        ) from error
    try:
        yield
    finally:
        # `communicate` closes the timer's stdin, which is its signal to begin, and later reaps the process.
        threading.Thread(target=process.communicate, daemon=True).start()
