"""The `praxis-edge` command: validate, dump, serve, reload and drain."""

import fcntl
import json
import os
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from importlib import metadata
from pathlib import Path
from threading import Timer
from typing import Any

import httpx
import pytest
import yaml

from edge.wire import active_request
from tests.edge.kit.gateway_process import until
from tests.edge.kit.in_process_gateway import write
from tests.kit.ports import free_port

TEXT = """
listeners:
  - {{name: main, address: "${{POD_IP:-127.0.0.1}}:0", filter_chains: [main]}}
filter_chains:
  - name: main
    filters:
      - {{filter: access_log}}
      - {{filter: static_response, status: 200, body: "{body}"}}
shutdown_timeout_secs: 5
"""


def run(*argv: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [sys.executable, "-m", "edge", *argv], capture_output=True, text=True, timeout=60, check=False
    )


@contextmanager
def serving(file: Path) -> Iterator[tuple[subprocess.Popen[str], int]]:
    """A gateway process and the port it says it listens on."""
    with started(file) as process:
        yield process, next_line(process, "listening")["port"]


@contextmanager
def started(file: Path) -> Iterator[subprocess.Popen[str]]:
    """Start a gateway process without waiting for its output."""
    argv = [sys.executable, "-m", "edge", "-c", str(file)]
    environ = {**os.environ, "POD_IP": "127.0.0.1"}
    with subprocess.Popen(
        argv, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, env=environ
    ) as process:
        hung = Timer(60, process.kill)  # bounds any wait for a log line
        hung.start()
        try:
            yield process
        finally:
            hung.cancel()
            process.kill()


def next_line(process: subprocess.Popen[str], message: str) -> dict[str, Any]:
    """The next log line that says *message*."""
    assert process.stdout is not None
    for text in process.stdout:
        line: dict[str, Any] = json.loads(text)
        if line["msg"] == message:
            return line
    raise AssertionError(f"ended without {message!r}")


@pytest.mark.slow
def test_it_says_its_version_and_whether_it_is_compiled(tmp_path: Path) -> None:
    build = "compiled" if Path(active_request.__file__).suffix == ".so" else "interpreted"
    done = run("--version")
    says = "(compiled) with the C extension" if build == "compiled" else "(interpreted)"
    assert (done.returncode, done.stdout) == (0, f"praxis-edge {metadata.version('praxis-grid')} {says}\n")
    with started(write(tmp_path, TEXT.format(body="one"))) as process:
        assert next_line(process, "starting")["build"] == build


@pytest.mark.slow
def test_a_valid_file_is_checked_silently(tmp_path: Path) -> None:
    done = run("-c", str(write(tmp_path, TEXT.format(body="one"))), "-t")
    assert (done.returncode, done.stdout, done.stderr) == (0, "", "")


@pytest.mark.slow
def test_the_example_configuration_in_the_help_works(tmp_path: Path) -> None:
    told = run("--help").stdout
    file = write(tmp_path, told[told.index("keys_file:") :])
    assert run("-c", str(file), "key", "create", "me").returncode == 0
    assert run("-c", str(file), "-t").returncode == 0


@pytest.mark.slow
def test_without_a_file_it_says_how_to_name_one(tmp_path: Path) -> None:
    environ = {**os.environ, "PRAXIS_CONFIG": ""}
    argv = [sys.executable, "-P", "-m", "edge"]
    done = subprocess.run(argv, capture_output=True, text=True, cwd=tmp_path, env=environ, check=False)
    assert done.returncode == 2
    assert done.stderr.endswith("error: praxis.yaml not found: specify the configuration with -c FILE\n")


@pytest.mark.slow
def test_every_problem_is_reported_with_its_position(tmp_path: Path) -> None:
    file = write(tmp_path, TEXT.format(body="one") + "nonsense: 1\nshutdown_timeout: 5\n")
    done = run("-c", str(file), "-t")
    assert done.returncode == 1
    assert done.stderr.splitlines() == [
        f"praxis-edge: {file}:10:1: nonsense: unknown key",
        f"praxis-edge: {file}:11:1: shutdown_timeout: unknown key (did you mean 'shutdown_timeout_secs'?)",
    ]


@pytest.mark.slow
def test_the_dump_is_yaml_with_defaults_and_resolved_chains(tmp_path: Path) -> None:
    done = run("-c", str(write(tmp_path, TEXT.format(body="one"))), "-T")
    shown = yaml.safe_load(done.stdout)
    assert shown["configuration"]["body_limits"] == {
        "max_request_bytes": 52428800,
        "max_response_bytes": None,
    }
    assert [f["filter"] for f in shown["resolved_listeners"][0]["filters"]] == [
        "access_log",
        "static_response",
    ]


