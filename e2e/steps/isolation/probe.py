"""The program of a probe pod: run the probes in argv[1] and print their results as one JSON line.

Its source is passed to `python3 -c`, so it uses only the standard library and needs no particular image.
"""

from __future__ import annotations

import http.client
import json
import os
import socket
import ssl
import sys
import time
from contextlib import closing
from pathlib import Path
from typing import Any

_TIMEOUT_S = 3.0
_LIFETIME_S = 300.0


def _connect(probe: dict[str, Any]) -> socket.socket:
    """Connect to a probe's address, retrying for 20 s unless the probe is expected to be denied.

    The network plug-in may still be learning about this pod.
    """
    deadline = time.monotonic() + (0 if probe.get("denied") else 20)
    while True:
        try:
            return socket.create_connection((probe["address"], probe["port"]), _TIMEOUT_S)
        except OSError:
            if time.monotonic() >= deadline:
                raise
            time.sleep(0.2)


def _request(probe: dict[str, Any], connected: socket.socket) -> int:
    secrets = Path(os.environ["PROBE_SECRETS"])
    headers = {}
    if "token" in probe:
        headers["Authorization"] = f"Bearer {(secrets / probe['token']).read_text().strip()}"
    if "tls" in probe:
        context = ssl.create_default_context(cafile=secrets / "ca.crt")
        if probe.get("certificate"):
            context.load_cert_chain(secrets / "tls.crt", secrets / "tls.key")
        connected = context.wrap_socket(connected, server_hostname=probe["tls"])
    with closing(http.client.HTTPConnection(probe["address"], probe["port"])) as connection:
        connection.sock = connected
        connection.request("GET", probe["path"], headers=headers)
        return connection.getresponse().status


def _result(probe: dict[str, Any]) -> str:
    try:
        with _connect(probe) as connected:
            return str(_request(probe, connected)) if "path" in probe else "connected"
    except (OSError, http.client.HTTPException) as error:
        return f"{type(error).__name__}: {error}"


def main() -> None:
    plan = json.loads(sys.argv[1])
    listeners = [socket.create_server((os.environ["POD_IP"], port)) for port in plan["listen"]]
    results = {name: _result(probe) for name, probe in plan["probes"].items()}
    sys.stdout.write(json.dumps(results) + "\n")
    sys.stdout.flush()
    if listeners:
        time.sleep(_LIFETIME_S)


if __name__ == "__main__":
    main()
