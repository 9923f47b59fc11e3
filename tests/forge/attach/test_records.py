"""The decisions about an attachment that need no engine: names, jobs, opt-in faults, and what is refused."""

import inspect
import re
from dataclasses import replace

import pytest

from forge.api import open_lab
from forge.app import lab as labs
from forge.app.reconcile.desired import load_desired_state
from forge.app.run_options import DEFAULTS
from forge.cli.attached import _COMPOSE_VERBS, _WITH_LOOKUP, _WITHOUT_LOOKUP
from forge.cli.command_table import CommandTable
from forge.cli.main import run
from forge.errors import UsageError
from forge.plan.attachment import Attachment, ProjectContainer, address_changes, merged_containers
from forge.plan.faults.records import ContainerRun, Fault, FaultMode
from forge.plan.interfaces.host import Host
from forge.plan.resources import PortBinding
from forge.state import attachments
from forge.state.model import State
from forge.state.store import StateStore
from forge.sweep.selection import Experiment, OptIn, requests_for_more, select
from tests import reference


def container(service, number=1, **fields):
    fields = {"name": "", "id": f"{service}{number}", "container_name": "c", "image": "i"} | fields
    return ProjectContainer(service=service, number=number, **fields)


def names(containers):
    return [one.name for one in containers]


@pytest.mark.parametrize(
    ("found", "with_faults", "expected"),
    [
        pytest.param([("web", 1)], (), ["web"], id="one replica"),
        pytest.param([("web", 2), ("web", 1)], (), ["web-1", "web-2"], id="scaled up"),
        pytest.param([("web", 1), ("web", 2)], ["web"], ["web", "web-2"], id="scaled up during a fault"),
        pytest.param([("web", 2)], ["web"], ["web-2"], id="another replica does not inherit a fault"),
        pytest.param([("My_DB", 1), ("my-db", 1)], (), ["my-db", "my-db-1"], id="two services, one label"),
    ],
)
def test_the_names_of_containers(found, with_faults, expected):
    known = [container("web", name="web")]
    assert names(merged_containers(known, [container(*one) for one in found], with_faults)) == expected


@pytest.mark.parametrize(
    ("was_job", "has_exited", "is_awaited", "is_job"),
    [
        pytest.param(None, True, False, True, id="first seen completed"),
        pytest.param(None, False, False, False, id="first seen running"),
        pytest.param(False, True, False, False, id="a server that has exited with 0"),
        pytest.param(True, False, False, True, id="a job that runs again"),
        pytest.param(None, False, True, True, id="another service awaits its completion"),
    ],
)
def test_what_counts_as_a_job(was_job, has_exited, is_awaited, is_job):
    known = [] if was_job is None else [container("seed", name="seed", id="older", is_job=was_job)]
    condition = "completed" if is_awaited else "started"
    found = [container("seed", is_job=has_exited), container("web", depends_on={"seed": condition})]
    assert merged_containers(known, found, ())[0].is_job == is_job


@pytest.mark.parametrize(
    ("condition", "is_job", "presumed"),
    [("healthy", False, []), ("started", True, ["db"]), ("completed", True, [])],
)
def test_a_stopped_container_is_presumed_a_job_only_if_no_dependent_says_what_it_is(
    condition, is_job, presumed
):
    found = [container("db", is_job=True), container("web", depends_on={"db": condition})]
    attachment = Attachment("shop", "id", "/shop", "docker", "", containers=merged_containers([], found, ()))
    assert (attachment.container("db").is_job, attachment.presumed_jobs) == (is_job, presumed)


def test_the_owner_of_a_sidecars_network():
    found = [container("vpn"), container("web", network_mode="container:vpn1")]
    attachment = Attachment("shop", "id", "/shop", "docker", "", containers=merged_containers([], found, ()))
    assert attachment.network_owners == {"web": "vpn"}


def test_a_stopped_container_keeps_its_address_and_a_restarted_one_reports_the_change():
    def web(address, port):
        return container(
            "web", name="web", networks={"n": address}, ports=(PortBinding("0.0.0.0", port, 80),)
        )

    running = web("172.18.0.4", 32768)
    assert merged_containers([running], [web("", 0)], ()) == (running,)
    assert address_changes(running, running) == []
    assert address_changes(running, web("172.18.0.2", 32769)) == [
        "web came back at 172.18.0.2 instead of 172.18.0.4",
        "web came back on the host port 32769 instead of 32768",
    ]


def experiments(has_row):
    found = []
    for name in ("web", "db"):
        found.append(Experiment("pause", f"service/{name}", name))
        loss = "tmpfs" if name == "db" else ""
        found.append(Experiment("kill", f"service/{name}", name, loss, opt_in=OptIn("ask", has_row)))
    return found


