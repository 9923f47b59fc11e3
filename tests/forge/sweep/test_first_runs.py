"""A sweep starts no job on the data that a lab left when it went down."""

import json

import pytest

from forge.host.data_folders import holds_data
from forge.plan.first_runs import risky_starts
from forge.plan.lifetimes import may_be_failed_job, may_end_within, ran_as_jobs
from forge.plan.renewal import LabFacts, edited_programs, survey_of
from forge.plan.service_graph import ServiceGraph
from forge.plan.values import Action, Change, Desired, Key, Observed, Phase, Plan, Recorded, RecordPhase, Verb
from forge.spec.lifetime import Lifetime
from forge.spec.services import Service
from forge.state import past_runs
from tests.forge.kit.compose import write_files
from tests.forge.kit.sweeps import embedded_lab
from tests.kit.eventually import eventually

STARTS = {
    "a declared job": (Lifetime.JOB, None, ["db"], "db", [True]),
    "a job without older data": (Lifetime.JOB, None, ["db"], "", []),
    "a job that seeds through the application": (Lifetime.JOB, None, ["app"], "db", [True]),
    "a job that names only another server": (Lifetime.JOB, None, ["cache"], "db", [True]),
    "a store that only source code names": (Lifetime.JOB, None, ["app"], "cache", [True]),
    "a job that names no server": (Lifetime.JOB, None, [], "db", [True]),
    "a job with its own volume": (Lifetime.JOB, None, ["cache"], "it", [True]),
    "a job that once was a server": (Lifetime.JOB, False, ["db"], "db", [True]),
    "a one-off that has ended before": (Lifetime.UNKNOWN, True, ["db"], "db", [True]),
    "a worker that has run before": (Lifetime.UNKNOWN, False, ["db"], "db", []),
    "either of them": (Lifetime.UNKNOWN, None, ["app"], "app db", [False]),
    "the only writer of some data, which nobody uses": (Lifetime.UNKNOWN, None, [], "it", [False]),
    "a seed that the file connects to nothing": (Lifetime.UNKNOWN, None, [], "db", [False]),
    "a declared server": (Lifetime.SERVER, True, ["db"], "db", []),
}


@pytest.mark.parametrize(("lifetime", "was_job", "needs", "with_data", "known"), STARTS.values(), ids=STARTS)
def test_what_a_sweep_may_not_start(lifetime, was_job, needs, with_data, known):
    lab = {"db": [], "cache": [], "app": ["db"], "it": needs}
    graph = ServiceGraph(
        [Service.model_validate({"name": one, "image": "x", "dependsOn": lab[one]}) for one in lab]
    )
    new = {"app": Lifetime.SERVER, "cache": Lifetime.UNKNOWN, "it": lifetime}
    past = {"cache": False} if was_job is None else {"cache": False, "it": was_job}
    found = risky_starts(graph, new, past, lambda one: "rows" if one.name in with_data.split() else "")
    assert [one.is_known_job for one in found] == known


@pytest.mark.parametrize(("url", "is_reached"), [("redis://db:6379", True), ("redis://other", False)])
def test_a_seed_reaches_the_database_that_its_application_only_names(url, is_reached):
    lab = {
        "db": {},
        "app": {"env": {"STORE": url}},
        "seed": {"dependsOn": ["app"]},
        "admin": {"dependsOn": ["db"]},
    }
    services = [Service.model_validate({"name": one, "image": "x", **lab[one]}) for one in lab]
    spared = survey_of(LabFacts(services, running={"db", "app"}, jobs={"seed"})).spared
    assert spared == ({"app", "db"} if is_reached else {"app"})


@pytest.mark.parametrize(
    ("phase", "recorded", "expected"),
    [
        (Phase.COMPLETED, {}, {"a": True}),
        (Phase.FAILED, {"is_repeat": True}, {"a": True}),
        (Phase.RUNNING, {}, {"a": False}),
        (Phase.STOPPED, {"resume": True}, {"a": False}),
        (Phase.COMPLETED, {"has_listened": True}, {"a": False}),
        (Phase.FAILED, {}, {}),
    ],
)
def test_what_down_learns(phase, recorded, expected):
    keys = [Key("volume", "v"), Key("service", "a")]
    observed = {key: Observed(key, None, None, phase) for key in [Key("service", "unrecorded"), *keys]}
    assert (
        ran_as_jobs(observed, {key: Recorded(key, RecordPhase.CREATED, **recorded) for key in keys})
        == expected
    )


@pytest.mark.parametrize(
    ("timeout_s", "uptime_s", "waits"),
    [(30, 5, True), (2, 299, True), (2, 300, False), (30, 900, False), (90, 899, True), (90, 900, False)],
)
def test_a_sweep_waits_for_a_slow_seed_but_not_for_an_old_worker(timeout_s, uptime_s, waits):
    assert may_end_within(timeout_s, uptime_s) == waits


FAILURES = {
    "a seed that failed half way": (1, {}, True),
    "a seed whose program is missing": (127, {}, True),
    "the lowest code of a signal": (128, {}, False),
    "an exit without a code": (None, {}, False),
    "a worker that was killed": (137, {}, False),
    "a worker that exits with 1 on `stop`": (1, {"resume": True}, False),
    "a server that crashed": (1, {"has_listened": True}, False),
}


@pytest.mark.parametrize(("code", "recorded", "expected"), FAILURES.values(), ids=FAILURES)
def test_which_failed_service_may_be_a_job(code, recorded, expected):
    key = Key("service", "a")
    live = Observed(key, None, None, Phase.FAILED, exit_code=code)
    assert may_be_failed_job(live, Recorded(key, RecordPhase.CREATED, **recorded)) == expected


@pytest.mark.parametrize(
    ("failed", "past", "is_refused"), [(["it"], {}, True), ([], {}, False), (["it"], {"it": False}, False)]
)
def test_a_failed_seed_may_not_start_on_its_own_data(failed, past, is_refused):
    lab = {"it": [], "app": ["it"]}
    graph = ServiceGraph(
        [Service.model_validate({"name": one, "image": "x", "dependsOn": lab[one]}) for one in lab]
    )
    found = risky_starts(graph, {"it": Lifetime.UNKNOWN}, past, lambda _: "rows", failed)
    assert bool(list(found)) == is_refused


def test_past_runs_add_up_until_their_folder_or_their_file_is_gone(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    past_runs.remember(tmp_path / "deleted", {"seed": True})
    past_runs.remember(tmp_path, {"seed": False, "web": False})
    past_runs.remember(tmp_path, {"seed": True})
    past_runs.remember(tmp_path, {"seed": False})
    assert past_runs.recall(tmp_path) == {"seed": True, "web": False}
    (file,) = tmp_path.rglob("*.json")
    file.write_text("[")
    assert past_runs.recall(tmp_path) == {}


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


@pytest.mark.parametrize(
    ("its", "apps", "is_risky"),
    [("rows:/d", "uploads:/d", False), ("./conf:/d:ro", "./conf:/d", False), ("rows:/d", "rows:/d:ro", True)],
)
def test_what_others_use_is_a_store_unless_it_writes_their_data(its, apps, is_risky):
    lab = {"it": {"volumes": [its]}, "app": {"volumes": [apps], "dependsOn": ["it"]}}
    graph = ServiceGraph([Service.model_validate({"name": one, "image": "x", **lab[one]}) for one in lab])
    assert bool(list(risky_starts(graph, {"it": Lifetime.UNKNOWN}, {}, lambda _: "rows"))) == is_risky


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
    actions = (Action(Change(Verb.UPDATE, Key(other, "x"), "")), Action(Change(verb, key, "")))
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
