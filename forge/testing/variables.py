"""The environment in which `praxis-forge test` runs its command."""

import json
import os
import re
import shutil
import sys
from collections.abc import Iterator
from pathlib import Path

from forge import atomic
from forge.api.addresses import Address, address_of
from forge.app import clusters
from forge.app.lab import TESTED_LAB, LocatedLab
from forge.app.systems import system_of
from forge.plan.clusters.kubeconfigs import combine_kubeconfigs
from forge.plan.network.host_ports import host_ports
from forge.plan.network.listeners import main_port
from forge.plan.values import Key
from forge.spec.model import EnvironmentSpec
from forge.testing.processes import process_ports

_OF_A_CI_POD = (
    "KUBERNETES_SERVICE_HOST",
    "KUBERNETES_SERVICE_PORT",
    "KUBERNETES_MASTER",
    "HELM_KUBEAPISERVER",
)
"""The environment variables with which a client in a CI pod would reach the CI system's own cluster.

They are removed from the test command's environment.
"""
_OF_TERRAFORM = (
    *("KUBE_CONFIG", "KUBE_CONFIG_PATHS", "KUBE_CTX", "KUBE_CTX_AUTH_INFO", "KUBE_CTX_CLUSTER"),
    *("KUBE_HOST", "KUBE_PROXY_URL", "KUBE_TLS_SERVER_NAME", "KUBE_INSECURE", "KUBE_CLUSTER_CA_CERT_DATA"),
    *("KUBE_TOKEN", "KUBE_USER", "KUBE_PASSWORD", "KUBE_CLIENT_CERT_DATA", "KUBE_CLIENT_KEY_DATA"),
)
"""The variables that override the kubeconfig in Terraform's providers.

They may hold another cluster's address or credentials, so they are removed from the test command's
environment.
"""


def command_environ(lab: LocatedLab, private: Path) -> dict[str, str]:
    """Return the environment variables for the command that `praxis-forge test` runs.

    They are this process's own, plus the lab's addresses and a KUBECONFIG with only the lab's clusters, which
    is written into the folder *private*. The variables with which Kubernetes clients, helm or Terraform would
    reach another cluster are removed.
    """
    spec = lab.load().environment.spec
    kubeconfig = str(_kubeconfig(lab, spec, private))
    # Terraform's Kubernetes and Helm providers ignore KUBECONFIG, and read KUBE_CONFIG_PATH.
    environ = {**os.environ, **_selection(lab), "KUBECONFIG": kubeconfig, "KUBE_CONFIG_PATH": kubeconfig}
    for name in (*_OF_A_CI_POD, *_OF_TERRAFORM):
        environ.pop(name, None)
    for name, address in _addresses(lab):
        prefix = "FORGE_" + re.sub(r"\W", "_", name.upper())
        environ[f"{prefix}_ADDRESS"] = str(address)
        environ[f"{prefix}_HOST"] = address.host
        environ[f"{prefix}_PORT"] = str(address.port)
    installed = Path(sys.executable).with_name("praxis-forge")
    if shutil.which("praxis-forge") is None and installed.exists():
        (private / installed.name).symlink_to(installed)
        environ["PATH"] = os.pathsep.join([*os.get_exec_path(), str(private)])
    return environ


def is_under_test(state_dir: Path) -> bool:
    """Return True if this process is part of the command that `praxis-forge test` runs on this lab."""
    return json.dumps(str(state_dir)) in os.environ.get(TESTED_LAB, "")


def _selection(lab: LocatedLab) -> dict[str, str]:
    """Return the variables with which `praxis-forge` and pytest select this lab from any folder."""
    options = lab.options
    flags = (options.compose.files, options.compose.profiles, options.compose.env_files)
    variables = {"FORGE_CONFIG": str(lab.config), TESTED_LAB: json.dumps({str(lab.state_dir): flags})}
    if options.state_dir:
        variables["FORGE_STATE_DIR"] = str(lab.state_dir)
    if options.name:
        variables["FORGE_NAME"] = options.name
    if options.runtime:
        variables["FORGE_RUNTIME"] = options.runtime
    return variables


def _kubeconfig(lab: LocatedLab, spec: EnvironmentSpec, folder: Path) -> Path:
    """Write a kubeconfig with only the lab's clusters into *folder*, and return its path.

    A lab without clusters gets an empty one, so that the user's own cluster is out of reach there too.
    """
    recorded = lab.state().resources
    names = [cluster.name for cluster in spec.clusters if Key("cluster", cluster.name) in recorded]
    document = clusters.kubeconfig(lab, names) if names else combine_kubeconfigs([])
    atomic.write(folder / "kubeconfig", json.dumps(document).encode(), 0o600)
    return folder / "kubeconfig"


def _addresses(lab: LocatedLab) -> Iterator[tuple[str, Address]]:
    """Yield (name, address) for each port of the lab that this machine can reach.

    The name is SERVICE-PORT. The main port of each service or forward is also yielded under its plain name.
    """
    allocated = lab.state().allocation.ports
    named: set[str] = set()
    environment = lab.load().environment
    # If their order is unknown, a service with several ports has no first one, and so gets no variable
    # without a port number.
    if not system_of(lab).traits.has_ordered_ports:
        named.update(
            one.name for one in environment.spec.services if len({p.container for p in one.ports}) > 1
        )
    for key, binding in host_ports(environment, allocated):
        if not binding.host:
            continue
        address = address_of(binding)
        if binding.container:
            yield f"{key.name}-{binding.target}", address
        if key.name not in named:  # as for `Lab.address`, a service wins over a forward
            named.add(key.name)
            yield key.name, address
    for service, ports in process_ports(lab):
        published = {port.container for port in service.ports}
        for binding in ports:
            if binding.container not in published:
                yield f"{service.name}-{binding.target}", address_of(binding)
        main = main_port(ports, [service.env.get("PORT", "")])
        if main is not None and service.name not in named:
            yield service.name, address_of(main)
