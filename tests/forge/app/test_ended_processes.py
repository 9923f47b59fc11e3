"""A service without an image saves through a pipe as it stops, and then still takes commands."""

import sys

import pytest

from tests.forge.kit.sweeps import embedded_lab
from tests.kit.eventually import eventually

pytestmark = pytest.mark.slow

WORKER = """
trap 'sleep 0.5; echo saving; touch saved; exit' TERM
touch begun
while :; do sleep 0.1; done
"""


def test_stop_behind_a_pipe_and_then_exec(tmp_path):
    services = [
        {"name": "db", "command": "sleep 600"},
        {"name": "worker", "command": "sh -c 'sh worker.sh | cat | tee log'"},
    ]
    resolve = ("service", "exec", "worker", "--", sys.executable, "-c")
    resolve += ("import socket; print(socket.gethostbyname('db'))",)
    with embedded_lab(tmp_path, {"services": services}, {"worker.sh": WORKER}) as forge:
        forge("up")
        eventually((tmp_path / "begun").exists, bool)
        assert "SIGKILL" not in forge("service", "stop", "worker").stderr
        assert (tmp_path / "saved").exists()
        assert forge(*resolve).stdout.startswith("127.")
        forge("stop")
        assert "FG0409" in forge(*resolve, check=2).stderr
