"""The same Procfile lines run under honcho and under Forge. honcho is the reference."""

import signal
import subprocess
import sys

import pytest

from tests.forge.kit.compose import write_files
from tests.forge.kit.forked_forge import ForkedForge
from tests.kit.eventually import eventually

pytestmark = pytest.mark.slow

PROGRAM = """
import os, pathlib, select, signal, subprocess, sys, time
if "horse" in sys.argv:  # as an RQ worker, which lets the process of its job finish
    horse = subprocess.Popen(["cat"], stdin=subprocess.PIPE, start_new_session=True)
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
stdin = "ended" if select.select([0], [], [], 0)[0] else "open"
report = pathlib.Path(sys.argv[1] + ".report")
report.write_text(f"{sys.argv[2:]} {os.environ['PORT']} {os.environ['WORD']} stdin {stdin}")
signal.sigwait([signal.SIGTERM])
time.sleep(0.3)  # saving takes longer than its wrapper lives
assert "horse" not in sys.argv or horse.poll() is None
report.write_text(report.read_text() + f", signals {1 + len(signal.sigpending())}, saved")
"""
LINES = {
    "plain": "RUN",
    "forking": "RUN horse",
    "replaced": "exec RUN",
    "redirected": "RUN >>log 2>&1",
    "piped": "RUN | cat",
    "wrapped": "sh wrapper RUN",
    "chained": "cd . && WORD=other RUN && echo never",
    "background": "RUN & wait",
    "quoted": "RUN 'a: b' \"$WORD\" ${UNSET:-default} {{x}} {a,b} # comment",
}


def write_project(folder):
    lines = [
        f"{name}: {line}".replace("RUN", f"{sys.executable} -IS program {name}")
        for name, line in LINES.items()
    ]
    files = {"Procfile": "\n".join(lines), "program": PROGRAM, "wrapper": '"$@"\necho ended\n'}
    write_files(folder, files | {".env": "PORT=7000\nWORD='two words'\n"})


def reports(folder, word):
    texts = {path.stem: path.read_text() for path in folder.glob("*.report")}
    return {name: text for name, text in texts.items() if word in text}


def under_honcho(folder):
    write_project(folder)
    command = [sys.executable, "-m", "honcho", "start"]
    with subprocess.Popen(command, cwd=folder, stdin=subprocess.PIPE) as honcho:
        try:
            eventually(lambda: reports(folder, "stdin").keys() == LINES.keys())
        finally:
            honcho.send_signal(signal.SIGTERM)
    eventually(lambda: reports(folder, "saved").keys() == LINES.keys())
    return reports(folder, "saved")


def test_each_line_starts_and_ends_as_under_honcho(tmp_path):
    forge = ForkedForge(
        tmp_path / "lab", {"FORGE_RUNTIME": "embedded", "XDG_STATE_HOME": str(tmp_path / "xdg")}
    )
    write_project(forge.folder)
    forge("config", "init")
    try:
        forge("up")
        eventually(lambda: reports(forge.folder, "stdin").keys() == LINES.keys())
    finally:
        forge("down")
    assert reports(forge.folder, "stdin") == under_honcho(tmp_path / "honcho")
