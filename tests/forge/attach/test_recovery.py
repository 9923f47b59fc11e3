"""A drill or a sweep finds the service of a real Compose project that does not recover."""

import json
import re
import shlex
from contextlib import contextmanager

import pytest

from tests.forge.attach.test_compose_project import Project, sweep
from tests.forge.kit.compose import compose_environ, write_files
from tests.forge.kit.drilled import FINISHER, QUICK, STORE, SUBSCRIBER, WEB, WORKER, culprits, drill, pairs
from tests.kit.docker_engine import new_name
from tests.kit.images import python_image
from tests.kit.ports import free_port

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


@pytest.mark.long
def test_the_next_suspect_is_not_blamed_for_the_culprits_slow_start(attached):
    slow_start = "import os, time\ntime.sleep(12 * os.path.exists('/ran'))\nopen('/ran', 'w')\n"
    server = service(slow_start + WEB, "keeps", ports=[f"127.0.0.1:{free_port()}:8000"])
    with attached(web=server, worker=service(WORKER)) as project:
        before = started(project, "worker")
        _, rows = drill(project, URL, "--recovery=8s", "--restart", check=6)
        assert (culprits(rows["store"]), started(project, "worker")) == (["web"], before)


def test_a_drill_passes_clients_that_reconnect_or_are_restarted(attached):
    worker = service(WORKER, "exits", restart="always")
    with attached(web=web(), worker=worker, alert=service(SUBSCRIBER)) as project:
        _, rows = drill(project, URL, check=0)
        assert pairs(project) == dict.fromkeys(("alert", "web", "worker"), "recovered")
        assert rows["store"]["refusals"] == 2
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


def test_an_idle_subscriber_that_stays_away_gives_no_verdict_and_is_not_restarted(attached):
    ping = "import socket; socket.create_connection(('store', 7000))"
    check = {"test": ["CMD", "python3", "-c", ping], "interval": "2s"}
    with attached(web=web(), deaf=service(SUBSCRIBER, "keeps", healthcheck=check)) as project:
        before = started(project, "deaf")
        output, _ = drill(project, URL, "--recovery=8s", "--restart", check=6)
        assert pairs(project) == {"deaf": "did-not-reconnect", "web": "recovered"}
        assert started(project, "deaf") == before
        assert re.search("first run `docker compose -p .* restart deaf`", output)


@pytest.mark.long
@pytest.mark.parametrize(
    ("fields", "flags", "is_restarted"),
    [({}, ["--restart"], True), ({}, [], False), ({"tmpfs": ["/data"]}, ["--restart"], False)],
    ids=["with permission", "without it", "its data is in memory"],
)
def test_a_quiet_worker_never_passes_and_is_never_a_finding(attached, fields, flags, is_restarted):
    with attached(web=web(), worker=service(FINISHER + "time.sleep(9999)", **fields)) as project:
        before = started(project, "worker")
        _, rows = drill(project, URL, "--recovery=8s", *flags, check=6)
        assert (pairs(project)["worker"], rows["store"]["findings"]) == ("went-quiet", [])
        assert (started(project, "worker") != before) == is_restarted


@pytest.mark.long
@pytest.mark.parametrize(("then", "code"), [("pass", 0), ("sys.exit(1)", 6)], ids=["a start", "a crash loop"])
def test_a_container_that_is_starting_gets_one_start_period(attached, then, code):
    slow_start = f"import os, sys, time\nif os.path.exists('/ran'):\n    time.sleep(12)\n    {then}\nopen('/ran', 'w')\n"
    program = slow_start + WEB.replace("            connection = None", "            os._exit(1)")
    check = {"test": ["CMD", "python3", "-c", GET], "interval": "1s", "start_period": "40s"}
    port = free_port()
    server = service(program, restart="always", healthcheck=check, ports=[f"127.0.0.1:{port}:8000"])
    with attached(web=server) as project:
        output, _ = drill(project, URL, "--recovery=5s", check=code)
        assert "web exited, and its restart policy started it again" in output


@pytest.mark.long
@pytest.mark.parametrize("code", [0, 1])
def test_a_container_that_keeps_restarting_stops_a_drill_unless_it_exits_with_0(attached, code):
    cron = service(f"import time; time.sleep(4); exit({code})", restart="always")
    with attached(web=web(), cron=cron) as project:
        done = project("fault", "drill", URL, *QUICK, check=6 if code else 0)
        assert ("Recovered: web -> store" in done.stdout) == (not code)


@pytest.mark.long
@pytest.mark.parametrize("is_command", [True, False], ids=["--command", "--url"])
def test_a_migration_that_ends_during_the_baseline_is_no_finding(attached, tmp_path, is_command):
    log = tmp_path / "log"
    log.mkdir()
    mount = {"volumes": [f"{log}:/log"]}
    counts = WEB.replace("        ask()\n", "        ask()\n        open('/log/requests', 'a').write('.')\n")
    migration = (
        "import os, time\nopen('/log/requests', 'a')\n"
        "while os.path.getsize('/log/requests') < 12:\n    time.sleep(0.1)\n"
    )
    port = free_port()
    server = service(counts, ports=[f"127.0.0.1:{port}:8000"], **mount)
    with attached(web=server, migrate=service(migration, **mount)) as project:
        request = f"--command=curl -fsS http://127.0.0.1:{port}/" if is_command else URL
        done = project("fault", "drill", request, *QUICK, check=6)
        assert "migrate exited with 0. If that is a job" in done.stderr
        project("detach")
        project("attach")
        drill(project, request, check=0)


@pytest.mark.long
def test_a_finding_names_every_service_that_shares_the_address(attached):
    vpn = service("import time; time.sleep(9999)", ports=[f"127.0.0.1:{free_port()}:8000"])
    with attached(vpn=vpn, web=service(WEB, "keeps", network_mode="service:vpn")) as project:
        output, _ = drill(project, "--url=http://vpn/", "--recovery=8s", "--restart", check=6)
        for expected in ("vpn or web never recovered", "web | BrokenPipeError", "restarted web too"):
            assert expected in output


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
