"""What a sweep refuses, ends and deletes, on a machine in memory."""

import json
from dataclasses import replace
from functools import partial

import pytest

from forge.app import services, stop
from forge.app.services import stop as stop_services
from forge.errors import Unhealthy, UsageError
from forge.fault_run.discard import discard
from forge.fault_run.error_lines import error_lines
from forge.fault_run.reset import ResetMethod
from forge.fault_run.rounds import Rounds
from forge.plan.data_safety.folders import FolderWriter
from forge.plan.faults.records import FaultTarget, TargetType
from forge.plan.values import Key
from tests.forge.kit.compose import write_files
from tests.forge.kit.fake_adapters import FakeClusterLab
from tests.forge.kit.fake_host import FakeHost
from tests.forge.kit.fake_lab import HEAD, FakeLab

SERVER = {"job": False}
DB = SERVER | {"volumes": ["rows:/data"]}
ONE_OFF = {"args": ["exit", "0"], "dependsOn": ["db"]}
SEED = ONE_OFF | {"job": True}
EDITED = {"env": {"A": "1"}}


class Host(FakeHost):
    """Also tells a container's tmpfs."""

    def _observe(self, thing):
        return replace(
            super()._observe(thing), tmpfs=("/tmp", "/data") if thing.key.name == "cache" else ("/tmp",)
        )


class SweptLab(FakeLab):
    def open_host(self, runtime, _):
        return Host(self.machine, runtime)

    def declare(self, **services):
        listed = json.dumps([{"name": name, "image": "app:1", **fields} for name, fields in services.items()])
        volumes = "  volumes: [{name: rows, keep: true}]\n" if "rows:" in listed else ""
        self.write(f"{HEAD}{volumes}  services: {listed}\n")

    def begin(self, **options):
        rounds = Rounds(self.lab, self.request, **options)
        rounds.begin(lambda _: None, self.events.append)
        rounds.look_again()
        return rounds

    def refusal(self):
        changes = set()
        self.machine.before = changes.add
        with pytest.raises(UsageError) as refused:
            self.begin()
        error = refused.value
        assert (error.code, error.changed, changes) == ("FG0874", False, set())
        return f"{error} {error.why} {error.hint}"

    def changes_by(self, action):
        changes = set()
        self.machine.before = changes.add
        action()
        return changes


@pytest.fixture
def lab(tmp_path, monkeypatch):
    monkeypatch.setenv("FORGE_MIN_UPTIME", "0.000001")
    monkeypatch.setattr("os.fsync", lambda _: None)
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    made = SweptLab(tmp_path / "lab")
    monkeypatch.setattr("forge.host.engine.host.ContainerHost", lambda *_: Host(made.machine))
    made.machine.listening["web"] = {80}
    return made


def test_a_new_seed_does_not_start_on_a_mounted_folder_of_data(lab):
    write_files(lab.folder, {"data/rows.db": "mine", "src/app.py": ""})
    mounted = SERVER | {"volumes": ["./data:/data"]}
    lab.declare(db=mounted, seed=SEED)
    assert "seed is a job, and may reach the mounted path" in lab.refusal()
    for db, seed in [
        (SERVER | {"volumes": ["./data:/data:ro", "./src:/app"]}, SEED),
        (mounted, SEED | {"autoStart": False}),
    ]:
        lab.declare(db=db, seed=seed)
        assert lab.begin().servers == ["db"]
        lab.down()


def test_only_a_service_that_was_seen_to_complete_counts_as_an_undeclared_job(lab):
    write_files(lab.folder, {"data/rows.db": "mine"})
    lab.declare(db={"volumes": ["./data:/data"]}, worker={"dependsOn": ["db"]}, seed=ONE_OFF)
    lab.begin()
    lab.down()
    refusal = lab.refusal()
    assert ("seed is a job" in refusal, "worker" in refusal) == (True, False)


