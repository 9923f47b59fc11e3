"""Subprocess output, cancellation and cleanup."""

import os
import subprocess
import sys
import threading
from pathlib import Path

import pytest

from forge.embedded.process.kernel import procfs
from forge.errors import OperationFailed
from forge.host import command
from tests.forge.kit.desktop import without_linux_calls
from tests.kit.eventually import eventually


def run(
    code: str, folder: Path, cancel: threading.Event | None = None
) -> tuple[command.CommandResult, list[str]]:
    told: list[str] = []
    argv = [sys.executable, "-c", code]
    return command.run(argv, os.environ, folder, told.append, cancel or threading.Event()), told


def test_stdout_and_stderr_lines_are_reported_and_kept(tmp_path: Path) -> None:
    ended, told = run("import sys; print('one'); print('two', file=sys.stderr); sys.exit(3)", tmp_path)
    assert (ended.code, sorted(told), sorted(ended.lines)) == (3, ["one", "two"], ["one", "two"])
    assert ended.pasteable.startswith(f"$ {sys.executable} -c 'import sys;")


def test_an_unterminated_last_line_is_kept(tmp_path: Path) -> None:
    assert run("import os; os.write(1, b'no end')", tmp_path)[0].last_line == "no end"


def test_large_output_is_drained_and_its_tail_kept(tmp_path: Path) -> None:
    ended, told = run("for i in range(20000): print('x' * 50, i)", tmp_path)
    assert (len(told), len(ended.lines), ended.last_line[-5:]) == (20000, 200, "19999")


def test_a_child_holding_the_pipe_does_not_block_and_is_killed(tmp_path: Path) -> None:
    code = "import subprocess; print(subprocess.Popen(['sleep', '60']).pid)"
    ended, told = run(code, tmp_path)
    assert ended.code == 0
    eventually(lambda: is_gone(int(told[0])))


def test_a_cancelled_command_is_killed_with_its_children(tmp_path: Path) -> None:
    cancel = threading.Event()
    pids: list[int] = []

    def tell(line: str) -> None:
        pids.extend(map(int, line.split()))
        cancel.set()

    code = (
        "import os, subprocess, time\n"
        "child = subprocess.Popen(['sleep', '60'])\n"
        "print(os.getpid(), child.pid, flush=True)\n"
        "time.sleep(60)\n"
    )
    ended = command.run([sys.executable, "-c", code], os.environ, tmp_path, tell, cancel)
    assert ended.code is None
    assert len(pids) == 2
    eventually(lambda: all(map(is_gone, pids)))


def test_a_missing_program_is_refused(tmp_path: Path) -> None:
    with pytest.raises(OperationFailed, match="no-such"):
        command.run(["/no-such"], os.environ, tmp_path, print, threading.Event())


def test_a_command_and_its_children_die_with_a_killed_forge(tmp_path: Path) -> None:
    code = (
        "import threading; from forge.host import command\n"
        "command.run(['sh', '-c', 'sleep 600 & echo $$ $!; wait'], None, None, print, threading.Event())"
    )
    env = os.environ | without_linux_calls(tmp_path)
    with subprocess.Popen([sys.executable, "-uc", code], stdout=subprocess.PIPE, env=env) as forge:
        shell, child = map(int, forge.stdout.readline().split())
        forge.kill()
    eventually(lambda: is_gone(shell) and is_gone(child))


@pytest.mark.parametrize(
    "script", ["exec sleep 600", "exec sleep 600 >&- 2>&-", "exec timeout 600 sleep 600"]
)
def test_a_timeout_gives_no_exit_code(script: str) -> None:
    with command.start(["sh", "-c", script]) as running:
        assert running.output(timeout_s=0.1).code is None


def test_a_prompt_on_the_terminal_fails_instead_of_hanging() -> None:
    code = (
        "import os, threading; from forge.host import command\n"
        "os.login_tty(os.openpty()[1]); open('/dev/tty').close()\n"
        "with command.start(['cat', '/dev/tty']) as running: os._exit(40 + running.output(timeout_s=60).code)"
    )
    assert subprocess.run([sys.executable, "-c", code], check=False).returncode == 41


def test_a_line_without_end_comes_in_parts() -> None:
    with command.start(["head", "-c", "5000000", "/dev/zero"]) as running:
        sizes = [len(line) for _, line in running.lines()]
    assert (sum(sizes), max(sizes) < 2**21 + 1) == (5_000_000, True)


@pytest.mark.slow
def test_a_container_lab_loads_nothing_of_the_embedded_runtime() -> None:
    code = (
        "import sys, forge.app.up, forge.host.engine.host, forge.host.tools.adapter\n"
        "from forge.host.clusters.drivers import open_clusters; from pathlib import Path\n"
        "open_clusters('docker', Path('.forge')); print([m for m in sys.modules if m.startswith('forge.embedded')])"
    )
    assert subprocess.check_output([sys.executable, "-c", code], text=True) == "[]\n"


def is_gone(pid: int) -> bool:
    return procfs.start_ticks(pid) is None or procfs.is_zombie(pid)
