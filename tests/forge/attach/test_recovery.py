"""A drill or a sweep finds the service of a real Compose project that does not recover."""

import json
import re
import shlex
from contextlib import contextmanager

import pytest

from tests.forge.attach.test_compose_project import Project, sweep
from tests.forge.kit.compose import compose_environ, write_files
from tests.forge.kit.drilled import FINISHER, STORE, WARMER, WEB, WORKER, culprits, drill
from tests.kit.docker_engine import new_name
from tests.kit.images import python_image

pytestmark = pytest.mark.docker

PYTHON = "praxis.test/drilled:1"
URL = "--url=http://web/"
GET = "import urllib.request; urllib.request.urlopen('http://127.0.0.1:8000/')"


def service(program, mode="fixed", **fields):
    command = ["python3", "-u", "-c", program]
    return {
        "image": PYTHON,
        "command": command,
        "environment": {"MODE": mode},
        "stop_signal": "SIGKILL",
        **fields,
    }


def web(mode="fixed", **fields):
    return service(WEB, mode, ports=["127.0.0.1::8000"], **fields)


@pytest.fixture
def attached(docker, tmp_path):
    python_image(docker, PYTHON)
    env = {
        "XDG_STATE_HOME": str(tmp_path / "xdg"),
        **docker.environ(),
        **compose_environ(tmp_path / "client"),
    }
    project = Project(tmp_path / new_name(), env, 600)

    @contextmanager
    def running(**services):
        write_files(
            project.folder, {"compose.yaml": json.dumps({"services": {"store": service(STORE), **services}})}
        )
        try:
            project.compose("up", "-d")
            project("attach")
            yield project
        finally:
            project("detach", check=None)
            project.compose("down", "-t0")

    return running


def started(project, *names):
    return [project.inspect(f"{name}-1")["State"]["StartedAt"] for name in names]


def test_a_drill_names_the_client_that_keeps_a_dead_connection(attached):
    with attached(web=web("keeps"), worker=service(WORKER)) as project:
        before = started(project, "store", "worker")
        output, rows = drill(project, URL, "--recovery=8s", "--restart", check=6)
        assert (list(rows), culprits(rows["store"])) == (["store"], ["web"])
        assert "web never recovered after store refused connections" in output
        assert "web | BrokenPipeError" in output
        assert started(project, "store", "worker") == before


def test_a_drill_passes_clients_that_reconnect_or_are_restarted(attached):
    with attached(web=web(), worker=service(WORKER, "exits", restart="always")) as project:
        _, rows = drill(project, URL, check=0)
        assert (rows["store"]["callers"], rows["store"]["refusals"]) == (["web", "worker"], 2)
        assert rows["store"]["notes"] == ["worker exited, and its restart policy started it again"]


@pytest.mark.long
def test_without_permission_a_drill_restarts_nothing_and_its_advice_works(attached):
    with attached(web=web("keeps"), worker=service(WORKER)) as project:
        before = started(project, "store", "web", "worker")
        output, rows = drill(project, URL, "--recovery=5s", check=6)
        assert rows["store"]["findings"][0]["suspects"] == ["web", "worker"]
        assert started(project, "store", "web", "worker") == before
        project.docker(*shlex.split(re.search("To fix it, run `docker (.*)`", output)[1]))
        project(*shlex.split(re.search("To repeat it: praxis-forge (.*)", output)[1]), check=6)


@pytest.mark.long
@pytest.mark.parametrize(
    ("fields", "flags", "code"),
    [({}, ["--restart"], 6), ({}, [], 0), ({"tmpfs": ["/data"]}, ["--restart"], 0)],
    ids=["a restart proves it", "no permission", "its data is in memory"],
)
def test_a_quiet_worker_fails_a_drill_only_if_a_restart_cures_it(attached, fields, flags, code):
    with attached(web=web(), worker=service(WORKER, "keeps", **fields)) as project:
        output, rows = drill(project, URL, "--recovery=8s", *flags, check=code)
        assert culprits(rows["store"]) == (["worker"] if code else [])
        assert ("warning: worker may have stalled" in output) == (not code)
        assert ("let that end and repeat the drill" in output) == bool(code)


