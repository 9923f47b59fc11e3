"""Find the kind command, build its configuration and environment, and parse its progress.

Each run gets a private kubeconfig, because a killed kind or kubectl leaves a lock file on a shared one.
"""

import json
import re
import shutil
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

from forge.errors import ToolMissing
from forge.host.clusters.kind import dns_probe, owner_mount
from forge.host.engine import Engine
from forge.plan.interfaces.progress import Progress
from forge.plan.resources import ClusterResource
from forge.plan.values import Owner
from forge.spec.model import KIND_NETWORK

API_VERSION = "kind.x-k8s.io/v1alpha4"
CONFIGURES_NODES = "Writing configuration"
STARTS_KUBEADM = "Starting control-plane"
"""The first step of kind after which it no longer restarts the nodes' containerd."""
_STEP = re.compile(r"^\s*[•✓✗]\s*(.+?)\s*$")
_NON_ASCII = re.compile(r"[^\x20-\x7e]+")
_OVERRIDDEN = re.compile(r"KIND_CLUSTER_NAME|KIND_EXPERIMENTAL_\w+_NETWORK|KUBE.*|DOCKER_DEFAULT_PLATFORM")
_RATE_LIMIT_PATCH = """\
kind: ClusterConfiguration
controllerManager:
  extraArgs: {kube-api-qps: "200", kube-api-burst: "400"}
"""
"""A kubeadm patch that raises the controller manager's API rate limit.

At the default 20 requests a second, the controller manager spends seconds creating its service accounts.

Without an apiVersion, kind converts the patch for each version of kubeadm. Leader election stays on: without
it, the controller manager goes into a restart loop when the API server is slow to start.
"""

_ECDSA_PATCHES = (
    "apiVersion: kubeadm.k8s.io/v1beta3\nkind: ClusterConfiguration\nfeatureGates: {PublicKeysECDSA: true}\n",
    "apiVersion: kubeadm.k8s.io/v1beta4\nkind: ClusterConfiguration\nencryptionAlgorithm: ECDSA-P256\n",
)
"""kubeadm patches that select ECDSA keys, because generating RSA keys takes seconds.

kind applies only the patch for the API version that it uses.
"""


def program(environ: Mapping[str, str]) -> str:
    """Return the path of the kind command: the program that $FORGE_KIND names, or else `kind` on PATH.

    Raises ToolMissing FG0700 if it is not found.
    """
    named = environ.get("FORGE_KIND", "")
    found = shutil.which(named or "kind", path=environ.get("PATH"))
    if found is None:
        raise ToolMissing(
            "FG0700",
            "the kind command is missing",
            why=f"FORGE_KIND names {named!r}, which is not an executable"
            if named
            else "there is no kind on PATH",
            hint="install it (https://kind.sigs.k8s.io), set FORGE_KIND to it, or use --runtime embedded",
            changed=False,
        )
    return str(Path(found).absolute())


def configuration(wanted: ClusterResource, owner: Owner | None = None) -> str:
    """Return the content of kind's `--config` file for a cluster, as JSON.

    It is the user's `kindConfig` plus the cluster's name and kubeadm patches that speed up the creation. The
    node list is built from the cluster's node counts, unless `kindConfig` has one. On the network `kind`,
    each node is marked with *owner*.
    """
    nodes = [{"role": "control-plane"}] * wanted.control_planes + [{"role": "worker"}] * wanted.workers
    own: dict[str, Any] = {"kind": "Cluster", "apiVersion": API_VERSION}
    given = {key: plain(value) for key, value in wanted.kind_config.items() if key not in own}
    config = {"nodes": nodes, **given, **own, "name": wanted.full_name}
    if owner is not None and wanted.network == KIND_NETWORK and isinstance(config["nodes"] or [], list):
        config["nodes"] = [owner_mount.with_owner(node, owner) for node in config["nodes"] or nodes]
    patches = config.get("kubeadmConfigPatches") or []
    if isinstance(patches, list):
        ours = [_RATE_LIMIT_PATCH, *_ECDSA_PATCHES, dns_probe.KUBEADM_PATCH]
        config["kubeadmConfigPatches"] = [*ours, *patches]  # later patches win
    return json.dumps(config, indent=1)


def plain(value: Any) -> Any:
    """Convert frozen mappings and tuples to dicts and lists."""
    match value:
        case Mapping():
            return {str(key): plain(inner) for key, inner in value.items()}
        case tuple() | list():
            return [plain(inner) for inner in value]
        case _:
            return value


def has_default_cni(wanted: ClusterResource) -> bool:
    """Return whether kind installs a CNI. Without one, nodes stay NotReady until the user adds theirs."""
    networking = wanted.kind_config.get("networking") or {}
    return not (isinstance(networking, Mapping) and networking.get("disableDefaultCNI"))


def node_count(wanted: ClusterResource) -> int:
    nodes = wanted.kind_config.get("nodes")
    return len(nodes) if nodes else wanted.control_planes + wanted.workers


def environment(outer: Mapping[str, str], engine: Engine, network: str | None) -> dict[str, str]:
    """Return the environment variables for the kind command, which select *engine* and *network*.

    The rest comes from *outer*, without the variables that would select another cluster name, network,
    platform or kubeconfig.
    """
    kept = {key: value for key, value in outer.items() if not _OVERRIDDEN.fullmatch(key)}
    kept |= {**engine.environ(), "KIND_EXPERIMENTAL_PROVIDER": engine.runtime}
    if network is not None:
        kept[f"KIND_EXPERIMENTAL_{engine.runtime.upper()}_NETWORK"] = network
    return kept


def progress_parser(progress: Progress, hooks: Mapping[str, Callable[[], None]]) -> Callable[[str], None]:
    """Return a line handler that reports each kind step, such as `preparing nodes`, once.

    It also calls the step's function in *hooks*. kind does not wait for that.
    """
    reported: set[str] = set()

    def on_line(line: str) -> None:
        match = _STEP.match(line)
        step = _NON_ASCII.sub("", match[1]).strip(" .") if match else ""
        if step and step not in reported:
            reported.add(step)
            progress(step[:1].lower() + step[1:])
            if step in hooks:
                hooks[step]()

    return on_line
