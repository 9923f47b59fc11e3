"""Write containerd's hosts.toml files on a running KIND node.

containerd reads them at every pull, so registries can come and go without recreating the cluster. Many node
images do not set containerd's `config_path` to their directory, though. Forge then adds the setting and
restarts containerd, which leaves pods running.
"""

import re
import tomllib
from collections.abc import Mapping
from itertools import chain

from forge.errors import OperationFailed
from forge.host.clusters.kind.nodes import Node
from forge.host.engine import Engine
from forge.plan.interfaces.progress import Progress

_CONFIG = "/etc/containerd/config.toml"
_DIRECTORY = "/etc/containerd/certs.d"
_MARK = "# Written by praxis-forge"
_RESTART = f"""
printf %s "$1" >{_CONFIG} && systemctl restart containerd &&
until ctr --namespace=k8s.io images ls --quiet >/dev/null 2>&1; do sleep 0.2; done
"""
# Arguments: the directory, then pairs of a registry and its file. Files that stay are never missing.
_WRITE = f"""
set -e; mkdir -p "$1"; cd "$1"; shift; wanted=
while [ $# -gt 0 ]; do
  if [ -e "$1/hosts.toml" ] && ! grep -qx '{_MARK}' "$1/hosts.toml"; then
    echo "$PWD/$1/hosts.toml exists and is not Forge's" >&2; exit 1
  fi
  mkdir -p "$1"; printf '%s\\n%s' '{_MARK}' "$2" >"$1/new"; mv "$1/new" "$1/hosts.toml"
  wanted="$wanted /$1/hosts.toml"; shift 2
done
for file in */hosts.toml; do
  case "$wanted " in *" /$file "*) continue ;; esac
  if grep -qsx '{_MARK}' "$file"; then rm "$file"; rmdir --ignore-fail-on-non-empty "${{file%/*}}"; fi
done
"""


def configure(engine: Engine, node: Node, hosts: Mapping[str, str], progress: Progress) -> None:
    """Point a KIND node's containerd at registry mirrors, by writing a hosts.toml for each of *hosts*.

    *hosts* maps each registry to its file's content. Other such files that Forge wrote are removed.
    containerd is restarted if its configuration must first be edited to read these files. Raises
    OperationFailed FG0853.
    """
    config = _run(engine, node, f"cat {_CONFIG}")
    try:
        directory, edited = with_hosts_directory(config)
    except ValueError as error:
        if not hosts:
            return
        raise _cannot_configure(node, str(error)) from None
    if hosts and edited != config:
        progress(f"restarting containerd on {node.name}")
        _run(engine, node, _RESTART, edited)
    _run(engine, node, _WRITE, directory, *chain.from_iterable(hosts.items()))


def with_hosts_directory(config: str) -> tuple[str, str]:
    """Return containerd's directory of hosts.toml files, and *config* edited to use it if it has none.

    Raises ValueError if the configuration is invalid, or has registry settings that rule out hosts.toml.
    """
    parsed = tomllib.loads(config)
    plugin = "io.containerd.cri.v1.images" if parsed.get("version", 2) > 2 else "io.containerd.grpc.v1.cri"
    registry = parsed.get("plugins", {}).get(plugin, {}).get("registry", {})
    if path := registry.get("config_path"):
        return str(path).partition(":")[0], config
    if registry.get("mirrors") or any("tls" in one for one in registry.get("configs", {}).values()):
        raise ValueError(
            "containerd has registry.mirrors or registry.configs.*.tls, which rule out hosts.toml"
        )
    header = re.compile(rf"""^[ \t]*\[plugins\.["']{re.escape(plugin)}["']\.registry\].*""", re.MULTILINE)
    text = re.sub(r"""(?m)^[ \t]*config_path *= *(""|'')\n""", "", config)
    if not header.search(text):
        text += f'\n[plugins."{plugin}".registry]\n'
    edited = header.sub(rf'\g<0>\n  config_path = "{_DIRECTORY}"', text)
    tomllib.loads(edited)
    return _DIRECTORY, edited


def _run(engine: Engine, node: Node, script: str, *arguments: str) -> str:
    output = engine.exec(node.id, ("sh", "-c", script, "sh", *arguments))
    if output.code != 0:
        ending = "timed out" if output.code is None else f"exited with code {output.code}"
        raise _cannot_configure(node, output.err.strip().rpartition("\n")[2] or f"the command {ending}")
    return output.out


def _cannot_configure(node: Node, why: str) -> OperationFailed:
    return OperationFailed(
        "FG0853",
        f"cannot point node {node.name} at the lab's registries",
        why=why,
        hint="configure each registry in either spec.registry or the cluster's kindConfig, not both",
    )
