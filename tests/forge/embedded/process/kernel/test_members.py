"""A pause or a kill reaches a daemon that left its parent, its session and its environment, and nobody else."""

import os
import select
import signal

import pytest

from forge.embedded.process.kernel import members, procfs
from forge.embedded.process.lifecycle import spawn
from tests.kit.eventually import eventually

DAEMON = "env -i setsid sh -c 'echo $$; exec sleep 600'"


@pytest.fixture
def start(tmp_path):
    children = []

    def start(prelude=":"):
        argv = ["bash", "-c", f"({prelude}; {DAEMON} &); exec sleep 600"]
        child = spawn.start("db", argv, {"PATH": os.defpath}, str(tmp_path), is_container=True)
        children.append(child)
        assert select.select([child.stdout], [], [], 60)[0]
        daemon = int(os.read(child.stdout, 20))
        return child, procfs.ProcessIdentity(daemon, procfs.start_ticks(daemon), procfs.boot_id())

    yield start
    for child in children:
        child.kill_group()
        child.collect()
        os.close(child.stdout)
        os.close(child.stderr)


@pytest.mark.parametrize(
    "prelude", [":", "ulimit -x unlimited"], ids=["a daemon", "with its limits reset, as by su"]
)
def test_pause_and_kill_reach_a_daemon(start, prelude):
    child, daemon = start(prelude)
    _, bystander = start()
    members.freeze(child.pid, child.ticks)
    assert procfs.is_stopped(daemon.pid)
    assert not procfs.is_stopped(bystander.pid)
    members.thaw(child.pid, child.ticks)
    assert not procfs.is_stopped(daemon.pid)
    child.kill_group()
    eventually(lambda: not procfs.is_alive(daemon))
    assert procfs.is_alive(bystander)


def test_a_daemon_is_found_after_the_first_process_has_crashed(start):
    child, daemon = start()
    child.signal(signal.SIGKILL)
    eventually(lambda: members.find(child.pid, child.ticks) == [daemon.pid])


def test_a_reused_pid_has_no_members(start):
    child, _ = start()
    assert members.find(child.pid, child.ticks - 1) == []
