"""Forge injects faults into a project that real Compose runs, and leaves the project as it was."""

import json
import signal
import sys
from contextlib import contextmanager, suppress

import httpx
import pytest

from forge.api import open_lab
from forge.app.attach.lookup import mentioned_names
from forge.state import attachments
from tests.forge.kit.compose import BOX, HEAD, DockerLab, box_image, compose_environ, write_files
from tests.kit.docker_engine import new_name
from tests.kit.eventually import eventually

pytestmark = pytest.mark.docker

SECRET = "canary-7x-91"
COMPOSE = f"""
x-box: &box
  image: {BOX}
  init: true
  stop_grace_period: 1s
  command: [sh, -c, 'echo "started with $$TOKEN"; exec httpd -f -h /etc']
services:
  front:
    <<: *box
    networks: [outer]
    ports: ["127.0.0.1::80"]
    environment: {{TOKEN: {SECRET}, BACKENDS: "http://app:80,my_db"}}
  app:
    <<: *box
    networks: [outer, inner]
    deploy: {{replicas: 2}}
  my_db:
    <<: *box
    networks: [outer, inner]
    restart: always
    volumes: ["data:/data"]
    healthcheck: {{test: [CMD, wget, -qO/dev/null, "http://127.0.0.1/passwd"], interval: 1s, retries: 30}}
  sidecar:
    <<: *box
    command: [httpd, -f, -p, "81", -h, /etc]
    network_mode: service:my_db
  seed:
    <<: *box
    command: ["true"]
    networks: [inner]
    profiles: [seed]
networks: {{outer: {{}}, inner: {{internal: true}}}}
volumes: {{data: {{}}}}
"""
GET = "timeout 1 wget -Y off -qO/dev/null"
QUICK = ("--hold=1s", "--rest=500ms", "--recovery=10s", "--rate=5", "--request-timeout=1s")


class Project(DockerLab):
    def compose(self, *arguments):
        return self.docker("compose", *arguments)

    def inspect(self, container):
        return json.loads(self.docker("inspect", f"{self.folder.name}-{container}"))[0]

    def state(self, container):
        return self.inspect(container)["State"]["Status"]

    def addresses(self, container):
        return [one["IPAddress"] for one in self.inspect(container)["NetworkSettings"]["Networks"].values()]

    def reaches(self, caller, container, port=80):
        """Return whether a caller gets an answer at each of the container's addresses."""
        calls = [
            f"({GET} {address}:{port}/passwd && echo yes || echo no) &"
            for address in self.addresses(container)
        ]
        return {answer == "yes" for answer in self.shell(caller, " ".join(calls) + " wait").split()}

    def fingerprint(self):
        """Return the project's container ids, restart policies, volumes and data."""
        containers = json.loads(self.docker("inspect", *self.compose("ps", "-aq").split()))
        settings = {one["Id"]: (one["HostConfig"]["RestartPolicy"], one["Mounts"]) for one in containers}
        return settings, self.docker("volume", "ls", "-q", f"-fname={self.folder.name}"), self.row()

    def row(self):
        return self.shell("my_db-1", "cat /data/row")

    def lapses(self):
        return [fault.get("lapsed") for fault in self.data("status", check=None)["faults"]]


@contextmanager
def running_project(docker, home):
    box_image(docker)
    env = {"XDG_STATE_HOME": str(home / "xdg"), **docker.environ(), **compose_environ(home / "client")}
    project = Project(home / new_name(), env, 240)
    write_files(project.folder, {"compose.yaml": COMPOSE})
    try:
        project.compose("up", "-d", "--wait")
        project.shell("my_db-1", "echo kept >/data/row")
        yield project
    finally:
        project("detach", check=None)
        project.compose("--profile=seed", "down", "-v", "-t0")


@pytest.fixture(scope="module")
def shared(docker, tmp_path_factory):
    with running_project(docker, tmp_path_factory.mktemp("attach")) as project:
        yield project


