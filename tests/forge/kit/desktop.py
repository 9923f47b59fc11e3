"""Simulate macOS with Docker Desktop: no route to containers, callers from afar, and no Linux-only calls."""

import json
import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

DESKTOP_ADDRESS = "192.168.65.1"
"""The address under which a container usually sees a Mac."""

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
    _require_own_namespace()
    rule = ["to", subnet, "iif", "lo", "uidrange", "0-65533", "unreachable"]  # the port proxy is nobody
    subprocess.run(["ip", "rule", "add", *rule], check=True)
    try:
        yield
    finally:
        subprocess.run(["ip", "rule", "delete", *rule], check=True)


@contextmanager
def desktop_address(container_address: str) -> Iterator[str]:
    """Give this machine DESKTOP_ADDRESS for a client to bind, on a container's bridge. Yield that bridge."""
    _require_own_namespace()
    (route,) = json.loads(_ip("-json", "route", "get", container_address))
    _ip("address", "add", f"{DESKTOP_ADDRESS}/32", "dev", route["dev"])
    try:
        yield route["dev"]
    finally:
        _ip("address", "delete", f"{DESKTOP_ADDRESS}/32", "dev", route["dev"])


@contextmanager
def seen_as_a_mac(container_address: str) -> Iterator[None]:
    """Make all connections to a container come from DESKTOP_ADDRESS, also through its published ports.

    Forge does not take that address for one of this machine's, because it is on a bridge.
    """
    with desktop_address(container_address) as bridge:
        _ip(
            "route", "add", container_address, "dev", bridge, "src", DESKTOP_ADDRESS
        )  # it goes with the address
        yield


def _ip(*arguments: str) -> str:
    return subprocess.run(["ip", *arguments], capture_output=True, check=True, text=True).stdout


def _require_own_namespace() -> None:
    assert not _ip("route", "show", "default"), "this changes routes: run under tests/real/isolated"


def without_linux_calls(folder: Path) -> dict[str, str]:
    """Return environment variables under which Python has no prctl, pidfd, /proc or /sys."""
    site = folder / "no-linux"
    site.mkdir(exist_ok=True)
    (site / "sitecustomize.py").write_text(_SITECUSTOMIZE)
    return {"PYTHONPATH": os.pathsep.join(filter(None, (str(site), os.environ.get("PYTHONPATH"))))}
