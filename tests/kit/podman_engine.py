"""A rootful Podman with private storage, networks and configuration. Mark tests that use it `docker`."""

import fcntl
import os
import resource
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from forge.host.engine import Engine
from tests.kind import fetch
from tests.kit import docker_engine

_CONTAINERS_CONF = """
[containers]
default_ulimits = ["nofile={files}:{files}", "nproc={processes}:{processes}"]
[engine]
cgroup_manager = "cgroupfs"
events_logger = "file"
lock_type = "file"
tmp_dir = "{home}/tmp"
conmon_path = ["{prefix}/bin/conmon"]
helper_binaries_dir = ["{prefix}/lib/podman", "{prefix}/libexec/podman", "{prefix}/bin"]
runtime = "runc"
[network]
network_backend = "netavark"
firewall_driver = "iptables"
network_config_dir = "{home}/networks"
"""
_STORAGE_CONF = """
[storage]
driver = "overlay"
graphroot = "{home}/data"
runroot = "{home}/run"
"""


@pytest.fixture(scope="module")
def podman() -> Iterator[Engine]:
    """Put the private Podman on PATH for one test module."""
    if reason := fetch.unsupported():
        pytest.skip(reason)
    if reason := docker_engine.missing():
        pytest.skip(reason)
    try:
        prefix = fetch.podman()
    except fetch.CannotFetch as error:
        pytest.skip(f"{error}; `make test-real` installs it")
    home = Path(tempfile.mkdtemp(prefix="praxis-podman-"))
    # Podman's default limits exceed what a machine without CAP_SYS_RESOURCE may grant.
    files, processes = (resource.getrlimit(r)[1] for r in (resource.RLIMIT_NOFILE, resource.RLIMIT_NPROC))
    settings = {
        "CONTAINERS_CONF": _CONTAINERS_CONF.format(
            home=home, prefix=prefix, files=files, processes=processes
        ),
        "CONTAINERS_STORAGE_CONF": _STORAGE_CONF.format(home=home),
    }
    (home / ".config/containers").mkdir(parents=True)
    shutil.copy(prefix / "etc/containers/policy.json", home / ".config/containers")
    plain_http = '[[registry]]\nlocation = "127.0.0.1"\ninsecure = true\n'
    (home / ".config/containers/registries.conf").write_text(plain_http)
    (home / "podman").touch(mode=0o755)
    (home / "podman").write_text(f'#!/bin/sh\nHOME="{home}" exec "{prefix}/bin/podman" "$@"\n')
    forwarding = Path("/proc/sys/net/ipv4/ip_forward")  # of the test namespace; netavark turns it on
    with _one_podman_at_a_time(), pytest.MonkeyPatch.context() as patch:
        was_forwarding = forwarding.read_text()
        for name, text in settings.items():
            (home / name).write_text(text)
            patch.setenv(name, str(home / name))
        for name in ("CONTAINER_HOST", "CONTAINER_CONNECTION"):
            patch.delenv(name, raising=False)
        patch.setenv("PATH", str(home), prepend=os.pathsep)
        engine = Engine("podman")
        yield engine
        engine.run("rm", "--all", "--force", "--time=0")
        forwarding.write_text(was_forwarding)
    subprocess.run(["umount", "--lazy", home / "data" / "overlay"], check=False, capture_output=True)
    shutil.rmtree(home, ignore_errors=True)


@contextmanager
def _one_podman_at_a_time() -> Iterator[None]:
    """Rootful Podmans share bridge names and /run/containers/networks, whatever their storage is."""
    with Path(tempfile.gettempdir(), "praxis-podman.lock").open("w") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        yield
