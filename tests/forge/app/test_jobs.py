"""A job is declared or seen, and never guessed."""

from dataclasses import replace

import pytest

from forge.app import services
from forge.app.live_services import services_to_remove
from forge.app.status import status
from forge.errors import ForgeError
from forge.host.system.cpu_waits import cpu_wait_s, pod_cpu_wait_s
from forge.plan.readiness.crashes import ServiceRun, crashes, unexplained_exits
from forge.render.plan import counts
from forge.render.status import status_lines
from forge.render.style import Style
from tests.forge.kit.compose import write_files
from tests.forge.kit.fake_host import FakeHost
from tests.forge.kit.fake_lab import FakeLab, file

pytestmark = pytest.mark.slow

COMPOSE = "composeDefaults: true"
CHECK = "healthCheck: {type: exec, command: [ok]}"
ENDS = "args: [exit, '0']"


@pytest.fixture
def lab(tmp_path, brief_uptime):
    return FakeLab(tmp_path)


def look(lab):
    return status(lab.lab, print, lab.request)


def runs_again(lab, **options):
    before = lab.machine.containers["lab-a"].pid
    assert lab.up(replace(lab.request, **options))[1].is_complete
    return lab.machine.containers["lab-a"].pid != before


@pytest.mark.parametrize(
    ("fields", "is_ok", "is_started"),
    [
        (COMPOSE, False, True),
        (f"{COMPOSE}, {CHECK}", False, True),
        ("job: false", False, True),
        (f"{COMPOSE}, {ENDS}", True, True),
        (f"{COMPOSE}, {ENDS}, job: true", True, False),
        (f"{ENDS}, {CHECK}, ports: [80], job: true", True, False),
        (ENDS, True, False),
    ],
)
def test_what_follows_an_exit_with_0(lab, fields, is_ok, is_started):
    lab.write(file(f"name: a, {fields}"))
    assert lab.up()[1].is_complete
    lab.machine.containers["lab-a"].has_exited = True
    assert (look(lab).ok, runs_again(lab)) == (is_ok, is_started)


@pytest.mark.parametrize("job", ["true", "false"])
def test_an_unknown_exit_is_named_until_a_line_settles_it(lab, job):
    lab.write(file("name: a"))
    lab.up()
    before = {"a": ServiceRun(look(lab).rows[-1].live)}
    lab.machine.containers["lab-a"].has_exited = True
    after = {"a": ServiceRun(look(lab).rows[-1].live)}
    assert (unexplained_exits(before, after), crashes(before, after)) == (["a"], {})
    assert not runs_again(lab)
    plan, outcome = lab.up()
    assert counts(plan) == "Nothing to apply. No longer running: service/a."
    assert "`job: true`" in outcome.not_ready["service/a"]
    assert "`job: false`" in status_lines(look(lab), 0, Style(), 200)[-1]
    lab.write(file(f"name: a, job: {job}"))
    assert runs_again(lab) == (job == "false")
    assert counts(lab.up()[0]).startswith("No changes")


def test_a_save_repeats_no_one_off_of_compose(lab):
    lab.write(file(f"name: a, {COMPOSE}, {ENDS}"))
    lab.up()
    assert not runs_again(lab, repeats_one_offs=False)


def fail_from_the_next_start(lab, monkeypatch):
    start = FakeHost.start_service

    def start_and_fail(*arguments, **options):
        lab.machine.containers["lab-a"].exits_with = 1
        return start(*arguments, **options)

    monkeypatch.setattr(FakeHost, "start_service", start_and_fail)


@pytest.mark.parametrize("ends_during_up", [True, False])
def test_a_one_off_that_works_only_once_fails_no_plain_up(lab, monkeypatch, ends_during_up):
    one_off = f"name: a, {COMPOSE}, {ENDS if ends_during_up else 'args: [serve]'}"
    lab.write(file(one_off) + "  wait: true\n")
    lab.up()
    lab.machine.containers["lab-a"].has_exited = True
    fail_from_the_next_start(lab, monkeypatch)
    for _ in range(2):
        lab.notes.clear()
        assert runs_again(lab)
        assert "failed when it ran again" in lab.notes[-1]
        assert look(lab).rows[-1].drift[0].startswith("exited with 1 when it ran again")
        assert lab.up(replace(lab.request, wait=True))[1].failed
    assert not runs_again(lab, repeats_one_offs=False)
    assert services.start(lab.lab, ["a"], lab.listener, lab.cancel, lab.request)[1].failed
    lab.write(file(f"{one_off}, job: true"))
    assert not runs_again(lab, wait=True)
    assert (look(lab).ok, look(lab).rows[-1].live.phase) == (True, "failed")


def test_an_edited_one_off_must_succeed(lab):
    lab.write(file(f"name: a, {COMPOSE}, {ENDS}"))
    lab.up()
    lab.write(file(f"name: a, {COMPOSE}, args: [exit, '1']"))
    assert lab.up()[1].failed
    assert lab.up()[1].failed


@pytest.mark.parametrize("ports", [{5432}, None], ids=["it listens", "nothing tells"])
def test_a_stopped_server_is_no_one_off(lab, monkeypatch, ports):
    lab.machine.listening["a"] = ports
    lab.write(file(f"name: a, {COMPOSE}"))
    lab.up()
    lab.machine.containers["lab-a"].has_exited = True
    assert runs_again(lab, repeats_one_offs=False)
    lab.machine.containers["lab-a"].has_exited = True
    fail_from_the_next_start(lab, monkeypatch)
    assert lab.up()[1].failed