def test_a_running_lab_is_not_restarted_on_a_folder_that_compose_writes(lab):
    write_files(lab.folder, {"data/rows.db": "mine"})
    lab.declare(db=SERVER | {"volumes": ["./data:/data"]})
    lab.up()
    lab.machine.folder_writers.append(FolderWriter("shop-db-1", str(lab.folder / "data"), project="shop"))
    assert lab.up()[1].is_complete
    with pytest.raises(UsageError, match="your Compose project is using"):
        lab.begin()


def test_a_running_lab_keeps_its_data_from_every_pending_edit(lab):
    cache = SERVER | {"tmpfs": ["/tmp", "/data:size=1m"]}
    services = {"db": SERVER, "seed": SEED, "cache": cache, "web": {}}
    lab.declare(**services)
    lab.up()
    for edit, said in [
        ({"second": SEED}, "second is a job, and may reach what the lab's services already hold"),
        ({"cache": SERVER}, "would delete the tmpfs at /data"),
    ]:
        lab.declare(**services | edit)
        assert said in lab.refusal()
    lab.declare(**services | {"web": EDITED})
    assert "create_service web" in lab.changes_by(lab.begin)
    assert lab.begin().ports() == {"db": set(), "cache": set(), "web": {80}}


def test_an_edit_does_not_empty_a_store_that_saves_nothing(lab):
    redis = SERVER | {"args": ["redis-server", "--save", ""]}
    saving = SERVER | {"args": ["redis-server"]}
    lab.declare(redis=redis, saving=saving)
    lab.up()
    lab.declare(redis=redis, saving=saving | EDITED)
    assert "create_service saving" in lab.changes_by(lab.begin)
    lab.declare(redis=redis | EDITED, saving=saving | EDITED)
    assert "service/redis: its edit would empty it" in lab.refusal()
    lab.up()
    assert not lab.changes_by(lab.begin)


@pytest.mark.parametrize("may_restart", [False, True])
def test_a_running_lab_is_restarted_only_on_request(lab, may_restart):
    lab.declare(db=SERVER, seed=SEED, cache=SERVER | {"tmpfs": ["/data"]})
    lab.up()
    rounds = lab.begin(may_restart=may_restart)
    assert lab.changes_by(rounds.reset) == ({"stop_service db", "start_service db"} if may_restart else set())
    assert rounds.repair_command() == "`praxis-forge service restart db`"


def test_a_seed_that_ends_after_the_baseline_is_not_restarted(lab):
    lab.declare(seed={"composeDefaults": True}, web={"dependsOn": ["seed"]}, worker=SERVER)
    lab.up()
    rounds = lab.begin(may_restart=True)
    for name in ("seed", "worker"):
        lab.machine.containers[f"lab-{name}"].has_exited = True
    assert lab.changes_by(rounds.reset) == {"stop_service web", "start_service web", "start_service worker"}
    assert rounds.repair_command() == "`praxis-forge service restart web worker`"


@pytest.mark.parametrize(("name", "starts"), [("seed", False), ("db", True), ("worker", True)])
def test_the_repair_command_starts_an_exited_dependency_only_if_it_is_a_server(lab, name, starts):
    lab.machine.listening["db"] = {5432}
    fields = {"composeDefaults": True} | (SERVER if name == "worker" else {})
    lab.declare(**{name: fields}, web={"dependsOn": [name]})
    lab.up()
    lab.machine.containers[f"lab-{name}"].has_exited = True

    def restarted(named):
        restart = partial(services.restart, lab.lab, [named], lab.listener, lab.cancel, lab.request)
        return f"start_service {name}" in lab.changes_by(restart)

    assert (restarted("web"), restarted(name)) == (starts, True)


def test_a_crashed_service_with_a_tmpfs_is_part_of_the_mending(lab):
    lab.declare(db=SERVER, cache=SERVER | {"tmpfs": ["/data"]})
    lab.up()
    rounds = lab.begin()
    lab.machine.containers["lab-cache"].exits_with = 1
    assert rounds.repair_command() == "`praxis-forge service restart cache`"


