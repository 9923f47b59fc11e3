"""The sweep finds what is wrong with the compose-shop template, on real nginx, PostgreSQL and Redis."""

import json
import re
import shlex
import subprocess
from contextlib import contextmanager
from functools import cache, partial

import httpx
import pytest

from tests.forge.kit.compose import compose_environ
from tests.forge.kit.drilled import culprits, drill
from tests.forge.kit.golden import assert_status
from tests.forge.kit.praxis_forge import Forge
from tests.forge.kit.server_images import shop_images
from tests.forge.kit.sweeps import outcome_by_hand
from tests.kit.eventually import eventually
from tests.kit.guides import blocks
from tests.kit.repeats import some_of

pytestmark = pytest.mark.docker

SURVIVED = ("unaffected", "recovered")
CONCLUSION = (
    "The lab never recovered from kill:db.\nSingle points of failure (no failover within 5 s): balancer, db"
)
OUTAGES = {
    "pause:balancer": "down",
    "partition:balancer": "down",
    "kill:balancer": "down",
    "pause:db": "down",
    "partition:db": "down",
    "kill:db": "broken",
}
FAULTS = ("pause", "partition", "kill")
SERVICES = ("balancer", "app-1", "app-2", "cache", "db")


@pytest.fixture(scope="module")
def environ(docker, tmp_path_factory):
    shop_images(docker)
    yield docker.environ() | compose_environ(tmp_path_factory.mktemp("client"))
    docker.run("image", "rm", "--force", "nginx:1.30", "postgres:17", "redis:7", "python:3.15-slim")


@contextmanager
def new_lab(docker, environ, folder):
    forge = Forge(folder, environ | {"XDG_STATE_HOME": str(folder / "xdg")}, 800)
    forge("config", "init", "--template", "compose-shop")
    try:
        yield forge
    finally:
        forge("down")
        docker.run("volume", "rm", "--force", "compose-shop_data.forge")


@pytest.fixture
def forge(docker, environ, tmp_path):
    with new_lab(docker, environ, tmp_path) as forge:
        yield forge


def sweep(forge, *arguments):
    output = forge("fault", "sweep", "--report=report", *arguments, check=6).stdout
    print(output)  # noqa: T201 - shown with -s and on failure
    report = json.loads((forge.folder / "report/sweep.json").read_text())
    return output, {row["name"]: row["outcome"] for row in report["faults"]}


def test_the_application_never_reconnects_and_a_tmpfs_is_spared(forge):
    override = "services: {cache: {tmpfs: [/data]}, balancer: {ports: !override ['127.0.0.1::80']}}"
    (forge.folder / "compose.override.yaml").write_text(override)
    quick = ("--hold=1s", "--rest=500ms", "--recovery=5s", "--rate=5", "--request-timeout=20s")
    output, outcomes = sweep(forge, "--url=http://balancer/", *quick, "kill:[cd]*")
    assert outcomes == {"kill:cache": "skipped", "kill:db": "broken"}
    assert "the tmpfs at /data" in output
    assert "status 500" in output


def test_a_drill_finds_that_without_a_kill(forge):
    (forge.folder / "compose.override.yaml").write_text(
        "services: {balancer: {ports: !override ['127.0.0.1::80']}}"
    )
    output, rows = drill(forge, "--url=http://balancer/", "--recovery=8s", "db", check=6)
    assert culprits(rows["db"]) == ["app"]
    assert re.search(r"app-1 \| .*connection", output)


@pytest.mark.long
def test_the_guides_fix_passes_the_drill(forge):
    (fix,) = blocks("docs/guides/forge/drill.md", "python")
    (program,) = forge.folder.glob("app/*.py")
    program.write_text(program.read_text().replace("def front_page() -> str:", fix.rstrip()))
    _, rows = drill(forge, "--url=http://balancer/", check=0)
    assert list(rows) == ["cache", "db", "app"]


@pytest.fixture(scope="module")
def template_sweep(docker, environ, tmp_path_factory):
    """A function that returns the output and outcomes of a numbered run, and makes each run only once."""

    @cache
    def swept(run):
        with new_lab(docker, environ, tmp_path_factory.mktemp(f"run-{run}-")) as forge:
            return sweep(forge, "--url", "http://127.0.0.1:8080/")

    return swept


@pytest.mark.long
@pytest.mark.parametrize("run", some_of(range(5)))
def test_the_templates_sweep(template_sweep, run):
    output, outcomes = template_sweep(run)
    assert len(outcomes) == 15
    assert {name: outcome for name, outcome in outcomes.items() if outcome not in SURVIVED} == OUTAGES
    assert CONCLUSION in output


@pytest.mark.long
def test_the_guides_sweep_of_the_project_that_compose_runs(forge):
    commands = blocks("docs/guides/forge/attach.md", "sh")[0]
    up, attach, drilled, swept, detach = (shlex.split(line, comments=True) for line in commands.splitlines())
    compose = partial(subprocess.run, cwd=forge.folder, env=forge.environ, check=True)
    compose(up)
    try:
        forge(*attach[1:])
        assert "Suspects: app" in forge(*drilled[1:], check=6).stdout
        # In turn, because nginx looks up the replicas only when it starts.
        for service in ("app", "balancer"):
            compose(["docker", "compose", "restart", service])
        output, outcomes = sweep(forge, "*", "kill:*", *swept[3:])
    finally:
        forge(*detach[1:])
        compose(["docker", "compose", "down", "-v", "-t0"])
    assert len(outcomes) == 15
    assert {name: outcome for name, outcome in outcomes.items() if outcome not in SURVIVED} == OUTAGES
    assert CONCLUSION in output


@pytest.mark.long
@pytest.mark.parametrize("service", SERVICES)
@pytest.mark.parametrize("fault", FAULTS)
def test_each_row_is_that_fault_alone_on_a_new_lab(template_sweep, forge, fault, service):
    row = f"{fault}:{service}"
    _, outcomes = template_sweep(0)
    assert outcomes[row] == outcome_by_hand(forge, row, "balancer", warm_up_s=3, hold_s=5)


@pytest.mark.long
def test_a_running_and_edited_lab_has_the_same_rows_and_is_mended_as_the_sweep_says(forge):
    forge("up")
    for file in [forge.folder / "nginx.conf", *forge.folder.glob("app/*.py")]:
        file.write_text(file.read_text() + "# edited\n")
    output, outcomes = sweep(forge, "*", "kill:*", "--url=http://balancer/", "--recovery=10s")
    assert {name: outcome for name, outcome in outcomes.items() if outcome not in SURVIVED} == OUTAGES
    assert "old code" not in output
    forge(*re.search("To fix it, run `praxis-forge (.*)`", output)[1].split())
    # The application has no health check, so the restart may return before it listens.
    eventually(lambda: httpx.get("http://127.0.0.1:8080/", trust_env=False), lambda answer: answer.is_success)


@pytest.mark.long
def test_status_of_the_healthy_and_the_broken_shop(forge, docker):
    forge("up", "--wait")
    assert_status(forge, "compose-shop-healthy")
    forge("fault", "kill", "db")
    docker.run("kill", "compose-shop-cache")
    assert_status(forge, "compose-shop-broken")