@pytest.fixture
def project(shared):
    """The shared project, attached. A test must leave its containers, volumes and data as they were."""
    before = shared.fingerprint()
    shared("attach")
    yield shared
    shared("detach")
    assert shared.fingerprint() == before
    assert {shared.state(name) for name in ("front-1", "app-1", "app-2", "my_db-1", "sidecar-1")} == {
        "running"
    }
    assert [path.name for path in shared.folder.iterdir() if path.is_file()] == ["compose.yaml"]


@pytest.fixture
def own_project(docker, tmp_path):
    """A project that the test may change."""
    with running_project(docker, tmp_path) as project:
        project("attach")
        yield project


def test_status_logs_and_the_bundle(project, tmp_path):
    status = project.data("status")
    assert [row["name"] for row in status["resources"]] == ["app-1", "app-2", "front", "my-db", "sidecar"]
    assert f"started with {SECRET}" in project("logs", "front").stdout
    project("export", "logs", str(tmp_path / "bundle"))
    assert "started with" in (tmp_path / "bundle/services/front.log").read_text()
    stored = [*(tmp_path / "bundle").rglob("*"), *(project.folder.parent / "xdg").rglob("*")]
    assert [path for path in stored if path.is_file() and SECRET.encode() in path.read_bytes()] == []


def test_halted_containers_stay_down_and_come_back_with_their_addresses_and_sidecars(project):
    addresses = {name: project.addresses(name) for name in ("app-1", "app-2", "my_db-1")}
    project("fault", "kill", "my_db", "app-2")
    project("fault", "stop", "app-1")
    project("fault", "pause", "front")
    states = [project.state(name) for name in ("my_db-1", "app-2", "app-1", "front-1")]
    assert states == ["exited", "exited", "exited", "paused"]
    assert "killed (fault)" in project("status").stdout

    assert "sidecar was restarted too" in project("fault", "restore", "--all").stderr
    assert project.inspect("my_db-1")["State"]["Health"]["Status"] == "healthy"
    assert project.reaches("app-1", "my_db-1", 81) == {True}
    # Both networks hand out the lowest free address, and Compose may have filled them in different orders.
    assert {name: project.addresses(name)[0] for name in addresses} == {n: a[0] for n, a in addresses.items()}


def test_a_partition_from_this_machine_holds_on_every_network_and_published_port(project):
    published = project("service", "port", "front", "80").stdout.strip()
    addresses = [published, *project.addresses("front-1"), *project.addresses("my_db-1")]

    def answers(address, timeout_s):
        with suppress(httpx.TimeoutException):
            return httpx.get(f"http://{address}/passwd", trust_env=False, timeout=timeout_s).is_success
        return False

    project("fault", "partition", "front", "my-db", "--peer", "host")
    assert [address for address in addresses if answers(address, 0.3)] == []
    assert project.reaches("app-1", "my_db-1") == project.reaches("app-1", "front-1") == {True}
    assert not any(project.lapses())
    project("fault", "restore", "--all")
    assert all(answers(address, 30) for address in addresses)


def test_a_partition_holds_on_every_network_and_for_later_containers(project):
    project("fault", "partition", "my-db", "--peer", "app-1")
    assert project.reaches("app-1", "my_db-1") == project.reaches("my_db-1", "app-1") == {False}
    assert project.reaches("app-2", "my_db-1") == {True}

    project("fault", "partition", "front")
    one_off = ("run", "--rm", "--no-deps", "app", "sh", "-c", f"{GET} front/passwd && echo yes || echo no")
    assert project.compose(*one_off) == "no"
    address = project("service", "port", "front", "80").stdout.strip()
    assert httpx.get(f"http://{address}/passwd", trust_env=False).is_success

    assert "uses the network of my-db" in project("fault", "partition", "sidecar", check=2).stderr
    project("fault", "restore", "--all")
    assert project.reaches("app-1", "my_db-1") == project.reaches("app-1", "front-1") == {True}


