"""Lend the helper shells with which `fault refuse` changes a container's firewall.

Each step of a refusal needs a helper container, whose start takes about a second. A drill makes many such
steps, each through new adapters, so this process keeps a lab's helpers while it watches that lab's calls.
"""

import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from forge.host.engine import Engine
from forge.host.engine.models import ContainerInfo
from forge.host.engine.shell import Shell
from forge.host.links import nft_image
from forge.host.links.addresses import run_of

_lock = threading.Lock()
_idle: dict[Path, dict[tuple[str, str], Shell]] = {}
"""The shells that wait for their next step, by the lab's state directory, and the container and its run."""


@contextmanager
def keeping(state_dir: Path) -> Iterator[None]:
    """Keep the helpers that this lab's refusals start until the block ends."""
    with _lock:
        _idle.setdefault(state_dir, {})
    try:
        yield
    finally:
        with _lock:
            shells = _idle.pop(state_dir, {})
        for shell in shells.values():
            shell.close()


@contextmanager
def borrowed(
    state_dir: Path, engine: Engine, container: ContainerInfo, *, sees_processes: bool = False
) -> Iterator[Shell]:
    """Yield a shell beside a running container, as `nft_image.shell_beside` opens it."""
    key = (container.id, run_of(container))
    with _lock:
        kept = _idle.get(state_dir, {}).pop(key, None)
    shell = kept or nft_image.shell_beside(engine, container.id, sees_processes=sees_processes)
    is_kept = False
    try:
        yield shell
        # Only a shell that sees the processes can do every step.
        with _lock:
            if state_dir in _idle and (kept or sees_processes):
                is_kept = _idle[state_dir].setdefault(key, shell) is shell
    finally:
        if not is_kept:
            shell.close()