@pytest.mark.slow
def test_the_dump_has_filters_in_full_too(tmp_path: Path) -> None:
    key = {"sha256": "0" * 64, "tenant": "acme"}
    (tmp_path / "keys.json").write_text(json.dumps({"keys": [key]}))
    auth = "{filter: api_key_auth, file: '${KEYS:-keys}.json'}"
    text = TEXT.format(body="one").replace("- {filter: access_log}", f"- {auth}")
    shown = yaml.safe_load(run("-c", str(write(tmp_path, text)), "-T").stdout)
    found = shown["configuration"]["filter_chains"][0]["filters"][0]
    assert (found["file"], found["header"]) == (str(tmp_path / "keys.json"), "Authorization")


@pytest.mark.slow
@pytest.mark.parametrize("what", ["-T", "--version"])
def test_a_full_disk_is_reported_in_one_line(what: str, tmp_path: Path) -> None:
    argv = [sys.executable, "-m", "edge", "-c", str(write(tmp_path, TEXT.format(body="one"))), what]
    with Path("/dev/full").open("wb") as full:
        done = subprocess.run(argv, stdout=full, stderr=subprocess.PIPE, text=True, timeout=60, check=False)
    said = "praxis-edge: cannot write to standard output: No space left on device\n"
    assert (done.returncode, done.stderr) == (1, said)


@pytest.mark.slow
def test_it_checks_with_standard_output_closed(tmp_path: Path) -> None:
    file = write(tmp_path, TEXT.format(body="one"))
    argv = ["sh", "-c", '"$0" -m edge -c "$1" -t >&-', sys.executable, str(file)]
    done = subprocess.run(argv, stderr=subprocess.PIPE, text=True, timeout=60, check=False)
    assert (done.returncode, done.stderr) == (0, "")


@pytest.mark.slow
def test_a_stalled_log_reader_blocks_neither_requests_nor_shutdown(tmp_path: Path) -> None:
    with serving(write(tmp_path, TEXT.format(body="one"))) as (process, port):
        assert process.stdout is not None
        fcntl.fcntl(process.stdout, fcntl.F_SETPIPE_SZ, 4096)
        with httpx.Client(base_url=f"http://127.0.0.1:{port}", timeout=20) as client:
            for _ in range(100):  # overfill the log pipe
                client.get("/")
            for n in range(3):
                write(tmp_path, f"nonsense: {n}\n")
                process.send_signal(signal.SIGHUP)
                assert client.get("/").text == "one"
        process.terminate()
        assert process.wait(30) == 0


@pytest.mark.slow
def test_checking_and_dumping_exclude_each_other(tmp_path: Path) -> None:
    assert run("-c", str(tmp_path / "x"), "-t", "-T").returncode == 2


@pytest.mark.slow
def test_a_new_process_serves_at_once_and_waits_for_its_predecessors_admin_port(tmp_path: Path) -> None:
    port, ready = free_port(), f"http://127.0.0.1:{free_port()}/readyz"
    with socket.create_server(("127.0.0.1", 0)) as silent, httpx.Client(verify=False, timeout=60) as client:
        config = {
            "listen": f"127.0.0.1:{port}",
            "admin": {"address": httpx.URL(ready).netloc.decode()},
            "models": [{"name": "m", "servers": [f"http://127.0.0.1:{silent.getsockname()[1]}"]}],
        }
        file = write(tmp_path, json.dumps(config))
        with serving(file) as (old, _), socket.create_connection(("127.0.0.1", port)) as waiting:
            until(lambda: client.get(ready).is_success, "the old process is ready")
            head = b"POST /v1/completions HTTP/1.1\r\nHost: localhost\r\nContent-Length: 14\r\n\r\n"
            waiting.sendall(head + b'{"model": "m"}')
            with silent.accept()[0]:  # the request that keeps the old process draining
                old.terminate()
                next_line(old, "draining")
                with serving(file) as (new, _):
                    next_line(new, "waiting for the admin ports")
                    assert client.get(f"http://127.0.0.1:{port}/v1/models").is_success
                    old.terminate()
                    until(lambda: client.get(ready).is_success, "the new process has the port")
                    new.terminate()
                    assert new.wait() == 0


@pytest.mark.slow
def test_a_non_local_address_is_reported_in_one_line(tmp_path: Path) -> None:
    text = TEXT.format(body="one").replace("${POD_IP:-127.0.0.1}:0", "203.0.113.1:80")
    done = run("-c", str(write(tmp_path, text)))
    assert done.returncode == 1
    assert done.stderr.startswith("praxis-edge: cannot listen")
    assert "Traceback" not in done.stderr