@pytest.mark.parametrize("what", ["edited", "pruned", "rebuilt"])
def test_nothing_that_has_exited_starts_on_a_running_lab(lab, what):
    web = SERVER | {"dependsOn": {"seed": {"condition": "completed"}}}
    services = {"db": DB, "seed": SEED | {"image": "seed:1"}, "web": web, "worker": {}}
    lab.machine.images.add("seed:1")
    lab.declare(**services)
    lab.up()
    lab.machine.containers["lab-worker"].exits_with = 1
    stop_services(lab.lab, ["worker"], lab.listener, open_host=lab.open_host)
    if what == "edited":
        lab.declare(**services | {"seed": SEED | EDITED})
    elif what == "pruned":
        del lab.machine.containers["lab-seed"]
    else:
        lab.machine.image_ids["seed:1"] = "sha256:new"

    def sweep():
        rounds = lab.begin()
        assert rounds.facts.exited == {"seed", "worker"}
        rounds.lab.fault.kill("web")
        rounds.lab.fault.restore()

    assert lab.changes_by(sweep) == {"stop_service web", "start_service web"}
    assert {action.change.key.name for action in lab.up()[0].actions} >= {"seed", "worker"}


@pytest.mark.parametrize(
    ("fields", "code", "refusal"),
    [
        ({}, 1, "service/other exited with 1"),
        ({"job": True, "args": ["exit", "0"]}, 3, "service/other exited with 3"),
        (SERVER, 0, "service/other exited with 0"),
        (SERVER, None, "service/other was removed"),
        ({}, 0, ""),
        ({}, None, ""),
    ],
    ids=[
        "a crash",
        "a failed job",
        "a server's clean exit",
        "a removed server",
        "a late seed",
        "a pruned one",
    ],
)
def test_a_failed_service_stops_the_sweep_until_it_is_started(lab, fields, code, refusal):
    lab.declare(web=SERVER, other=fields)
    lab.up()
    other = lab.machine.containers["lab-other"]
    if code is None:
        del lab.machine.containers["lab-other"]
    elif code:
        other.exits_with = code
    else:
        other.has_exited = True
    if not refusal:
        assert lab.begin().facts.exited == {"other"}
        return
    changes = set()
    lab.machine.before = changes.add
    with pytest.raises(Unhealthy) as refused:
        lab.begin()
    assert (refused.value.code, refused.value.why, changes) == ("FG0940", refusal, set())
    assert "`praxis-forge service start other`" in refused.value.hint


def test_a_failed_repeat_of_a_one_off_is_only_listed(lab):
    lab.declare(db=SERVER, createdb=ONE_OFF | {"composeDefaults": True})
    lab.up()
    lab.machine.containers["lab-createdb"].exits_with = 1
    state = lab.lab.state()
    record = state.resources[Key("service", "createdb")]
    lab.lab.store.write(state.with_record(replace(record, is_repeat=True)))
    assert lab.begin().facts.exited == {"createdb"}


def test_a_broken_row_gets_the_failing_services_errors_masked(lab):
    leaking = {"args": ["say", "error: login hunter22 refused"], "env": {"PASSWORD": "hunter22"}}
    lab.declare(db=SERVER | leaking, web=SERVER)
    logs = lab.begin().logs_since(0.0, 0.0)
    assert error_lines(logs, (), ["db"]) == ["db | error: login *** refused"]


@pytest.mark.parametrize(("db", "repeats"), [(DB, False), (SERVER, True)])
def test_a_stopped_lab_repeats_its_one_offs_unless_it_has_data(lab, db, repeats):
    lab.declare(db=db, seed=ONE_OFF | {"composeDefaults": True})
    lab.up()
    stop.stop(lab.lab, print, lab.cancel, lab.request)
    changes = lab.changes_by(lab.begin)
    assert ("start_service db" in changes, "start_service seed" in changes) == (True, repeats)


