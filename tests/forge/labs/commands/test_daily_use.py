"""Service settings, named copies, watch mode and log export, through the real command on both runtimes."""

import json
import secrets
import socket
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import pytest

from tests.forge.kit.forked_forge import ForkedForge
from tests.forge.kit.praxis_forge import read_until, watching
from tests.kit.images import python_image

FILE = """
apiVersion: forge.praxis.dev/v1alpha1
kind: Environment
metadata: {name: NAME}
spec:
  runtime: {}
  inputs: [{name: COLOR, default: plain}]
  images: [{name: "python:3.15-slim", process: ["false"]}]
  secrets: [{name: key}]
  services:
    - name: echo
      image: python:3.15-slim
      network: environment
      entrypoint: python3 -u
      args: [/app/echo.py]
      user: 1234
      envFile: app.env
      env: {COLOR: "${env:COLOR}"}
      secrets: {KEY: key}
      ports: ["127.0.0.1::5353/udp"]
      volumes: [{source: app, target: /app, restartOnChange: true}]
"""
PROGRAM = """
import json, os, signal, socket
signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
seen = {name: os.environ[name] for name in ("COLOR", "KEY", "WORD")}
print("started with", *seen.values())
server = socket.socket(type=socket.SOCK_DGRAM)
server.bind((os.environ["POD_IP"], 5353))
while True:
    server.sendto(json.dumps({**seen, "uid": os.getuid(), "version": 1}).encode(), server.recvfrom(99)[1])
"""


@pytest.fixture(params=["embedded", pytest.param("docker", marks=[pytest.mark.docker, pytest.mark.long])])
def forge(request, tmp_path):
    env = {"FORGE_RUNTIME": request.param, "XDG_STATE_HOME": str(tmp_path / "xdg")}
    if request.param == "docker":
        docker = request.getfixturevalue("docker")
        python_image(docker, "python:3.15-slim")
        env["DOCKER_HOST"] = f"unix://{docker.socket_path}"
    (tmp_path / "forge.yaml").write_text(FILE.replace("NAME", f"daily-{secrets.token_hex(4)}"))
    (tmp_path / "app").mkdir()
    (tmp_path / "app/echo.py").write_text(PROGRAM)
    (tmp_path / "app.env").write_text("WORD=canary-k3J9x0QpL7vT2\nCOLOR=overridden\n")
    forge = ForkedForge(tmp_path, env)
    yield forge
    for name in [[f"--name={state.name}"] for state in tmp_path.glob(".forge/labs/*")] or [[]]:
        forge("down", *name)
    assert not (tmp_path / ".forge").exists()


def ask(endpoint):
    host, port = endpoint.split(":")
    for _ in range(300):
        with socket.socket(type=socket.SOCK_DGRAM) as client, suppress(TimeoutError):
            client.settimeout(0.1)
            client.sendto(b"?", (host, int(port)))
            return json.loads(client.recv(999))
    pytest.fail(f"no reply from {endpoint}")


def test_two_copies_run_side_by_side_and_export_masked_logs(forge):
    with ThreadPoolExecutor() as pool:
        started = list(pool.map(lambda n: forge("up", "--name", n, "--set", f"COLOR=canary-{n}"), "ab"))
    assert "-> 5353/udp" in started[0].stdout
    endpoints = [forge("service", "port", "--name", name, "echo", "5353/udp").stdout for name in "ab"]
    a, b = map(ask, endpoints)
    assert (a["COLOR"], b["COLOR"], a["WORD"]) == ("canary-a", "canary-b", "canary-k3J9x0QpL7vT2")
    assert b["KEY"] != a["KEY"] == (forge.folder / ".forge/labs/a/secrets/key/value").read_text()
    if forge.env["FORGE_RUNTIME"] == "docker":
        assert a["uid"] == 1234
    else:
        assert "ignores user of service echo" in started[0].stderr
    forge("plan", "--name=a", "--detailed-exitcode")
    forge("plan", "--name=a", "--detailed-exitcode", "--set=COLOR-", check=3)

    bundle = forge.data("export", "logs", "out", "--name=a")
    texts = {name: (forge.folder / "out" / name).read_text() for name in bundle["files"]}
    assert "started with *** *** ***" in texts["services/echo.log"]
    assert json.loads(texts["status.json"])["ok"]
    shown = (
        f"{texts} {started[0].stdout} {started[0].stderr}"
        + (forge.folder / ".forge/labs/a/state.json").read_text()
    )
    assert "canary" not in shown
    assert a["KEY"] not in shown

    (forge.folder / "forge.yaml").write_text("[")
    assert forge.data("export", "logs", "bare", "--name=a")["files"] == [
        "problems.txt",
        "state.json",
        "status.json",
    ]
    forge("down", "--name=a")
    assert ask(endpoints[1]) == b


@pytest.mark.slow
@pytest.mark.parametrize(
    "forge", ["embedded", pytest.param("docker", marks=[pytest.mark.docker, pytest.mark.long])], indirect=True
)
def test_watch_applies_saved_files_and_survives_a_mistake(forge):
    with watching(forge, "up") as up:

        def save(name, text):
            (forge.folder / name).write_text(text)
            return read_until(up.stderr, "watching for changes")

        read_until(up.stderr, "watching for changes")
        endpoint = forge("service", "port", "echo").stdout
        (forge.folder / "notes.txt").write_text("not an input")
        output = save("app.env", "WORD=one\n\nnot a variable\n")
        assert "app.env:3: expected NAME=value" in output
        assert "notes.txt" not in output
        save("app.env", "WORD=two\n")
        assert ask(endpoint)["WORD"] == "two"
        (forge.folder / "app/.echo.py.swp").touch()
        saved_at = time.monotonic()
        output = save("app/echo.py", PROGRAM.replace('"version": 1', '"version": 2'))
        *reminders, result = output.splitlines()
        # Only an edit that takes over six seconds prints more than its result.
        assert not reminders or time.monotonic() - saved_at > 6
        assert all("changed: app/echo.py; service/echo " in line for line in reminders)
        assert "changed: app/echo.py; restarted service/echo in " in result
        assert ask(endpoint)["version"] == 2
        (forge.folder / "app/.echo.py.swp").unlink()
        assert "nothing to do" in save("app.env", "WORD=two\n")
        key = ask(endpoint)["KEY"]
        assert "FG0874" in save(
            "forge.yaml",
            (forge.folder / "forge.yaml").read_text().replace("{name: key}", "{name: key, bytes: 8}"),
        )
        assert ask(endpoint)["KEY"] == key
    forge("up", "--delete-data")
    assert len(ask(endpoint)["KEY"]) == 16
    forge("evidence", "mark")
    forge("up", "--replace", "service/echo")
    assert "echo: id was" in forge("evidence", "diff", check=3).stdout
    with watching(forge, "status") as status:
        read_until(status.stdout, "running")
        forge("service", "stop", "echo")
        read_until(status.stdout, "stopped")