def test_it_serves_reloads_and_drains(tmp_path: Path) -> None:
    file = write(tmp_path, TEXT.format(body="one"))
    with serving(file) as (process, port):
        assert httpx.get(f"http://127.0.0.1:{port}/", timeout=20).text == "one"
        write(tmp_path, TEXT.format(body="two"))
        process.send_signal(signal.SIGHUP)
        next_line(process, "configuration applied")
        assert httpx.get(f"http://127.0.0.1:{port}/", timeout=20).text == "two"
        process.send_signal(signal.SIGTERM)
        output, errors = process.communicate(timeout=60)
        assert process.returncode == 0
        assert errors == ""
        # Buffered log lines are flushed on exit.
        assert '"msg":"drained"' in output


@pytest.mark.slow
@pytest.mark.parametrize("command", ["edge", "edge.simulator"])
def test_ctrl_c_during_startup_exits_silently(tmp_path: Path, command: str) -> None:
    """An empty FIFO blocks the process while it reads its configuration."""
    os.mkfifo(file := tmp_path / "fifo")
    flag = "--config" if command == "edge" else "--bearer-file"
    argv = [sys.executable, "-m", command, flag, str(file)]
    piped = subprocess.Popen(argv, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
    with piped as process, file.open("w"):  # opening waits for the other side to do the same
        process.send_signal(signal.SIGINT)
        output, errors = process.communicate(timeout=60)
    assert (process.returncode, output, errors) == (-signal.SIGINT, "", "")


@pytest.mark.slow
def test_a_second_signal_skips_the_drain(tmp_path: Path) -> None:
    file = write(tmp_path, TEXT.format(body="one").replace("timeout_secs: 5", "timeout_secs: 300"))
    with serving(file) as (process, port), socket.create_connection(("127.0.0.1", port), timeout=20) as half:
        half.sendall(b"POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 9\r\nExpect: 100-continue\r\n\r\n")
        assert half.recv(100).startswith(b"HTTP/1.1 ")
        process.send_signal(signal.SIGINT)
        assert next_line(process, "draining")["wait_s"] == 300
        process.send_signal(signal.SIGINT)
        next_line(process, "drained")
        assert process.wait(20) == 0


def proxy(backend: socket.socket) -> str:
    """A configuration that sends everything to *backend*."""
    return f"""
listeners: [{{name: main, address: "127.0.0.1:0", filter_chains: [main]}}]
filter_chains:
  - name: main
    filters: [{{filter: router, routes: [{{path_prefix: /, cluster: a}}]}}, {{filter: load_balancer}}]
clusters: [{{name: a, endpoints: ["127.0.0.1:{backend.getsockname()[1]}"], read_timeout_ms: 500}}]
shutdown_timeout_secs: 300
"""


@pytest.mark.slow
def test_a_second_signal_also_skips_draining_a_replaced_listener(tmp_path: Path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as backend:
        file = write(tmp_path, proxy(backend))
        with serving(file) as (process, port), socket.create_connection(("127.0.0.1", port)) as client:
            client.sendall(b"GET / HTTP/1.1\r\nHost: x\r\n\r\n")
            with backend.accept()[0]:
                write(tmp_path, proxy(backend).replace("name: main, address", "name: other, address"))
                next_line(process, "configuration applied")
                process.terminate()
                next_line(process, "draining")
                process.terminate()
                assert process.wait(20) == 0


@pytest.mark.slow
def test_data_received_while_the_process_was_paused_does_not_time_out(tmp_path: Path) -> None:
    with (
        socket.create_server(("127.0.0.1", 0)) as backend,
        serving(write(tmp_path, proxy(backend))) as (process, port),
        socket.create_connection(("127.0.0.1", port), timeout=20) as client,
    ):
        client.sendall(b"GET / HTTP/1.1\r\nHost: x\r\n\r\n")
        with backend.accept()[0] as upstream:
            assert upstream.recv(1000)
            upstream.sendall(b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nx")
            assert client.recv(1000).endswith(b"x")
            process.send_signal(signal.SIGSTOP)
            upstream.sendall(b"y")
            time.sleep(1)  # longer than the upstream timeout
            process.send_signal(signal.SIGCONT)
            assert client.recv(1000) == b"y"


@pytest.mark.slow
def test_a_draining_gateway_does_not_reload(tmp_path: Path) -> None:
    text = TEXT.format(body="one").replace("timeout_secs: 5", "timeout_secs: 300")
    file = write(tmp_path, text)
    with serving(file) as (process, port), socket.create_connection(("127.0.0.1", port), timeout=20) as half:
        half.sendall(b"POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 9\r\nExpect: 100-continue\r\n\r\n")
        assert half.recv(100)
        process.terminate()
        next_line(process, "draining")
        write(tmp_path, text.replace("name: main, address", "name: other, address"))
        process.send_signal(signal.SIGHUP)
        time.sleep(0.5)  # verify that nothing happens in this time
        process.terminate()
        output, _ = process.communicate(timeout=60)
        assert "other" not in output
