"""The nats-power-loss template's own tests, run as a user does, on both runtimes and without root."""

import json
import os
import secrets
import shutil
import tempfile
from pathlib import Path

import pytest

from forge.app.templates import template_files, write_new_files
from tests.forge.kit import user_pytest
from tests.forge.kit.disks import needs_loop_devices, require_ext4
from tests.forge.kit.praxis_forge import Forge, processes_left
from tests.kind import fetch
from tests.kit.docker_engine import USER
from tests.kit.images import import_tree, library_files, tar
from tests.kit.repeats import some_of

pytestmark = [pytest.mark.docker, pytest.mark.long]

PARTIAL = "overwrites, renames and deletions survive"
REPEATS = [pytest.param(number, marks=pytest.mark.long) for number in some_of(range(5))]


@pytest.fixture
def nats_server():
    """A copy that every user can run."""
    try:
        cached = fetch.nats_server()
    except fetch.CannotFetch as error:
        pytest.skip(f"{error}; `make real-tools` installs it")
    with tempfile.TemporaryDirectory() as public:
        Path(public).chmod(0o755)
        yield Path(shutil.copy(cached, public))


@pytest.fixture
def folder(tmp_path):
    write_new_files(template_files("nats-power-loss", tmp_path / "forge.yaml"), force=False)
    return tmp_path


@pytest.fixture
def as_user(folder, monkeypatch):
    if os.geteuid() == 0:
        os.chown(folder, USER, USER)
        monkeypatch.setattr(
            user_pytest, "COMMAND", (*user_pytest.AS_USER, "env", f"HOME={folder}", *user_pytest.COMMAND)
        )


def timeline_of_a_run(folder, env):
    env = env | {"XDG_STATE_HOME": str(folder / "xdg"), "FORGE_NAME": f"n{secrets.token_hex(4)}"}
    _, cases = user_pytest.run_pytest(Forge(folder, env, timeout_s=600))
    assert len(cases) == 3
    report = folder / "forge-report" / "lost-writes"
    cuts = len(list(report.glob("history-*.json")))
    *writes, last_read = json.loads((report / f"history-{cuts}.json").read_text())
    assert {entry["value"] for entry in writes if entry["type"] == "ok"} - set(last_read["value"])
    assert processes_left(folder) == {}
    return (report / "timeline.html").read_text()


def embedded(nats_server):
    return {"FORGE_RUNTIME": "embedded", "PATH": f"{nats_server.parent}:{os.environ['PATH']}"}


@needs_loop_devices
@pytest.mark.parametrize("run", [0, *REPEATS[1:]])
def test_on_embedded_as_root(folder, nats_server, run):
    assert PARTIAL not in timeline_of_a_run(folder, embedded(nats_server))


@pytest.mark.needs("setpriv")
@pytest.mark.parametrize("run", REPEATS)
def test_on_embedded_without_root(folder, nats_server, as_user, run):
    require_ext4(folder)
    assert PARTIAL in timeline_of_a_run(folder, embedded(nats_server))


@needs_loop_devices
@pytest.mark.needs("setpriv")
@pytest.mark.parametrize("run", REPEATS)
def test_on_docker_without_root(folder, nats_server, docker, as_user, run):
    files = {"/nats-server": nats_server} | library_files([nats_server])
    import_tree(docker, "nats:2.15", tar(files), 'ENTRYPOINT ["/nats-server"]')
    assert PARTIAL not in timeline_of_a_run(folder, {"FORGE_RUNTIME": "docker", **docker.environ()})