@pytest.mark.parametrize("fault", [("delay", "--by=2s"), ("loss", "--percent=99.99")], ids=lambda one: one[0])
def test_delay_and_loss(project, fault, monkeypatch):
    for name, value in project.env.items():
        monkeypatch.setenv(name, value)
    if reason := open_lab(project.folder).fault.why_no_netem():
        assert "sch_netem" in project("fault", *fault, "my-db", check=7).stderr
        pytest.skip(reason)
    project("fault", *fault, "my-db")
    assert project.reaches("app-1", "my_db-1") == {False}


def sweep(project, *arguments, check):
    report = project.folder.parent / "report"
    done = project("fault", "sweep", f"--report={report}", *QUICK, *arguments, check=check)
    rows = json.loads((report / "sweep.json").read_text())["faults"]
    return done.stdout, {row["name"]: row["outcome"] for row in rows}


def test_a_sweep_kills_only_on_request_and_follows_an_automatic_port(project):
    started = project.inspect("front-1")["State"]["StartedAt"]
    output, rows = sweep(project, "--url=http://front/passwd", "pause:front", "kil?:front", check=6)
    assert rows == {"pause:front": "down", "kill:front": "skipped"}
    assert "fault sweep pause:front 'kil?:front' kill:front --url http://front/passwd" in output
    assert project.inspect("front-1")["State"]["StartedAt"] == started

    output, rows = sweep(project, "--url=http://front/passwd", "kill:front", "--expect=front", check=0)
    assert rows == {"kill:front": "down"}
    assert "front came back on the host port" in output


@pytest.mark.long
def test_a_sweep_learns_which_services_a_client_names(project, monkeypatch):
    for name, value in project.env.items():
        monkeypatch.setenv(name, value)
    mentioned = mentioned_names(attachments.read(attachments.state_dir_of(project.folder)))
    assert (mentioned["front"], mentioned["app-1"]) == ({"app", "my_db"}, set())


def test_a_killed_sweep_leaves_no_container_paused(project):
    arguments = ("fault", "sweep", "--url=http://front/passwd", "--hold=5m", "--rest=500ms", "pause:app-1")
    with project.running(*arguments) as process:
        eventually(lambda: project.state("app-1"), lambda state: state == "paused", 120)
        process.send_signal(signal.SIGKILL)
    eventually(lambda: project.data("fault", "list")["faults"], lambda faults: not faults, 120)


TESTS = """
import subprocess, urllib.request

def get(lab):
    return urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://{lab.address('front')}/passwd", timeout=5)

def test_passes(lab):
    with lab.traffic(lambda: get(lab).close()) as traffic, lab.fault.pause("app-1"):
        traffic.wait(3)
    traffic.assert_no_failures()

def test_compose_ends_the_fault(lab):
    with lab.fault.kill("app-2"):
        subprocess.run(["docker", "compose", "up", "-d"], check=True)

def test_leaves_a_fault(lab):
    lab.fault.pause("app-1")
"""


def test_pytest_and_test(project):
    write_files(project.folder, {"tests/test_shop.py": TESTS, "tests/pytest.ini": ""})
    argv = (sys.executable, "-m", "pytest", "-q", "-rf", "--forge-report=../report", "tests")
    done = project("test", "--logs=../logs", "--", *argv, check=1)
    assert "1 failed, 2 passed" in done.stdout
    assert "service/app-2 was started again outside Forge" in done.stdout

    project("fault", "pause", "app-1")
    unpause = ("docker", "compose", "restart", "app")
    assert "FG0974" in project("test", "--logs=../logs", "--", *unpause, check=6).stderr


