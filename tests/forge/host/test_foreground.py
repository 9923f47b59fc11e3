"""What becomes of the user's command, without a terminal, when Forge ends."""

import os
import signal
import subprocess
import sys

import pytest

from tests.forge.kit.processes import is_gone
from tests.kit.eventually import eventually

_FORGE = "import sys; from forge.host import foreground; sys.exit(foreground.run(sys.argv[1:]))"


def forge_running(script):
    argv = [sys.executable, "-c", _FORGE, "sh", "-c", script]
    return subprocess.Popen(argv, stdout=subprocess.PIPE, start_new_session=True)


@pytest.mark.parametrize("kill", [os.kill, os.killpg])
def test_a_killed_forge_takes_the_command_and_its_children_along(kill):
    with forge_running("sleep 600 & echo $$ $!; wait") as forge:
        pids = [int(word) for word in forge.stdout.readline().split()]
        kill(forge.pid, signal.SIGKILL)
    assert len(pids) == 2
    eventually(lambda: all(map(is_gone, pids)))


def test_a_command_that_ends_by_itself_may_leave_a_program_running(tmp_path):
    fifo = tmp_path / "fifo"
    os.mkfifo(fifo)
    with forge_running(f"cat {fifo} & exit 3") as forge:
        assert forge.wait() == 3
        writer = os.open(fifo, os.O_RDWR)  # which waits for no reader
        os.write(writer, b"still here\n")
        answer = forge.stdout.readline()
        os.close(writer)
    assert answer == b"still here\n"