@pytest.mark.long
def test_a_refusal_outlasts_one_run_of_a_slow_command(attached):
    # This server connects for each request, and breaks for good only if such a connection is refused.
    program = WEB.replace("        ask()\n", "        once()\n").replace(
        "class Page",
        "def once(failed=[]):\n    assert not failed\n    failed.append(1)\n"
        "    socket.create_connection(('store', 7000)).close()\n    failed.pop()\nclass Page",
    )
    with attached(web=service(program, depends_on=["store"])) as project:
        smoke = f"sleep 3; docker exec {project.folder.name}-web-1 python3 -c {shlex.quote(GET)}"
        _, rows = drill(project, f"--command={smoke}", "--request-timeout=60s", "--recovery=3s", check=6)
        assert rows["store"]["outcome"] == "broken"


@pytest.mark.long
def test_a_drill_without_a_target_has_no_verdict(attached):
    with attached() as project:
        output, rows = drill(project, "--command=true", check=6)
        assert (rows, "Not tested: store (no other service called it)" in output) == ({}, True)


@pytest.mark.parametrize("flags", [["--restart"], pytest.param([], marks=pytest.mark.long)])
def test_a_sweep_goes_on_after_a_finding_only_with_restart(attached, flags):
    with attached(web=web(), worker=service(WORKER, "exits")) as project:
        faults = ("kill:store", "kill:worker", "--request-timeout=10s", "--recovery=30s")
        output, rows = sweep(project, URL, *faults, *flags, check=6)
        assert rows == {"kill:store": "broken", "kill:worker": "unaffected" if flags else "not-judged"}
        assert "worker exited with 1 because of kill:store" in output
        assert ("sweep the remaining faults: praxis-forge fault sweep kill:worker" in output) == (not flags)


def test_no_fault_is_injected_while_the_shell_selects_another_project(attached):
    with attached() as project:
        project("fault", "pause", "store")
        other = Project(project.folder, project.env | {"COMPOSE_PROJECT_NAME": "copy"})
        for command in (
            ["attach"],
            ["fault", "kill", "store"],
            ["fault", "drill", URL],
            ["test", "--", "true"],
        ):
            assert "COMPOSE_PROJECT_NAME is 'copy'" in other(*command, check=2).stderr
        other("fault", "restore", "--all")
        assert project.state("store-1") == "running"
        other("attach", project.folder.name)
        other("fault", "pause", "store")
        other("detach")


@pytest.mark.long
def test_a_service_that_finishes_its_start_up_work_has_not_stalled(attached):
    with attached(web=web(), warmer=service(WARMER)) as project:
        output, _ = drill(project, URL, "--recovery=10s", "--restart", check=0)
        assert "it may just have finished its work" in output


@pytest.mark.long
def test_a_job_that_finishes_during_a_drill_is_not_run_again(attached):
    with attached(web=web(), seed=service(FINISHER)) as project:
        before = started(project, "seed")
        output, rows = drill(project, URL, "--restart", "--rest=3s", check=6)
        assert (rows["store"]["outcome"], started(project, "seed")) == ("not-judged", before)
        for command in re.search("drill again: (.*?)[.] ", output)[1].split(" && "):
            project(*command.split()[1:])
        drill(project, URL, "--restart", check=0)
        assert started(project, "seed") == before


@pytest.mark.long
def test_a_worker_that_quits_with_zero_at_a_reset_is_a_finding(attached):
    with attached(web=web(), worker=service(FINISHER, "quits")) as project:
        _, rows = drill(project, URL, "--restart", check=6)
        assert culprits(rows["store"]) == ["worker"]
