"""The first signal cancels, the second kills all children, and a late one keeps the exit code."""

import signal
import subprocess
import sys

import pytest

from tests.forge.kit.praxis_forge import Forge, processes_left
from tests.forge.kit.runtime_labs import write_lab

SCRIPT = """
import os, signal, subprocess, threading
from forge.cli.signals import cancel_on_signal
started, done = threading.Event(), threading.Event()
def work():
    global child
    child = subprocess.Popen(["sleep", "600"], start_new_session=%s)
    started.set()
    done.wait()
with cancel_on_signal(lambda _: None):
    threading.Thread(target=work, daemon=True).start()
    started.wait()
    print(child.pid, flush=True)
    os.kill(os.getpid(), signal.SIGINT)
    os.kill(os.getpid(), signal.SIGINT)
    done.wait()
"""


@pytest.mark.parametrize("session", [True, False], ids=["a session of its own", "the same session"])
def test_the_second_signal_kills_the_children_of_every_thread(session: bool) -> None:
    """The child holds the pipe open, so reading to EOF waits for it to exit."""
    done = subprocess.run(
        [sys.executable, "-c", SCRIPT % session], stdout=subprocess.PIPE, timeout=30, check=False
    )
    assert done.stdout.strip().isdigit()
    assert done.returncode == 130


IN_A_LINE = """
import os, signal, sys
from forge.cli.console import Console
from forge.cli.options import GlobalFlags
from forge.cli.signals import cancel_on_signal
class Interrupted:
    def __init__(self, stream):
        self.stream = stream
    def __getattr__(self, name):
        return getattr(self.stream, name)
    def write(self, text):
        if "a line" in text:
            os.kill(os.getpid(), signal.SIGINT)
        return self.stream.write(text)
sys.stderr = Interrupted(sys.stderr)
console = Console(GlobalFlags())
with cancel_on_signal(console.note_from_signal) as stop:
    console.note("a line")
    sys.exit(stop.signal_number)
"""


@pytest.mark.slow
def test_a_signal_during_output_is_reported_and_does_not_hang() -> None:
    done = subprocess.run(
        [sys.executable, "-c", IN_A_LINE], capture_output=True, text=True, timeout=30, check=False
    )
    assert done.returncode == 2
    assert "stopping" in done.stderr
    assert "a line" in done.stderr


AT_THE_EDGE = """
import os, signal, sys
from forge.__main__ import main
moment, number = sys.argv[1], int(sys.argv[2])
class Loading:
    def find_spec(self, name, path, target=None):
        if name == "forge.cli.main":
            os.kill(os.getpid(), number)
class Ending:
    def __del__(self, kill=os.kill, me=os.getpid(), number=number):
        kill(me, number)
if moment == "first":
    sys.meta_path.insert(0, Loading())
else:
    let_go_of_with_the_modules = Ending()
sys.argv = ["praxis-forge", "explain", "FG0401"]
main()
"""


@pytest.mark.long
@pytest.mark.parametrize(
    ("moment", "number", "code"),
    [
        pytest.param("first", signal.SIGINT, 130, id="Ctrl-C while it loads"),
        pytest.param("last", signal.SIGINT, 0, id="Ctrl-C when all is said"),
        pytest.param("last", signal.SIGTERM, 0, id="SIGTERM when all is said"),
    ],
)
def test_a_signal_at_startup_or_exit_does_not_kill_the_process(moment: str, number: int, code: int) -> None:
    done = subprocess.run(
        [sys.executable, "-c", AT_THE_EDGE, moment, str(int(number))],
        capture_output=True,
        text=True,
        timeout=30,
        check=False,
    )
    assert (done.returncode, done.stderr) == (code, "")
    assert ("FG0401" in done.stdout) is (code == 0)


def test_a_signal_at_the_start_of_a_wait_ends_it():
    program = """
import signal
from forge.cli.signals import cancel_on_signal
with cancel_on_signal(lambda _: None) as stop:
    with stop._cond:  # which `wait` holds before it blocks
        signal.raise_signal(signal.SIGTERM)
    assert stop.is_set() and stop.wait()
"""
    subprocess.run([sys.executable, "-c", program], check=True, timeout=30)


@pytest.mark.long
def test_ctrl_c_while_the_supervisor_starts_is_only_an_interruption(tmp_path) -> None:
    (tmp_path / "sitecustomize.py").write_text(
        "import os, signal, sys\n"
        "if 'forge.embedded.process' in sys.orig_argv:\n"
        "    os.killpg(os.getppid(), signal.SIGINT)\n"
    )
    write_lab(tmp_path, services=[{"name": "idle", "command": "sleep 600"}])
    forge = Forge(tmp_path, {"XDG_STATE_HOME": str(tmp_path / "xdg")})
    done = subprocess.run(
        [sys.executable, "-m", "forge", "up"],
        cwd=tmp_path,
        env={**forge.environ, "PYTHONPATH": str(tmp_path)},
        start_new_session=True,
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
    )
    forge("down")
    assert done.returncode == 130
    assert "FG0505" not in done.stderr
    assert processes_left(tmp_path) == {}