def test_the_attachment_survives_compose_and_never_touches_a_successor(own_project):
    project = own_project
    project("fault", "partition", "app-1")
    project("fault", "pause", "front")
    project.compose("unpause", "front")
    project.compose("up", "-d", "--force-recreate", "--scale=app=3", "front", "app")
    project.compose("pause", "front")
    assert project.lapses() == [
        f"the container of service/{name} was replaced" for name in ("app-1", "front")
    ]
    project("fault", "restore", "--all")
    assert project.state("front-1") == "paused"
    assert project.reaches("app-2", "app-1") == {True}
    assert "unpause front`" in project("fault", "sweep", "--command=true", check=6).stderr

    project("fault", "kill", "app-3")
    project.compose("down")
    assert "has no containers" in project("status", check=6).stdout
    project("fault", "restore", "--all")
    assert project.compose("ps", "-aq") == ""
    project.compose("--profile=seed", "up", "-d")
    eventually(lambda: project.state("seed-1"), lambda state: state == "exited")
    eventually(lambda: project("status", check=None).returncode, lambda code: code == 0)

    project.docker("stop", f"{project.folder.name}-app-2")
    refusal = project("fault", "sweep", "--command=true", check=6).stderr
    assert f"run `docker compose -p {project.folder.name} start app`" in refusal
    assert f"-p {project.folder.name} rm SERVICE`" in refusal


@pytest.mark.long
def test_a_worker_that_was_stopped_at_attach_is_not_left_out_silently(own_project):
    project = own_project
    worker = {"image": BOX, "command": ["sh", "-c", "trap 'exit 0' TERM; touch /ready; sleep 9999 & wait"]}
    write_files(project.folder, {"compose.override.yaml": json.dumps({"services": {"worker": worker}})})
    project.compose("up", "-d", "worker")
    project.shell("worker-1", "until test -e /ready; do sleep 0.1; done")
    project.compose("stop", "worker")
    output, _ = sweep(project, "--url=http://front/passwd", "pause:app-1", check=0)
    assert "left alone as jobs: worker" in output

    project.compose("start", "worker")
    refusal = project("fault", "sweep", "--command=true", "--recovery=1s", check=6).stderr
    assert "jobs or servers: worker" in refusal

    project("detach")
    project("attach")
    output, rows = sweep(project, "--url=http://front/passwd", "pause:worker", check=0)
    assert rows == {"pause:worker": "unaffected"}
    assert "left alone as jobs" not in output


@pytest.mark.long
def test_the_choice_of_a_project(own_project, tmp_path):
    project, name = own_project, own_project.folder.name
    elsewhere = Project(tmp_path / "elsewhere", project.env)
    elsewhere.folder.mkdir()
    assert f"{name} (running), from {project.folder}" in elsewhere("attach", check=2).stderr
    assert f"is attached in {project.folder}" in elsewhere("attach", name, check=2).stderr
    project("detach")

    project.compose("-p", f"{name}-trial", "up", "-d", "front")
    try:
        assert "2 running Compose projects" in project("attach", check=2).stderr
        assert [one["name"] for one in project.data("attach", f"{name}-trial")["services"]] == ["front"]
        assert "detach` first" in project("attach", name, check=2).stderr
        project("detach")
    finally:
        project.compose("-p", f"{name}-trial", "down", "-t0")

    lab = HEAD % new_name() + f"spec: {{services: [{{name: web, image: {BOX}}}]}}\n"
    write_files(project.folder, {"forge.yaml": lab})
    project("up", "--runtime=docker")
    try:
        assert "use `docker attach`" in project("attach", "web", check=2).stderr
        assert "is up in this folder" in project("attach", check=2).stderr
    finally:
        project("down")
    project("attach")


@pytest.mark.long
def test_a_timer_and_the_page(project, monkeypatch):
    for name, value in project.env.items():
        monkeypatch.setenv(name, value)
    project("fault", "pause", "app-1", "--for=1s")
    eventually(lambda: project.data("fault", "list")["faults"], lambda faults: not faults, 60)
    with open_lab(project.folder) as lab:
        monitor = lab.monitor()
        snapshot = eventually(
            lambda: monitor.snapshot(5), lambda one: {i.health for i in one.items} == {"healthy"}
        )
        assert (snapshot.phase, snapshot.notices, len(snapshot.items)) == ("up", (), 5)
        log = monitor.log("service/front").text
    assert "started with" in log
    assert SECRET not in log
