"""What a sweep refuses, ends and deletes, on a machine in memory."""

import json
import time
from dataclasses import replace

import pytest

from forge.app.faults import renewal, survey
from forge.errors import Unhealthy, UsageError
from forge.plan.faults import FaultTarget, TargetType
from forge.plan.folders import FolderWriter
from forge.plan.renewal import Renewal
from forge.sweep.rounds import Rounds
from tests.forge.kit.compose import write_files
from tests.forge.kit.fake_adapters import FakeClusterLab
from tests.forge.kit.fake_host import FakeHost
from tests.forge.kit.fake_lab import HEAD, FakeLab

SERVER = {"job": False}
DB = SERVER | {"volumes": ["rows:/data"]}
MAY_BE_SEED = {"args": ["exit", "0"], "dependsOn": ["db"]}
SEED = MAY_BE_SEED | {"job": True}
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

    def begin(self):
        rounds = Rounds(self.lab, self.request)
        rounds.begin(self.events.append)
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
    lab.declare(db=mounted, seed=MAY_BE_SEED)
    refusal = lab.refusal()
    assert "seed may be a job, and may reach the mounted path" in refusal
    assert ("`:ro`" in refusal, "--name swept" in refusal) == (True, False)
    for db, seed in [
        (SERVER | {"volumes": ["./data:/data:ro", "./src:/app"]}, SEED),
        (mounted, SEED | {"autoStart": False}),
    ]:
        lab.declare(db=db, seed=seed)
        assert survey.find_facts(lab.lab, lab.request).jobs == set()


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
        ({"seed": SEED | EDITED}, "would run the job seed again"),
        ({"second": SEED}, "second is a job, and may reach what the lab's services already hold"),
        ({"db": SERVER | EDITED}, "no volume for what the job seed has set up"),
        ({"cache": SERVER}, "would delete the tmpfs at /data"),
    ]:
        lab.declare(**services | edit)
        assert said in lab.refusal()
    lab.declare(**services | {"web": EDITED})
    rounds = lab.begin()
    assert (rounds.facts.tmpfs, rounds.needs_first_restart) == ({"cache": "/data"}, True)
    assert [survey.data_in_memory(one) for one in rounds.facts.services] == ["", "", "/data", ""]
    assert rounds.ports() == {"db": set(), "cache": set(), "web": {80}}
    assert (rounds.await_setup(0, lab.notes.append), rounds.await_jobs(0)) == ([], set())
    assert lab.changes_by(rounds.renew) == {"stop_service web", "start_service web"}
    assert rounds.stale_setups() == []
    lab.machine.containers["lab-db"].started_wall = time.time()
    assert [(stale.job, stale.server) for stale in rounds.stale_setups()] == [("seed", "db")]


def test_only_the_data_that_the_sweep_made_is_discarded(lab):
    lab.declare(db=DB, seed=MAY_BE_SEED)
    rounds = lab.begin()
    assert (rounds.has_halted, rounds.is_halted, rounds.needs_first_restart) == (False, False, False)
    rounds.look_again()
    assert rounds.facts.jobs == {"seed"}
    changes = lab.changes_by(rounds.renew)
    assert {"remove_volume rows", "create_service db", "create_service seed"} <= changes
    assert (rounds.has_halted, rounds.is_halted) == (True, False)

    second_sweep = lab.begin()
    assert (second_sweep.needs_first_restart, lab.changes_by(second_sweep.renew)) == (False, set())
    lab.down()
    refusal = lab.refusal()
    assert "seed is a job, and may reach volume rows" in refusal
    assert ("`:ro`" in refusal, "--name swept" in refusal) == (False, True)


def test_what_a_server_saves_in_a_folder_as_it_stops_keeps_all_data(lab):
    write_files(lab.folder, {"out/README": ""})
    lab.declare(db=SERVER | {"volumes": ["rows:/data", "./out:/out"]})
    rounds = lab.begin()
    assert rounds.survey.renewal is Renewal.DISCARD
    lab.machine.after = lambda _: (lab.folder / "out/saved").touch()
    assert lab.changes_by(rounds.renew) == {"stop_service db", "start_service db"}
    assert survey.watch_mounts(lab.lab, rounds.facts.services)["out"].is_written()


def test_what_a_server_saves_in_its_container_keeps_that_container(lab):
    lab.declare(db=SERVER)
    lab.up()
    rounds = lab.begin()
    container = lab.machine.containers["lab-db"]
    assert rounds.survey.renewal is Renewal.DISCARD
    container.written = ("/dump.rdb",)
    rounds.restart_with_data(lab.events.append)
    assert rounds.facts.with_files == survey.find_facts(lab.lab, lab.request).with_files == {"db"}
    container.exits_with = 1
    with pytest.raises(Unhealthy) as broken:
        rounds.renew()
    assert ("the sweep has stopped the lab" in broken.value.hint, rounds.is_halted) == (True, True)
    assert lab.machine.containers["lab-db"] is container


def test_a_service_that_may_be_a_job_is_spared_and_not_started_again_once_it_has_failed(lab):
    write_files(lab.folder, dict.fromkeys(["conf/a", "conf/b", "file", "out/own"], ""))
    lab.declare(db=DB, worker={"volumes": ["./conf:/conf:ro", "./file:/file", "./out:/out"]})
    lab.up()
    rounds, notes = lab.begin(), []
    worker = lab.machine.containers["lab-worker"]
    assert (rounds.await_setup(0, notes.append), len(notes), rounds.unread_edits()) == (["worker"], 1, [])
    worker.started_wall = 1.0
    assert (rounds.await_setup(0, notes.append), len(notes)) == (["worker"], 1)
    assert rounds.unread_edits() == [("worker", "a"), ("worker", "file")]
    rounds.facts.jobs.add("worker")
    assert rounds.await_jobs(0) == {"worker"}
    worker.exits_with = 1
    assert "worker may be a job" in lab.refusal()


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
    rounds = Rounds(lab.lab, lab.request)
    web = FaultTarget(TargetType.WORKLOAD, "web", "dev", "Deployment", "default")
    rounds._workloads = [web]  # this machine has no clusters
    rounds.start()
    assert awaited == [web]


@pytest.mark.parametrize(("how", "grace_s"), [(Renewal.DISCARD, 1), (Renewal.RESTART, None)])
def test_pods_whose_data_stays_get_their_own_grace_period(lab, monkeypatch, how, grace_s):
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
    renewal.halt(lab.lab, how, [], targets, lab.listener, lab.cancel, lab.request)
    assert deleted == {"web": grace_s}


def test_a_renewal_leaves_another_labs_container_of_the_same_name(lab):
    lab.declare(db=SERVER)
    services = lab.begin().facts.services
    container = lab.machine.containers["lab-db"]
    container.owner = replace(container.owner, environment="other")
    for how in (Renewal.DISCARD, Renewal.RESTART):
        renewal.halt(lab.lab, how, services, [], lab.listener, lab.cancel, lab.request)
        assert lab.running() == {"db"}
