"""The simulator starts, logs its address and exits on a signal."""

import fcntl
import json
import os
import signal
import subprocess
import sys
from pathlib import Path

import httpx
import pytest

pytestmark = pytest.mark.slow


def test_it_serves_until_it_is_told_to_stop() -> None:
    argv = [sys.executable, "-m", "edge.simulator", "--port", "0", "--admin-port", "0"]
    environ = {**os.environ, "POD_IP": "127.0.0.1"}
    with subprocess.Popen(argv, stdout=subprocess.PIPE, text=True, env=environ) as process:
        assert process.stdout is not None
        line = json.loads(process.stdout.readline())
        process.send_signal(signal.SIGTERM)
        assert process.wait(timeout=30) == 0
    assert (line["msg"], line["address"]) == ("listening", "127.0.0.1")


def test_a_stalled_log_reader_blocks_neither_responses_nor_shutdown() -> None:
    argv = [sys.executable, "-m", "edge.simulator", "--port", "0", "--admin-port", "0", "--ttft-ms", "0"]
    environ = {**os.environ, "POD_IP": "127.0.0.1"}
    with subprocess.Popen(argv, stdout=subprocess.PIPE, text=True, env=environ) as process:
        assert process.stdout is not None
        port = json.loads(process.stdout.readline())["port"]
        fcntl.fcntl(process.stdout, fcntl.F_SETPIPE_SZ, 4096)
        try:
            with httpx.Client(base_url=f"http://127.0.0.1:{port}", timeout=20) as client:
                for _ in range(60):  # overfill the log pipe
                    answer = client.post("/v1/completions", json={"model": "sim-model", "prompt": "a"})
                    assert answer.status_code == 200
            process.send_signal(signal.SIGTERM)
            assert process.wait(timeout=30) == 0
        finally:
            process.kill()  # a blocked process would not handle a signal


def test_a_port_conflict_is_reported_in_one_line() -> None:
    argv = [sys.executable, "-m", "edge.simulator", "--host", "203.0.113.1", "--admin-port", "0"]
    done = subprocess.run(argv, capture_output=True, text=True, timeout=30, check=False)
    assert done.returncode == 1
    assert done.stderr.startswith("praxis-sim: cannot listen")
    assert len(done.stderr.splitlines()) == 1


def test_a_missing_bearer_file_is_reported_before_listening(tmp_path: Path) -> None:
    argv = [sys.executable, "-m", "edge.simulator", "--bearer-file", str(tmp_path / "none"), "--port", "0"]
    done = subprocess.run(argv, capture_output=True, text=True, timeout=30, check=False)
    assert (done.returncode, done.stdout) == (1, "")
    assert "none cannot be read: No such file" in done.stderr


def test_an_empty_bearer_file_does_not_disable_auth(tmp_path: Path) -> None:
    (tmp_path / "empty").write_text("\n")
    argv = [sys.executable, "-m", "edge.simulator", "--bearer-file", str(tmp_path / "empty"), "--port", "0"]
    done = subprocess.run(argv, capture_output=True, text=True, timeout=30, check=False)
    assert (done.returncode, done.stdout) == (1, "")
    assert "empty is empty" in done.stderr
