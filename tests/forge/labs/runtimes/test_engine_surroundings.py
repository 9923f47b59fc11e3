"""What a container gets from around it: a host name, a user, a proxy, and Forge's own container."""

import json
import os
import shutil
import subprocess
import sys

import pytest

from tests.forge.kit.compose import BOX, HEAD, box_image, write_files
from tests.forge.kit.forked_forge import UserForge
from tests.kit.docker_engine import USER, new_name
from tests.kit.guides import ROOT
from tests.kit.images import python_image

pytestmark = [pytest.mark.docker, pytest.mark.long]


def write_lab(folder, **spec):
    write_files(folder, {"forge.yaml": f"{HEAD % folder.name}spec: {json.dumps(spec)}", "web.conf": ""})


def test_a_service_has_its_name_an_announced_user_and_no_proxy_within_the_lab(docker, tmp_path):
    python_image(docker, "praxis.test/python:dev")
    env = {"FORGE_RUNTIME": "docker", "XDG_STATE_HOME": str(tmp_path / "xdg"), **docker.environ()}
    lab = UserForge(tmp_path / new_name(), env | {"DOCKER_CONFIG": str(tmp_path / "client")})
    proxies = {"default": {"httpProxy": "http://127.0.0.1:1", "noProxy": "corp.example"}}
    write_files(tmp_path, {"client/config.json": json.dumps({"proxies": proxies})})
    web = {
        "name": "web",
        "image": "praxis.test/python:dev",
        "network": "environment",
        "stopSignal": "SIGKILL",
    }
    web |= {
        "args": ["python3", "-m", "http.server"],
        "healthCheck": {"type": "tcp", "port": 8000, "retries": 60},
    }
    write_lab(lab.folder, services=[web | {"volumes": ["./web.conf:/web.conf"]}])
    script = """
import os, urllib.request
for host in ("web", os.environ["POD_IP"]):
    print(urllib.request.urlopen(f"http://{host}:8000/etc/hostname").read().decode())
print(os.getuid(), os.environ["http_proxy"], os.environ["NO_PROXY"].split(",")[0])
"""
    try:
        assert f"web will run as your user ({USER}:{USER})" in lab("up").stderr
        seen = docker.run("exec", f"{lab.folder.name}-web", "python3", "-c", script)
        assert seen.split() == ["web", "web", str(USER), "http://127.0.0.1:1", "corp.example"]
    finally:
        lab("down")


@pytest.mark.parametrize(
    ("network", "fields", "is_same_path", "code", "words"),
    [
        ("bridge", {"ports": ["80"], "volumes": ["./web.conf:/a"]}, True, 0, "published ports are at"),
        ("bridge", {}, False, 0, "runtime: docker"),
        ("bridge", {"ports": ["127.0.0.1::80"]}, True, 1, "the host's loopback interface"),
        ("host", {"volumes": ["./web.conf:/a"]}, False, 1, "/lab/web.conf on the host"),
    ],
)
def test_forge_in_a_container_with_the_hosts_socket(
    docker, tmp_path, network, fields, is_same_path, code, words
):
    box_image(docker)
    folder = tmp_path / new_name()
    web = {"name": "web", "image": BOX, "network": "environment", "args": ["sh", "-c", "httpd && exec serve"]}
    write_lab(
        folder, services=[web | fields | {"healthCheck": {"type": "tcp", "port": 80, "timeout": "10s"}}]
    )
    inside = folder if is_same_path else "/lab"
    shared = {
        "/usr",
        "/bin",
        "/lib",
        "/lib64",
        sys.prefix,
        sys.base_prefix,
        str(ROOT),
        shutil.which("docker"),
    }
    flags = [f"--volume={path}:{path}:ro" for path in shared]
    flags += [f"--volume={folder}:{inside}", f"--workdir={inside}", f"--network={network}", "--env=HOME=/tmp"]
    flags += [f"--volume={docker.socket_path}:/engine.sock", "--env=DOCKER_HOST=unix:///engine.sock"]
    flags += [f"--env=PATH={os.environ['PATH']}"]
    script = '"$0" -m forge up || exit 1; "$0" -m forge down'
    argv = docker.argv("run", "--rm", *flags, BOX, "sh", "-c", script, sys.executable)

    done = subprocess.run(argv, capture_output=True, text=True, check=False)

    assert done.returncode == code, done.stderr
    assert words in done.stderr
    assert not [one for one in docker.networks() if one.name.startswith(folder.name)]
