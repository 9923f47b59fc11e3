"""A broken build blocks no command that could repair it, and `up SERVICE` follows the number of replicas."""

import json

import pytest

from tests.forge.kit.compose import BOX, write_files

pytestmark = pytest.mark.docker

RECIPE = f"FROM {BOX}\nENV MODE=image\nCOPY wanted locked /\nRUN cmp /wanted /locked\n"
SERVER = {"image": BOX, "command": "serve"}


def write_services(lab, **services):
    write_files(lab.folder, {"compose.yaml": json.dumps({"services": services})})


@pytest.fixture
def built(lab):
    write_services(
        lab, web={"build": "app", "volumes": ["./app:/app"], "environment": ["MODE"], "hostname": "h"}
    )
    write_files(lab.folder, {"app/Dockerfile": RECIPE, "app/wanted": "1", "app/locked": "1"})
    return lab


def test_a_failed_build_leaves_the_service_running_and_run_can_repair_it(built):
    built("up")
    container = built("ps", "-q", "web").stdout.strip()
    write_files(built.folder, {"app/wanted": "2"})
    assert "pass --no-build" in built("restart", "web", check=1).stderr
    assert built.docker("inspect", "--format={{.State.Running}}", container) == "true"
    script = "cp /app/wanted /app/locked; echo ${MODE-unset} $(hostname)"
    assert built("run", "--rm", "--no-build", "web", "sh", "-c", script).stdout == "unset h\n"
    built("restart", "web")
    assert built.shell("web", "cat /locked") == "2"


@pytest.mark.long
def test_no_build_needs_an_image_and_does_not_make_it_count_as_up_to_date(built):
    assert "FG0962" in built("up", "--no-build", check=2).stderr
    write_files(built.folder, {"app/wanted": "0"})
    assert "--no-build" not in built("up", check=1).stderr
    write_files(built.folder, {"app/wanted": "1"})
    built("up")
    built("down")
    write_files(built.folder, {"app/wanted": "2", "app/locked": "2"})
    built("up", "--no-build")
    assert built.shell("web", "cat /locked") == "1"
    built("test", "--no-build", "--", "true")
    assert built("test", "--no-build", "--service", "web", "cat", "/locked").stdout == "1"
    assert built.shell("web", "cat /locked") == "1"
    built("up")
    assert built.shell("web", "cat /locked") == "2"


@pytest.mark.long
def test_up_of_a_service_leaves_exactly_its_number_of_replicas(lab):
    worker = SERVER | {"scale": "${WORKERS:-1}", "ports": ["127.0.0.1:18101-18103:80"]}
    write_services(lab, worker=worker, web=SERVER | {"depends_on": ["worker"]})
    lab("up")
    for count, named in ((2, "worker"), (1, "web"), (3, "worker"), (2, "web"), (0, "worker"), (1, "worker")):
        lab("up", f"--set=WORKERS={count}", named)
        assert len(lab.docker("ps", "-aq", f"--filter=name={lab.folder.name}-worker").split()) == count
        assert len(lab("ps", "-q", "worker").stdout.split()) == count
        assert len(lab("ps", "-q").stdout.split()) == count + 1


@pytest.mark.long
def test_a_name_finds_the_replicas_of_an_up_with_another_variable(lab):
    write_services(lab, worker=SERVER | {"scale": "${WORKERS:-1}"})
    lab("up", "--set=WORKERS=2")
    assert len(lab("ps", "-q", "worker").stdout.split()) == 2
    lab("exec", "worker", "true")
    lab("stop", "worker")
    assert lab("ps", "-q").stdout == ""
    lab("down", "worker")
    assert lab("ps", "-aq").stdout == ""


@pytest.mark.long
def test_commands_say_where_they_differ_from_compose(lab):
    dependency = {"db": {"condition": "service_started", "restart": True}}
    write_services(lab, db=SERVER, web=SERVER | {"depends_on": dependency})
    lab("up")
    said = lab("restart", "--timeout=30", "db").stderr
    assert "does not restart web" in said
    assert "--timeout limits the start" in said
    assert "unlike Compose" not in lab("restart").stderr
    listed = lab("ps", "db").stdout
    assert ("db" in listed, "web" in listed) == (True, False)
    assert "FG0408" in lab("ps", "nobody", check=2).stderr
    assert "FG0408" in lab("ps", "-q", "nobody", check=2).stderr
    lab("stop", "web")
    assert (lab("ps", "-q", "web").stdout, len(lab("ps", "-aq", "web").stdout.split())) == ("", 1)
