"""The guide's `docker run` line, for a user who is not root."""

import json
import os
import sys
from pathlib import Path

import httpx
import pytest

from tests.kit.docker_engine import installed_docker, new_name
from tests.kit.eventually import eventually
from tests.kit.guides import ROOT, blocks, shell
from tests.kit.images import import_tree, tar
from tests.kit.ports import free_port

__all__ = ["installed_docker"]

pytestmark = pytest.mark.docker

USER = 61001


def test_a_key_that_the_folders_owner_revokes_stops_working(installed_docker, tmp_path):
    """The image has the real one's user. Its programs are mounted from this machine, which spares a build."""
    name, port = new_name(), free_port()
    path = f"ENV PATH={Path(sys.executable).parent}"
    import_tree(installed_docker, f"{name}:dev", tar({"/empty": b""}), "USER 65532:65532", path)
    folders = {"/usr", "/lib", "/lib64", sys.base_prefix, sys.prefix, str(ROOT)}
    image = " ".join(f"-v {each}:{each}:ro" for each in folders if Path(each).exists()) + f" {name}:dev"
    models = [{"name": "m", "servers": ["http://127.0.0.1:1"]}]
    config = {"listen": "0.0.0.0:4000", "keys_file": "keys.json", "models": models}
    (tmp_path / "praxis.yaml").write_text(json.dumps(config))
    for each in (tmp_path, tmp_path / "praxis.yaml"):
        os.chown(each, USER, USER)

    def run(script):
        environ = os.environ | {"DOCKER_HOST": f"unix://{installed_docker.socket_path}"}
        return shell(f"id() {{ echo {USER}; }}\n{script}", cwd=tmp_path, env=environ).strip()

    def status():
        try:
            url = f"http://127.0.0.1:{port}/v1/models"
            return httpx.get(url, headers={"x-api-key": key}, trust_env=False).status_code
        except httpx.TransportError:
            return None

    as_owner = f'docker run --rm --network none -u {USER}:{USER} -v "$PWD:/own" -w /own {image} praxis-edge'
    (line,) = blocks("docs/guides/gateway/standalone-gateway.md#docker-and-kubernetes", "sh")
    line = line.replace("--name gateway", f"--name {name}").replace(":4000:", f":{port}:")
    key = run(f"{as_owner} key create alice")
    try:
        run(line.replace("praxis-grid/praxis:dev", image))
        eventually(lambda: status() == 200)
        run(f"{as_owner} key revoke alice")
        eventually(lambda: status() == 401)
    finally:
        run(f"docker rm -f {name}; docker rmi {name}:dev")