def test_up_names_a_job_that_compose_would_repeat(lab):
    lab.write(file(f"name: a, {COMPOSE}, {ENDS}, job: true, dependsOn: [db]", "name: db"))
    lab.up()
    assert not runs_again(lab)
    assert "`praxis-forge service start JOB`" in lab.notes[-1]
    services.stop(lab.lab, ["db"], lab.listener, open_host=lab.open_host)
    assert not runs_again(lab)
    assert lab.notes[-1].startswith("warning: service/db has started anew, but the job a has not")


def test_a_replicated_service_restarts_by_its_name(lab):
    lab.write(file("name: app-1", "name: app-2", "name: app-db"))
    lab.up()
    plan, _ = services.restart(lab.lab, ["app"], lab.listener, lab.cancel, lab.request)
    assert {action.change.key.name for action in plan.actions} == {"app-1", "app-2"}


def test_a_numbered_service_is_no_replica_of_one_that_is_absent(lab):
    lab.write(file("name: db, autoStart: false", "name: db-2", "name: postgres-16"))
    lab.up()
    assert services.existing(lab.lab, ["db"]) == []
    with pytest.raises(ForgeError, match="no service called 'db'"):
        services.stop(lab.lab, ["db"], lab.listener, open_host=lab.open_host)
    assert services_to_remove(lab.lab, ["db", "service/db-2"], ["db-2", "postgres-16"]) == ["db-2"]
    with pytest.raises(ForgeError, match="no service called 'postgres'"):
        services_to_remove(lab.lab, ["postgres"], ["db-2", "postgres-16"])


def test_a_set_up_container_may_end_after_its_check(lab):
    lab.write(file(f"name: a, args: [set-up], {COMPOSE}, {CHECK}", "name: b, dependsOn: [a]"))
    assert lab.up()[1].is_complete
    assert "service/a has passed its health check and exited with 0" in lab.notes[-1]
    assert runs_again(lab)
    assert look(lab).ok


@pytest.mark.parametrize(
    "fields", [f"{ENDS}, {COMPOSE}", f"args: [set-up], {COMPOSE}, ports: [80]", "args: [set-up]"]
)
def test_any_other_exit_with_a_health_check_fails_and_says_why(lab, fields):
    lab.write(file(f"name: a, {CHECK}, {fields}"))
    (error,) = lab.up()[1].failed.values()
    assert "`job: true`" in error.hint
    assert not look(lab).ok


def test_up_waits_for_the_end_of_a_declared_job(lab):
    lab.write(file("name: a, job: true, args: [exit, '3', '0.2']"))
    assert [error.why for error in lab.up()[1].failed.values()] == ["exited with 3"]


@pytest.mark.parametrize("fields", ["job: false", "job: true, restart: always"])
def test_a_contradiction_is_refused(lab, fields):
    lab.write(file(f"name: a, {fields}", "name: b, dependsOn: {a: {condition: completed}}"))
    with pytest.raises(ForgeError) as refused:
        lab.up()
    assert any("job" in problem.message for problem in refused.value.problems)


@pytest.mark.parametrize(("age_s", "waited_s", "is_ok"), [(10, 0, True), (10, 27, False), (40, 39, True)])
def test_waiting_for_a_cpu_is_not_staying_up(lab, monkeypatch, age_s, waited_s, is_ok):
    lab.write(file("name: a"))
    lab.up()
    monkeypatch.delenv("FORGE_MIN_UPTIME")
    lab.machine.cpu_wait_s = waited_s
    lab.machine.containers["lab-a"].restarts = 3
    lab.machine.containers["lab-a"].started_wall -= age_s
    assert look(lab).ok == is_ok


def test_a_masters_wait_adds_to_that_of_its_slowest_worker(tmp_path):
    for pid, children in ((1, "2 3 4"), (2, ""), (3, "")):
        write_files(
            tmp_path / str(pid), {"schedstat": f"9 {pid}000000000 9", f"task/{pid}/children": children}
        )
    assert cpu_wait_s(1, tmp_path) == 4


@pytest.mark.parametrize(
    ("pod", "container", "expected"),
    [
        pytest.param("a-1", "app", 2, id="a running container"),
        pytest.param("a-1", "gone", float("inf"), id="one that has exited, which the kubelet has yet to say"),
        pytest.param("b-2", "far", 0, id="a pod on another machine"),
    ],
)
def test_a_pods_wait_is_found_by_its_cgroup(tmp_path, pod, container, expected):
    for pid, name in ((1, "pause"), (2, "app")):
        files = {"schedstat": f"9 {pid}000000000 9", f"task/{pid}/children": ""}
        cgroup = f"0::/kubelet-kubepods-poda_1.slice/cri-containerd-{name}.scope"
        write_files(tmp_path / str(pid), files | {"cgroup": cgroup})
    assert pod_cpu_wait_s(pod, container, tmp_path) == expected


@pytest.mark.parametrize(
    ("fields", "warns"), [("job: true", True), (f"job: true, {ENDS}", False), ("job: false", False)]
)
def test_service_start_says_when_it_leaves_a_job_running(lab, fields, warns):
    lab.write(file(f"name: a, {fields}"))
    assert services.start(lab.lab, ["a"], lab.listener, lab.cancel, lab.request)[1].is_complete
    assert any("still running" in note for note in lab.notes) == warns
