"""Each template of the findings page gives the same verdicts on both runtimes, run by a user other than root.

A template's first test expects the unsafe setting to fail a check, and its second expects the safe one to pass.
"""

import os
import shutil
import tempfile
from pathlib import Path

import pytest

from forge.app.templates import template_files, write_new_files
from tests.forge.kit import user_pytest
from tests.forge.kit.praxis_forge import Forge, processes_left
from tests.forge.kit.runtime_labs import runtime_environ
from tests.forge.kit.server_images import postgres_image, program_image, redis_image
from tests.kind import fetch
from tests.kit.docker_engine import USER
from tests.kit.repeats import some_of

pytestmark = [pytest.mark.slow, pytest.mark.long]

IMAGES = {
    "postgres-failover": lambda docker: postgres_image(docker, "postgres:15"),
    "etcd-reads": lambda docker: program_image(docker, "quay.io/coreos/etcd:v3.6.5", str(etcd())),
    "redis-sentinel": lambda docker: redis_image(docker, "redis:7.2"),
}
MARKS = {"postgres-failover": "lost", "etcd-reads": "stale", "redis-sentinel": "lost"}
CORE = [("postgres-failover", "embedded")]


def etcd():
    if fetch.unsupported():
        pytest.skip(fetch.unsupported())
    return fetch.kubernetes() / "etcd"


def runs():
    for template in IMAGES:
        for runtime in ("embedded", "docker"):
            for run in some_of(range(5)):
                is_core = run == 0 and (template, runtime) in CORE
                marks = () if is_core else pytest.mark.long
                yield pytest.param(template, runtime, marks=marks, id=f"{template}-{runtime}-{run}")


@pytest.fixture
def folder():
    with tempfile.TemporaryDirectory(prefix="praxis-findings-") as name:  # others cannot enter tmp_path
        yield Path(name)


@pytest.mark.docker
@pytest.mark.parametrize(("template", "runtime"), list(runs()))
def test_the_unsafe_setting_is_red_and_the_safe_one_green(request, monkeypatch, folder, template, runtime):
    write_new_files(template_files(template, folder / "forge.yaml"), force=False)
    env = runtime_environ(request, runtime, folder, IMAGES[template])
    if template == "etcd-reads":
        shutil.copy(etcd(), folder)
    if os.geteuid() == 0:
        os.chown(folder, USER, USER)
        monkeypatch.setattr(user_pytest, "COMMAND", (*user_pytest.AS_USER, *user_pytest.COMMAND))
    env |= {"HOME": str(folder), "PATH": f"{folder}:{env.get('PATH', os.environ['PATH'])}"}
    _, cases = user_pytest.run_pytest(Forge(folder, env, timeout_s=600))
    assert len(cases) == 2
    (timeline,) = folder.glob("forge-report/*/timeline.html")
    assert f" {MARKS[template]}</text>" in timeline.read_text()
    assert processes_left(folder) == {}
