"""Python builds without pidfd, and a simulated macOS without pidfd or prctl."""

import os
import select
import signal
import subprocess
import sys

import pytest

from forge.embedded.process.client import SupervisorClient
from forge.embedded.process.kernel import linux, procfs
from forge.embedded.process.lifecycle import spawn
from forge.errors import ToolMissing
from forge.host.embedded.host import EmbeddedHost
from forge.plan.values import Owner
from tests.forge.kit.processes import DEADLINE_S


@pytest.fixture
def no_pidfd(monkeypatch):
    monkeypatch.delattr(os, "pidfd_open", raising=False)
    monkeypatch.delattr(signal, "pidfd_send_signal", raising=False)


@pytest.fixture
def macos(monkeypatch, no_pidfd):
    monkeypatch.setattr(sys, "platform", "darwin")
    monkeypatch.setattr(linux, "_libc", object())


@pytest.mark.parametrize("system", ["no_pidfd", "macos"])
def test_child_is_started_signalled_and_reaped(request, system):
    request.getfixturevalue(system)
    child = spawn.start("idle", ["sleep", "60"], os.environ, "/")
    assert not select.select([child.exited], [], [], 0)[0]
    child.signal(signal.SIGTERM)
    assert select.select([child.exited], [], [], DEADLINE_S)[0]
    assert child.collect() == 128 + signal.SIGTERM
    os.close(child.stdout)
    os.close(child.stderr)


def test_orphans_are_killed_without_os_pidfd_open(no_pidfd, tmp_path):
    with subprocess.Popen(["sleep", "60"]) as orphan:
        identity = procfs.ProcessIdentity(orphan.pid, procfs.start_ticks(orphan.pid), procfs.boot_id())
        assert procfs.kill_all(f"{tmp_path}/", [identity]) == 1
        assert orphan.wait() == -signal.SIGKILL
    with pytest.raises(ProcessLookupError):
        linux.pidfd_open(orphan.pid)


@pytest.mark.parametrize(
    "use",
    [
        lambda folder: EmbeddedHost(folder, folder).describe(),
        lambda folder: EmbeddedHost(folder, folder).observe(Owner("lab", "id"), {}),
        lambda folder: SupervisorClient(folder).stop("web", "id", 0),
    ],
    ids=["doctor", "plan", "supervisor"],
)
def test_embedded_runtime_is_refused_off_linux(macos, tmp_path, use):
    with pytest.raises(ToolMissing, match="FG0502") as raised:
        use(tmp_path)
    assert raised.value.why == "it needs Linux, and this system is darwin"
    assert not list(tmp_path.iterdir())
