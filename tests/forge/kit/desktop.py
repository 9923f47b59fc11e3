"""Simulate macOS with Docker Desktop: no route to container addresses, and no Linux-only calls."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

_SITECUSTOMIZE = """
import ctypes, os, signal, sys

for module, name in ((os, "pidfd_open"), (os, "memfd_create"), (signal, "pidfd_send_signal")):
    vars(module).pop(name, None)

def find_symbol(library, name, original=ctypes.CDLL.__getitem__):
    if name in ("prctl", "syscall", "pidfd_open"):
        raise AttributeError(f"symbol not found: {name}")
    return original(library, name)

def hide_procfs(event, args):
    if event in ("open", "os.listdir", "os.scandir") and f"{args[0]}/".startswith(("/proc/", "/sys/")):
        raise FileNotFoundError(2, "No such file or directory", args[0])

ctypes.CDLL.__getitem__ = find_symbol
sys.addaudithook(hide_procfs)
"""


@contextmanager
def block_host_to_bridge(subnet: str) -> Iterator[None]:
    """Make connections from the tests' processes to *subnet* fail with ENETUNREACH.

    Traffic between containers and through the test Docker engine's published ports still flows. The subnet
    need not exist yet. Parallel tests share the namespace, so block only a subnet that the test owns.
    """
    default = subprocess.run(["ip", "route", "show", "default"], capture_output=True, check=True).stdout
    assert not default, "this changes routing rules: run under tests/real/isolated"
    rule = ["to", subnet, "iif", "lo", "uidrange", "0-65533", "unreachable"]  # the port proxy is nobody
    subprocess.run(["ip", "rule", "add", *rule], check=True)
    try:
        yield
    finally:
        subprocess.run(["ip", "rule", "delete", *rule], check=True)


def without_linux_calls(folder: Path) -> dict[str, str]:
    """Return environment variables under which Python has no prctl, pidfd, /proc or /sys."""
    site = folder / "no-linux"
    site.mkdir(exist_ok=True)
    (site / "sitecustomize.py").write_text(_SITECUSTOMIZE)
    return {"PYTHONPATH": os.pathsep.join(filter(None, (str(site), os.environ.get("PYTHONPATH"))))}
