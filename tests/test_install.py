"""A built wheel holds every template, and an unprivileged user can follow the first-lab guide with it."""

from __future__ import annotations

import os
import shutil
import sys
import tempfile
import zipfile
from functools import partial
from pathlib import Path

import pip
import pytest

from forge.cli.main import run
from forge.spec.load import load
from hatch_build import _bundled_files
from tests.kind.fixtures import use_test_node
from tests.kit import praxis_image, wheelhouse
from tests.kit.docker_engine import unavailable
from tests.kit.guides import ROOT, blocks, shell
from tests.test_hatch_build import build

TEMPLATES = sorted(path.parent.name for path in ROOT.glob("environments/*/forge.yaml"))
NOBODY = 65534


@pytest.mark.parametrize("name", TEMPLATES)
def test_a_template_is_complete_and_overwrites_nothing(name, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    assert run(["config", "init", "--template", name]) == 0
    loaded = load(tmp_path / "forge.yaml")
    assert (loaded.warnings, loaded.environment.spec.root) == ((), ".")
    (tmp_path / "forge.yaml").unlink()
    assert run(["config", "init", "--template", name]) == 2
    assert not (tmp_path / "forge.yaml").exists()


def test_a_running_labs_keys_stay_out_of_the_wheel(tmp_path):
    (tmp_path / "labs/.forge").mkdir(parents=True)
    (tmp_path / "labs/.forge/tls.key").touch()
    (tmp_path / "labs/forge.yaml").touch()
    assert list(_bundled_files(tmp_path, ["labs"]).values()) == ["forge/_project/labs/forge.yaml"]


@pytest.fixture
def home():
    """A home directory with wheels of the project and its dependencies."""
    with tempfile.TemporaryDirectory(prefix="praxis-home-") as name:  # others cannot enter tmp_path
        home = Path(name)
        wheelhouse.make(home / "wheelhouse")
        assert build(home, "0").returncode == 0
        with zipfile.ZipFile(next(home.glob("*.whl"))) as wheel:
            assert {f"forge/_project/environments/{t}/forge.yaml" for t in TEMPLATES} <= set(wheel.namelist())
        (home / "lab").mkdir()
        yield home


@pytest.mark.skipif(shutil.which("curl") is None, reason="the guide uses curl")
@pytest.mark.parametrize(
    "runtime",
    [
        pytest.param("embedded", marks=pytest.mark.slow),
        pytest.param("docker", marks=[pytest.mark.kind, pytest.mark.long]),
    ],
)
def test_the_first_lab_guide(home, runtime, request):
    env = {
        "HOME": str(home),
        "PATH": f"{home}/venv/bin:{os.defpath}",
        "FORGE_RUNTIME": runtime,
        "US_PORT": "0",
        "EU_PORT": "0",
    }
    as_user = partial(shell, cwd=home / "lab", env=env)
    python = Path(sys.executable).resolve()
    if os.geteuid() == 0:
        for folder in (home, home / "lab"):
            os.chown(folder, NOBODY, NOBODY)
        as_user = partial(as_user, user=NOBODY, group=NOBODY, extra_groups=[])
        python = Path("/usr/bin", python.name)  # root's own Python may be in its home directory
    if not python.exists():
        unavailable(f"there is no {python} for other users")
    shutil.copytree(Path(pip.__file__).parent, home / "tools/pip")
    as_user(f"{python} -m venv --without-pip ~/venv")
    as_user(
        "PYTHONPATH=~/tools python -m pip install -q --no-compile --no-index --find-links ~/wheelhouse ~/*.whl"
    )
    init, _, rest = "".join(blocks("docs/guides/first-lab.md", "sh")).partition("\n")
    as_user(init)
    if runtime == "docker":
        docker, kind = map(request.getfixturevalue, ("docker", "kind"))
        use_test_node(home / "lab/forge.yaml")
        praxis_image.base(docker, praxis_image.BASE)
        (home / "wheelhouse").rename(home / "lab/source/wheelhouse")
        shutil.copy(kind.env["FORGE_KIND"], home / "venv/bin")
        os.link(docker.socket_path, home / "docker.sock")
        os.chown(home / "docker.sock", 0, NOBODY)  # like membership of the docker group
        env |= {
            "DOCKER_HOST": f"unix://{home}/docker.sock",
            "DOCKER_BUILDKIT": "0",
            "GRID_BASE": praxis_image.BASE,
        }
    try:
        assert as_user(rest).count('"chat.completion"') == 2
        assert (home / "lab/e2e-report/junit.xml").is_file()
        assert not (home / "lab/.forge").exists()
    finally:
        as_user("praxis-forge down")
