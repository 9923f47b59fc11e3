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


# On a busy machine, the command can run and receive Ctrl-C before `Popen` has returned to Forge.
_POPEN_RETURNS_LATE = """
import subprocess
class LatePopen(subprocess.Popen):
    def __init__(self, *args, **kwargs):
        super().__init__(*args, **kwargs)
        self.wait()
subprocess.Popen = LatePopen
"""


@pytest.mark.parametrize("prelude", ["", _POPEN_RETURNS_LATE], ids=["after the start", "during the start"])
@pytest.mark.parametrize(("is_interactive", "code"), [(True, 0), (False, 130)])
def test_ctrl_c_cuts_a_command_short_unless_it_is_interactive(prelude, is_interactive, code):
    program = prelude + (
        "import fcntl, sys, termios; from forge.host.foreground import run_to_end; "
        "fcntl.ioctl(0, termios.TIOCSCTTY, 0); "
        f"sys.exit(run_to_end(sys.argv[1:], is_interactive={is_interactive}).strict_code)"
    )
    script = "trap 'exit 0' INT; echo ready; while :; do sleep 0.1; done"
    keyboard, terminal = os.openpty()
    argv = [sys.executable, "-c", program, "sh", "-c", script]
    with subprocess.Popen(argv, stdin=terminal, stdout=subprocess.PIPE, start_new_session=True) as forge:
        forge.stdout.readline()
        os.write(keyboard, b"\x03")
    os.close(keyboard)
    os.close(terminal)
    assert forge.returncode == code
