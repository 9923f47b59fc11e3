"""CNCF Distribution, from Debian: as a process, and as a stand-in for the `registry` image."""

import json
import shutil
import socket
import subprocess
from contextlib import contextmanager
from pathlib import Path

import httpx
import pytest

from tests.kind import fetch
from tests.kit.eventually import eventually
from tests.kit.images import import_tree, library_files, tar

IMAGE = "praxis.test/registry:2"
ACCEPT = {
    "Accept": "application/vnd.docker.distribution.manifest.v2+json, application/vnd.oci.image.manifest.v1+json"
}


def program():
    try:
        return fetch.registry()
    except fetch.CannotFetch as error:
        pytest.skip(f"{error}; `make test-real` installs it")


def registry_image(engine):
    """Like the official image, it has a shell, and keeps its data in a volume that it declares."""
    if not engine.image_id(IMAGE):
        files = {"/bin/registry": program()} | {f"/bin/{n}": Path(shutil.which(n)) for n in ("sh", "rm")}
        import_tree(engine, IMAGE, tar(files | library_files(files.values())), "VOLUME /var/lib/registry")
    return IMAGE


@contextmanager
def distribution(folder, port=0):
    """Yield the port of a registry that logs its requests to folder/log.

    It listens on every address of the tests' own network namespace, so that containers reach it too.
    """
    with socket.create_server(("", port)) as probe:
        port = probe.getsockname()[1]
    folder.mkdir(exist_ok=True)
    storage = {"filesystem": {"rootdirectory": str(folder / "data")}}
    config = {"version": "0.1", "log": {"level": "error"}, "storage": storage, "http": {"addr": f":{port}"}}
    (folder / "config.yml").write_text(json.dumps(config))

    def is_up():
        with socket.socket() as client:
            return client.connect_ex(("127.0.0.1", port)) == 0

    argv = [program(), "serve", folder / "config.yml"]
    with (folder / "log").open("a") as log, subprocess.Popen(argv, stdout=log, stderr=log) as process:
        try:
            assert eventually(is_up)
            yield port
        finally:
            process.kill()


def downloads(folder):
    """How many blobs that registry has sent."""
    return sum('"GET ' in line and "/blobs/" in line for line in (folder / "log").read_text().splitlines())


def pull(address, repository, tag):
    """Download an image as a client does, and return its blobs by digest."""
    with httpx.Client(base_url=f"http://{address}/v2/{repository}", trust_env=False, timeout=60) as client:
        manifest = client.get(f"/manifests/{tag}", headers=ACCEPT).raise_for_status().json()
        digests = [blob["digest"] for blob in (manifest["config"], *manifest["layers"])]
        return {digest: client.get(f"/blobs/{digest}").raise_for_status().content for digest in digests}
