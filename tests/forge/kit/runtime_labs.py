"""Run one lab file on Docker or on the embedded runtime."""

import json
import secrets
from contextlib import contextmanager

import pytest

from forge.api import open_lab
from tests.forge.kit.praxis_forge import processes_left


def write_lab(folder, **spec):
    head = {"apiVersion": "forge.praxis.dev/v1alpha1", "kind": "Environment", "metadata": {"name": "both"}}
    (folder / "forge.yaml").write_text(json.dumps({**head, "spec": {"runtime": {}, **spec}}))


def runtime_environ(request, runtime, folder, make_image):
    """Return the variables that select a runtime. On Docker, *make_image* is called with the engine."""
    env = {
        "FORGE_RUNTIME": runtime,
        "FORGE_NAME": f"c{secrets.token_hex(4)}",
        "XDG_STATE_HOME": str(folder / "xdg"),
    }
    if runtime == "docker":
        docker = request.getfixturevalue("docker")
        make_image(docker)
        env |= docker.environ()
    return env


@contextmanager
def running_lab(request, runtime, folder, make_image):
    with pytest.MonkeyPatch.context() as patch:
        for name, value in runtime_environ(request, runtime, folder, make_image).items():
            patch.setenv(name, value)
        with open_lab(folder) as lab:
            try:
                lab.up()
                yield lab
            finally:
                lab.down()
    assert processes_left(folder) == {}
