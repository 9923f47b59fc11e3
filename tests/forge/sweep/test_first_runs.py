"""A sweep starts no job on the data that a lab left when it went down."""

import json

import pytest

from forge.fault_run.reset import edited_programs
from forge.host.data_folders import holds_data
from forge.plan.readiness.lifetimes import completed_services
from forge.plan.values import Action, Change, Desired, Key, Observed, Phase, Plan, Recorded, RecordPhase, Verb
from forge.state import past_runs
from tests.forge.kit.compose import write_files
from tests.forge.kit.sweeps import embedded_lab
from tests.kit.eventually import eventually


@pytest.mark.parametrize(
    ("phase", "recorded", "expected"),
    [
        (Phase.COMPLETED, {}, True),
        (Phase.FAILED, {"is_repeat": True}, True),
        (None, {}, True),
        (None, {"left_as": Phase.RUNNING}, False),
        (Phase.RUNNING, {}, False),
        (Phase.COMPLETED, {"resume": True}, False),
        (Phase.COMPLETED, {"has_listened": True}, False),
        (Phase.FAILED, {}, False),
    ],
)
def test_what_was_seen_to_complete(phase, recorded, expected):
    keys = [Key("volume", "v"), Key("service", "a")]
    observed = {key: Observed(key, None, None, phase) for key in keys if phase}
    records = {key: Recorded(key, RecordPhase.CREATED, **recorded) for key in keys}
    assert completed_services(observed, records) == ({"a"} if expected else set())


def test_past_runs_add_up_until_their_folder_or_their_file_is_gone(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    past_runs.remember(tmp_path / "deleted", {"old"})
    past_runs.remember(tmp_path, {"seed"})
    (file,) = tmp_path.rglob("*.json")
    file.write_text(file.read_text().replace("true", 'true, "web": false'))  # as 0.8.0 wrote it
    past_runs.remember(tmp_path, {"migrate"})
    assert past_runs.recall(tmp_path) == {"seed", "migrate"}
    file.write_text("[")
    assert past_runs.recall(tmp_path) == set()


@pytest.mark.parametrize(
    ("file", "target", "expected"),
    [
        ("rows", "/data", True),
        ("a/b/c/d/e/rows", "/var/lib/store", True),
        ("migrations/001_users.sql", "/db", False),
        ("dump.sql", "/db", True),
        ("dev.sqlite3", "/db", True),
        ("a.json", "/var/lib/grafana/dashboards", False),
        ("a.json", "/var/lib/grafana", True),
        (".gitkeep", "/data", False),
        ("tmp/pg/17/PG_VERSION", "", True),
        ("a/b/c/d/PG_VERSION", "", False),
        ("db.sqlite3", "/app", True),
        ("manage.py", "/app", False),
        ("01.sql", "/docker-entrypoint-initdb.d", False),
        (".mypy_cache/cache.db", "", False),
    ],
)
def test_which_folders_hold_data(tmp_path, file, target, expected):
    write_files(tmp_path, {file: "x"})
    assert holds_data(tmp_path, target) == expected
    assert not holds_data(tmp_path / "missing", target)


@pytest.mark.slow
def test_after_down_a_seed_is_refused_and_a_worker_is_not(tmp_path):
    services = [
        {"name": "db", "command": "sleep 600", "job": False},
        {"name": "worker", "command": "sleep 600", "dependsOn": ["db"]},
        {"name": "seed", "command": "sh -c ': >rows.db'", "dependsOn": ["db"]},
    ]
    with embedded_lab(tmp_path, {"services": services}, {}) as forge:
        forge("up")
        eventually(
            lambda: forge("status", check=None).stdout, lambda text: "completed" in text or "exited" in text
        )
        (tmp_path / "rows.db").write_text("mine")
        forge("down")
        refusal = forge("fault", "sweep", "--command=true", check=2).stderr
    assert "seed is a job" in refusal
    assert "worker" not in refusal
    assert (tmp_path / "rows.db").read_text() == "mine"


@pytest.mark.parametrize("name", ["service/db", "step/dev/base/01-manifest"])
@pytest.mark.parametrize(
    ("verb", "phase", "fingerprint", "other", "is_edited"),
    [
        (Verb.REPLACE, Phase.RUNNING, "f", "network", True),
        (Verb.REMOVE, Phase.RUNNING, "f", "network", True),
        (Verb.REPLACE, Phase.STOPPED, "f", "network", False),
        (Verb.WAIT, Phase.RUNNING, "f", "image", False),
        (Verb.UPDATE, Phase.RUNNING, "f", "network", True),
        (Verb.UPDATE, Phase.RUNNING, "", "network", False),
        (Verb.UPDATE, Phase.RUNNING, "", "image", True),
    ],
)
def test_which_changes_may_replace_a_running_program(name, verb, phase, fingerprint, other, is_edited):
    key = Key.parse(name)
    observed = {
        one: Observed(one, None, None, phase) for one in (Key("service", "db"), Key("cluster", "dev"))
    }
    actions = (Action(Change(Verb.UPDATE, Key(other, "x"))), Action(Change(verb, key)))
    plan = Plan("lab", "docker", actions, desired={key: Desired(key, "", fingerprint, None)})
    assert edited_programs(plan, observed) == ([key] if is_edited else [])


@pytest.mark.slow
def test_no_pending_edit_costs_a_running_lab_its_tmpfs(tmp_path):
    store = {"name": "store", "image": "x", "args": ["sleep", "600"], "tmpfs": ["/data"], "job": False}
    with embedded_lab(tmp_path, {"images": [{"name": "x", "process": []}], "services": [store]}, {}) as forge:
        forge("up")
        config = json.loads((tmp_path / "forge.yaml").read_text())
        config["spec"]["services"] = [store | {"env": {"A": "1"}}]
        (tmp_path / "forge.yaml").write_text(json.dumps(config))
        assert "FG0874" in forge("fault", "sweep", "--command=true", check=2).stderr


def test_a_folder_that_a_database_has_closed_to_others_holds_data(tmp_path, monkeypatch):
    def refuse(path):  # a mode would not stop root
        raise PermissionError(path)

    monkeypatch.setattr("os.listdir", refuse)
    assert holds_data(tmp_path, "/app")