def test_only_the_data_that_the_sweep_made_is_discarded(lab):
    lab.declare(db=DB, seed=ONE_OFF)
    rounds = lab.begin()
    assert (rounds.facts.jobs, rounds.await_jobs(0)) == ({"seed"}, set())
    assert {"remove_volume rows", "create_service db", "create_service seed"} <= lab.changes_by(rounds.reset)
    assert not rounds.is_halted
    rounds.facts.jobs.add("db")
    assert rounds.await_jobs(0) == {"db"}

    assert lab.changes_by(lab.begin().reset) == set()
    lab.down()
    assert "seed is a job, and may reach volume rows" in lab.refusal()


def test_a_written_folder_ends_the_resets(lab):
    write_files(lab.folder, {"out/README": ""})
    lab.declare(db=SERVER | {"volumes": ["rows:/data", "./out:/out"]})
    rounds = lab.begin()
    assert rounds.survey.reset_method is ResetMethod.DISCARD
    (lab.folder / "out/saved").touch()
    assert lab.changes_by(rounds.reset) == set()


def test_a_lab_that_does_not_restart_is_mended_by_up(lab):
    lab.declare(db=SERVER, web=SERVER)
    lab.up()
    rounds = lab.begin(may_restart=True)
    lab.machine.containers["lab-db"].exits_with = 1
    assert rounds.repair_command() == "`praxis-forge service restart db`"
    with pytest.raises(Unhealthy):
        rounds.reset()
    assert rounds.repair_command() == "`praxis-forge up`"


def test_a_rounds_logs_are_kept_masked(lab, tmp_path):
    lab.declare(db=SERVER | {"args": ["say", "login hunter22"], "env": {"PASSWORD": "hunter22"}})
    rounds = lab.begin()
    rounds.keep_logs("kill service/db", "service/db")
    rounds.save_report(tmp_path / "report", "sweep", "")
    (log,) = (tmp_path / "report").rglob("kill_service_db.log")
    assert log.read_text().strip() == "==> db <==\nlogin ***\nready"


def test_a_start_waits_for_the_new_pods(lab, monkeypatch):
    awaited = []
    monkeypatch.setattr(
        "forge.app.faults.workloads.await_available", lambda target, _: awaited.append(target)
    )
    lab.declare(db=SERVER)
    rounds = lab.begin()
    web = FaultTarget(TargetType.WORKLOAD, "web", "dev", "Deployment", "default")
    rounds._workloads = [web]  # this machine has no clusters
    rounds.start()
    assert awaited == [web]


def test_only_the_pods_of_the_workloads_are_discarded(lab, monkeypatch):
    lab = FakeClusterLab(lab.folder, lab.machine)
    lab.write(f"{HEAD}  clusters: [{{name: dev}}]\n")
    lab.up()
    api = lab.adapters(lab.lab, "", None).kube("dev").cluster
    for name in ("web", "other"):
        metadata = {"name": name, "namespace": "shop", "labels": {"app": name}}
        spec = {"selector": {"matchLabels": {"app": name}}}
        api.put({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": metadata, "spec": spec})
        api.put({"apiVersion": "v1", "kind": "Pod", "metadata": metadata})
    deleted = {}

    def delete(pods, _kube, _context, grace_s):
        deleted.update({pod.name: grace_s for pod in pods})

    monkeypatch.setattr("forge.delete.pods", delete)
    targets = [
        FaultTarget(TargetType.WORKLOAD, name, "dev", "Deployment", "shop") for name in ("web", "gone")
    ]
    discard(lab.lab, [], targets, lab.listener, lab.cancel, lab.request)
    assert deleted == {"web": 1}


def test_a_reset_leaves_another_labs_container_of_the_same_name(lab):
    lab.declare(db=SERVER)
    services = lab.begin().facts.services
    container = lab.machine.containers["lab-db"]
    container.owner = replace(container.owner, environment="other")
    discard(lab.lab, services, [], lab.listener, lab.cancel, lab.request)
    assert lab.running() == {"db"}
