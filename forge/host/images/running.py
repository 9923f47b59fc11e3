"""Copy the changed source files of a live update into running containers, without replacing them.

A pod's files are written from its node, so the image needs no shell or tar, and the container may run as any
user with a read-only root. Whatever is mounted over a pod's files stays untouched, as with an image layer. A
service's container gets the files through `docker exec` or `docker cp`.
"""

import shlex
import time
from collections.abc import Collection, Sequence
from contextlib import suppress

from forge.errors import ForgeError
from forge.host.engine import Engine, EngineError
from forge.host.images.append import layer_archive
from forge.plan.interfaces.containers import Container
from forge.plan.restarts.patch_layer import LayerEntry
from forge.threads import parallel_map

_WORKERS = 8
_TASKS = "/run/containerd/io.containerd.runtime.v2.task/k8s.io"
_CTR_KILL = "ctr --namespace=k8s.io tasks kill"
_UNTAR = ("tar", "-x", "--overwrite", "--numeric-owner")
"""The command that unpacks a live update, overwriting each file in place.

`docker cp` would replace the files, and `node --watch` loses sight of a file that is replaced.
"""
_MAX_SCRIPT = 100_000
"""The size limit, in bytes, of the shell script that copies a live update into pods.

The script is passed as one argument, which Linux limits to 128 KiB.
"""

# Bit 14 of SigCgt is SIGTERM. Node.js drops its handler at the first signal, hence the repeated look.
# An init such as tini has no handler, but waits for signals.
_KILL_IF_DEAF = f"""
for attempt in 1 2 3 4 5; do
  sleep 1
  left=
  for id; do
    pid=$(cat "{_TASKS}/$id/init.pid") && caught=$(grep SigCgt "/proc/$pid/status" | tail -c 5) || continue
    if [ $((0x0$caught & 0x4000)) != 0 ] || grep -q sigtimedwait "/proc/$pid/wchan"; then
      left=yes
    else
      {_CTR_KILL} --signal=SIGKILL "$id"
    fi
  done
  [ "$left" ] || exit 0
done
"""


class RunningContainers:
    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._last_mtimes: dict[Container, int] = {}

    def copy(
        self, containers: Collection[Container], layer: Sequence[LayerEntry], signals: Collection[str]
    ) -> str:
        by_node = _by_node(containers)
        services = by_node.pop("", [])
        archive = layer_archive([entry for entry in layer if not entry.deletes], self._mtime(containers))
        script = _copy_script(layer, signals)
        if len(script.encode(errors="replace")) > _MAX_SCRIPT:
            return "too many files have changed"

        def copy_on(node: str) -> None:
            self._engine.run("exec", "-i", node, "sh", "-ec", script, "sh", *by_node[node], stdin=archive)

        try:
            parallel_map(copy_on, list(by_node), _WORKERS)
            for service in services:
                self._copy_to_service(service, layer, archive, signals)
        except EngineError as error:
            return error.reason
        return ""

    def kill_if_ignoring_sigterm(self, containers: Collection[Container]) -> None:
        by_node = _by_node(containers)

        def kill_on(node: str) -> None:
            with suppress(EngineError, ForgeError):  # the kubelet kills them after their grace period
                argv = ["sh", "-c", _KILL_IF_DEAF, "sh", *by_node[node]]
                self._engine.call(lambda docker: docker.container.execute(node, argv))

        parallel_map(kill_on, list(by_node), _WORKERS)

    def _mtime(self, containers: Collection[Container]) -> int:
        """Return a modification time that is later than that of the last copy into these containers.

        Python's bytecode cache treats two versions of a file from the same second as equal.
        """
        last = max((self._last_mtimes.get(container, 0) for container in containers), default=0)
        mtime = max(int(time.time()), last + 1)
        self._last_mtimes |= dict.fromkeys(containers, mtime)
        return mtime

    def _copy_to_service(
        self, container: str, layer: Sequence[LayerEntry], archive: bytes, signals: Collection[str]
    ) -> None:
        deleted = [entry.deletes for entry in layer if entry.deletes]
        if deleted:
            argv = ["rm", "-rf", "--", *deleted]
            self._engine.call(lambda docker: docker.container.execute(container, argv, user="0"))
        try:
            self._engine.run(
                "exec", "-i", "--user=0", container, *_UNTAR, "-C", "/", "-f", "-", stdin=archive
            )
        # An image may have no tar. `docker cp` needs none, but it replaces the files instead of overwriting
        # them.
        except EngineError:
            self._engine.run("container", "cp", "-", f"{container}:/", stdin=archive)
        for signal in signals:
            self._send(container, signal)

    def _send(self, container: str, signal: str) -> None:
        self._engine.call(lambda docker: docker.container.kill(container, signal))


def _copy_script(layer: Sequence[LayerEntry], signals: Collection[str]) -> str:
    """Return a script for a KIND node that applies a live update to the containers given as arguments.

    For each container id, it deletes the removed files, unpacks the tar archive from stdin and sends
    *signals*. It fails if a path to write is a symbolic link, which on the node could lead out of the
    container.
    """
    written = shlex.join(f".{entry.path}" for entry in layer if not entry.deletes)
    deleted = shlex.join(f".{entry.deletes}" for entry in layer if entry.deletes)
    return f"""
archive=$(mktemp)
trap 'rm -f "$archive"' EXIT
cat >"$archive"
for id; do
  cd "{_TASKS}/$id/rootfs" 2>/dev/null || {{ echo "its container has exited" >&2; exit 1; }}
  for path in {written}; do
    if [ -L "$path" ]; then echo "$path is a symbolic link" >&2; exit 1; fi
  done
  rm -rf -- {deleted}
  {shlex.join(_UNTAR)} -f "$archive"
  cd /
  for signal in {shlex.join(signals)}; do {_CTR_KILL} --signal="$signal" "$id"; done
done
"""


def _by_node(containers: Collection[Container]) -> dict[str, list[str]]:
    ids: dict[str, list[str]] = {}
    for container in containers:
        ids.setdefault(container.node, []).append(container.id)
    return ids
