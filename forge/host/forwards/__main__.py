"""The background process that forwards one local port to a Kubernetes Service.

It is run as `python -m forge.host.forwards DIRECTORY LISTENER_FD LOCK_FD`, and runs until its lock file is
deleted, so deleting the state directory ends it too.
"""

import json
import logging
import os
import socket
import sys
import time
from contextlib import suppress
from logging.handlers import RotatingFileHandler
from pathlib import Path

from forge.host.forwards.processes import LOCK, LOG, RECORD
from forge.host.forwards.relay import ServiceRelay
from forge.host.kube.session import ApiSession
from forge.plan.resources import ServiceTarget

_LOG_BYTES = 1024 * 1024


def main(folder: Path, listener: int, lock: int) -> None:
    # The kubeconfig may run a credential plugin. If that inherited these descriptors, it could hold the port
    # and the lock after the forward has ended.
    for descriptor in (listener, lock):
        os.set_inheritable(descriptor, False)  # noqa: FBT003 - positional-only
    handler = RotatingFileHandler(folder / LOG, maxBytes=_LOG_BYTES, backupCount=1)
    logging.basicConfig(format="%(asctime)s %(message)s", handlers=[handler])
    record = json.loads((folder / RECORD).read_bytes())
    target = ServiceTarget(**record["target"])
    # The file has one context, which `up` may rename while this process runs.
    session = ApiSession(target.cluster, Path(record["kubeconfig"]), "")
    with ServiceRelay(session, target).serving(socket.socket(fileno=listener)), suppress(OSError):
        os.write(sys.stdout.fileno(), b"\n")  # Forge waits for this
        while os.path.samestat((folder / LOCK).stat(), os.fstat(lock)):
            time.sleep(1.0)


if __name__ == "__main__":
    main(Path(sys.argv[1]), int(sys.argv[2]), int(sys.argv[3]))