@pytest.mark.parametrize(
    ("arguments", "killed", "more"),
    [
        ([], [], ["kill:*"]),
        (["web"], [], ["kill:web"]),
        (["*:*"], [], ["kill:*"]),
        (["pause:*"], [], []),
        (["kill:*"], ["web"], []),
        (["*", "kill:web"], ["web"], ["kill:*"]),
        (["kill:db"], ["db"], []),
    ],
    ids=str,
)
@pytest.mark.parametrize("has_row", [True, False])
def test_an_opt_in_fault_runs_only_if_an_argument_names_it(arguments, killed, more, has_row):
    kills = [one for one in select(experiments(has_row), arguments, (), ()) if one.fault == "kill"]
    assert [one.label for one in kills if not one.skip_reason] == killed
    assert requests_for_more(experiments(has_row), arguments, ()) == more
    if not arguments:
        assert len(kills) == (2 if has_row else 0)


@pytest.fixture
def attached(tmp_path, monkeypatch):
    """A folder that is attached to a project on an engine that does not exist."""
    folder = tmp_path / "shop"
    folder.mkdir()
    monkeypatch.chdir(folder)
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "xdg"))
    monkeypatch.setenv("DOCKER_HOST", f"unix://{tmp_path}/no.sock")
    web = container("web", name="web")
    attachment = Attachment(
        "shop", "id", str(folder), "docker", f"unix://{tmp_path}/no.sock", containers=(web,)
    )
    state_dir = attachments.state_dir_of(folder)
    StateStore(state_dir).write(State(attachment.owner, runtime="docker"))
    attachments.write(state_dir, attachment)
    return labs.find(labs.LabOptions())


@pytest.mark.parametrize(
    ("command", "advice"),
    [
        ("up", "docker compose up -d --wait"),
        ("up --name copy", "docker compose up -d --wait"),
        ("down -v", "docker compose down"),
        ("run web", "docker compose run"),
        ("build", "docker compose build"),
        ("service stop web", "docker compose stop"),
        ("suspend", "docker compose pause"),
        ("stack apply dev", "docker compose"),
        ("cluster delete dev", "docker compose"),
    ],
)
def test_a_command_that_changes_a_lab_names_the_users_tool(attached, capsys, command, advice):
    assert command.split()[0] in CommandTable()
    assert run(command.split()) == 2
    error = capsys.readouterr().err
    assert "FG0971" in error
    assert f"use `{advice}`" in error
    assert list(attached.root.iterdir()) == []


def test_the_planner_and_the_api_refuse_an_attachment(attached):
    state = attached.state()
    lab = open_lab()
    for change in (
        lambda: load_desired_state(attached, state, DEFAULTS.factories(attached, state.owner), print),
        lab.up,
        lab.down,
        lambda: lab.start("web"),
        lambda: lab.stop("web"),
    ):
        with pytest.raises(UsageError, match="attached to the Compose project shop"):
            change()


def test_the_host_of_an_attachment_can_create_and_remove_nothing(attached):
    host = labs.open_host("docker", attached.state_dir)
    methods = [name for name, _ in inspect.getmembers(Host, inspect.isfunction)]
    changing = [name for name in methods if name.startswith(("create_", "remove_", "ensure_", "run_"))]
    assert len(changing) >= 9
    for name in changing:
        with pytest.raises(UsageError, match="create or remove"):
            getattr(host, name)()


def test_another_engine_is_refused_so_that_no_fault_is_forgotten(attached, monkeypatch, capsys):
    fault = Fault("service/web", FaultMode.PAUSE, 1.0, container=ContainerRun("web1", 2.0))
    attached.store.write(replace(attached.state(), faults=(fault,)))
    monkeypatch.setenv("DOCKER_HOST", f"unix://{attached.root}/other.sock")
    assert run(["detach"]) == 2
    assert "FG0972" in capsys.readouterr().err
    assert attached.state().faults == (fault,)


def test_detach_without_a_fault_needs_no_engine(attached):
    assert run(["detach"]) == 0
    assert not attached.state_dir.exists()
    assert run(["detach"]) == 0


def test_every_command_that_an_attached_folder_knows_exists():
    commands = re.findall(r"(?m)^## praxis-forge (.+)$", reference.page("commands"))
    known = {*_WITHOUT_LOOKUP, *_WITH_LOOKUP, *_COMPOSE_VERBS}
    assert known - set(commands) == set()


@pytest.mark.parametrize(("after", "expected"), [((3000, 80), []), ((3001, 80), ["3001 instead of 3000"])])
def test_a_port_that_is_published_twice_has_not_moved(after, expected):
    def published(*hosts):
        ports = tuple(PortBinding("", host, 80) for host in hosts)
        return ProjectContainer("web", "web", 1, "id", "shop-web-1", "nginx", ports=ports)

    changes = address_changes(published(3000, 80), published(*after))
    assert changes == [f"web came back on the host port {text}" for text in expected]
