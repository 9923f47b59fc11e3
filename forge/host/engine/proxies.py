"""Add the lab's own hosts to a container's `no_proxy`, so that their traffic bypasses any HTTP proxy.

The proxy may come from Docker's config.json, or from the service's own variables.
"""

import json
import os
from dataclasses import replace
from pathlib import Path

from forge.host.engine.client import Engine
from forge.plan.network.no_proxy import exemptions
from forge.plan.resources import ServiceResource

_VARIABLES = {
    "httpproxy": "http_proxy",
    "httpsproxy": "https_proxy",
    "allproxy": "all_proxy",
    "noproxy": "no_proxy",
}


def with_exemptions(engine: Engine, service: ServiceResource) -> ServiceResource:
    """Return the service with `--env` flags that add the lab's own hosts to `no_proxy`, if it has a proxy.

    The flags are not part of the service's fingerprint, so a new proxy or a new host in the lab does not make
    `up` replace the container.
    """
    own = {name: value.reveal() for name, value in service.env.items()}
    # The client's variables win over the service's env file, and only --env wins over both.
    client = _client_variables(engine)
    added = exemptions(own | client, service.peers)
    flags = [f"--env={name}={value}" for name, value in added.items()]
    return replace(service, flags=(*service.flags, *flags))


def _client_variables(engine: Engine) -> dict[str, str]:
    """Return the proxy variables that Docker's client adds to containers from its config.json.

    There are none for Podman, which Forge tells to add nothing.
    """
    if engine.is_podman:
        return {}
    variables = {}
    try:
        folder = Path(os.environ.get("DOCKER_CONFIG") or Path.home() / ".docker")
        proxies = json.loads((folder / "config.json").read_bytes()).get("proxies", {})
        for key, value in proxies.get(engine.endpoint, proxies.get("default", {})).items():
            name = _VARIABLES.get(key.lower())
            if name and value and isinstance(value, str):
                variables[name] = value
                variables[name.upper()] = value
    except OSError, RuntimeError, ValueError, AttributeError:  # the client ignores such a file too
        return {}
    return variables
