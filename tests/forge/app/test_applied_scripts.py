"""When a migration or an init script stops tests for a reset. The machine is a fake one."""

import json
import subprocess
import time

import pytest

from forge.app import down, up
from forge.app.restarts.applied_scripts import AppliedScripts
from forge.app.retention import Retention
from forge.app.state_cleanup import APPLIED_SCRIPTS
from forge.host import git_files
from forge.testing.old_code import OldCodeGuard
from tests.forge.app.edited_lab import DB, JOB, PROJECT, RESET, RESET_IF_RUN, Project
from tests.forge.kit.compose import write_files

pytestmark = pytest.mark.usefixtures("brief_uptime", "no_fsync")


@pytest.fixture
def project(tmp_path, monkeypatch):
    return Project.made_in(tmp_path, monkeypatch)


MIGRATE = PROJECT | JOB | {"dependsOn": ["db"]}
RELOADER = PROJECT | {"restartOnChange": []}
INIT = "./init:/docker-entrypoint-initdb.d"


def down_v(project):
    retention = Retention(deletes_declared=True)
    down.down(project.lab, project.listener, project.cancel, request=project.request, retention=retention)


@pytest.mark.parametrize(
    ("name", "is_recorded"),
    [
        *(
            (name, True)
            for name in ("sql/V1__a.sql", "app/migrations/0001_initial.py", "alembic/versions/ab.py")
        ),
        *(
            (name, True)
            for name in ("db/20240131_a/migration.sql", "migrations/2_backup.sql", "db/migrate/1_a.rb")
        ),
        ("migrations/Version20240131120000.php", True),
        ("src/migrations/Migration20240131120000.ts", True),
        ("migration/src/m240131_120000_orders.rs", True),
        ("db/animals_migrate/20240131120000_orders.rb", True),
        *(
            (name, False)
            for name in ("db/snapshot20240131.sql", "migrations/helper2.py", "db/changelog/1.xml")
        ),
        *((name, False) for name in ("alembic/env.py", "migrations/meta/_journal.json", "schema.sql")),
        *((name, False) for name in ("backups/2024.sql", "2024-01-31-dump.sql", "api/v1/queries.sql")),
        *((name, False) for name in ("alembic/versions/.gitkeep", "static/404.html", "tests/1.sql")),
    ],
)
def test_which_files_are_recorded(project, name, is_recorded):
    write_files(project.folder, {name: "first"})
    project.set(ignoreEdits=["/tests"])
    project.start(web=RELOADER)
    project.edit(name)
    assert project.test() == (RESET if is_recorded else "")


@pytest.mark.parametrize(("name", "result"), [("app/page.html", RESET), ("migrations/0001.sql", "")])
def test_spec_migrations_replaces_the_rule_of_numbered_files(project, name, result):
    project.set(migrations=["app"])
    project.start(web=RELOADER)
    project.edit(name)
    assert project.test() == result


@pytest.mark.parametrize("field", [{"migrations": ["app"]}, {"ignoreEdits": ["/migrations"]}], ids=str)
def test_each_field_that_the_error_names_ends_the_stop(project, field):
    project.start(web=RELOADER)
    project.edit("migrations/0001.sql")
    assert project.test() == RESET
    assert f"spec.{next(iter(field))}" in project.refusal.hint
    project.set(**field)
    project.declare(web=RELOADER)
    assert project.test() != RESET


@pytest.mark.parametrize("sources", [None, [], ["migrations"]], ids=str)
@pytest.mark.parametrize("service", [PROJECT, PROJECT | JOB], ids=["server", "job"])
@pytest.mark.parametrize("name", ["migrations/0001.sql", "-migrations/0001.sql"])
def test_only_the_flag_accepts_an_edited_migration(project, service, sources, name):
    project.start(db=DB, app=service | {"restartOnChange": sources})
    project.edit(name)
    assert project.test() == RESET
    project.start_again("app")
    assert "explain FG0945" in "".join(project.notes)
    assert (project.test(ignores_edits=True), project.test()) == ("", RESET)
    assert (project.test(accepts_migrations=True), project.test()) == ("", "")


def test_the_error_lists_the_data_and_joins_no_deletion_to_the_flag(project):
    write_files(project.folder, {"dev.sqlite3": ""})
    project.set(volumes=[{"name": "rows"}, {"name": "files"}, {"name": "models", "keep": True}])
    project.start(db=DB, blobs={"volumes": ["files:/a", "models:/b"]}, web=RELOADER)
    project.edit("migrations/0001.sql")
    project.test()
    assert "down" not in project.refusal.hint
    assert "If the reset is done, or the file never ran, only --accept-migrations" in project.refusal.hint
    assert project.refusal.detail[1:] == (
        "These hold data:",
        "  service db, which `praxis-forge down -v db` empties",
        "  service blobs, which `praxis-forge down -v blobs` empties",
        "  dev.sqlite3, which only you can delete",
        "A whole `praxis-forge down -v` removes all services, and deletes volume/files, volume/rows.",
    )


def test_the_record_lasts_as_long_as_a_kept_volume(project):
    project.start(db=DB, migrate=MIGRATE)
    project.down()
    project.edit("-migrations/0001.sql")
    project.up()
    assert project.test() == RESET
    down_v(project)
    assert not (project.lab.state_dir / APPLIED_SCRIPTS).exists()
    assert project.test() == "db migrate"


@pytest.mark.parametrize(("file", "named"), [("dev.sqlite3", "dev.sqlite3"), ("pg/PG_VERSION", "pg")])
def test_the_record_lasts_as_long_as_a_database_file(project, file, named):
    project.start(web=RELOADER)
    project.edit(file)
    project.edit("migrations/0001.sql")
    down_v(project)
    assert project.test() == RESET
    assert f"  {named}, which only you can delete" in project.refusal.detail
    project.edit(f"-{file}")
    assert (project.test(), project.test()) == ("web", "")


def test_a_committed_database_does_not_keep_the_record(project):
    write_files(project.folder, {"tests/fixture.db": "rows"})
    for command in ("init", "add tests"):
        subprocess.run(["git", *command.split()], cwd=project.folder, check=True, capture_output=True)
    project.start(web=RELOADER)
    project.edit("migrations/0001.sql")
    down_v(project)
    assert project.test() == "web"


EVERYTHING = PROJECT | {"restartOnChange": ["."]}
LISTS = PROJECT | {"restartOnChange": ["migrations"]}


@pytest.mark.parametrize(
    ("services", "advice", "needed"),
    [
        ({"web": RELOADER}, "service restart web", "web"),
        ({"web": RELOADER, "seed": RELOADER | JOB}, "who migrates, service restart web", "seed web"),
        ({"web": EVERYTHING, "migrate": RELOADER | JOB}, "who migrates", "migrate"),
        ({"web": RELOADER, "codegen": LISTS | JOB, "seed": RELOADER | JOB}, "service restart web", "web"),
        ({"web": EVERYTHING, "seed": PROJECT | JOB | {"restartOnChange": ["app"]}}, "who migrates", "seed"),
        (
            {"web": PROJECT | {"restartOnChange": ["app"]}, "assets": EVERYTHING | JOB},
            "service restart web",
            "web",
        ),
        ({"migrate": RELOADER | JOB, "assets": EVERYTHING | JOB}, "who migrates", "migrate"),
    ],
)
def test_a_new_migration_stops_tests_despite_any_list(project, services, advice, needed):
    project.start(**services)
    project.edit("migrations/0002.sql")
    assert project.test() == advice
    for name in needed.split():
        assert project.test().startswith(("who", "service"))
        project.start_again(name)
    assert project.test() in ("", "web", "codegen", "assets")


@pytest.mark.parametrize(
    ("listed", "advice"),
    [
        ("shop/alembic/versions", "migrate"),
        ("./shop/alembic/", "migrate"),
        ("migrations", "who migrates"),
        ("shop", "who migrates"),
        (".", "who migrates"),
    ],
)
def test_only_a_migrations_own_folder_says_who_applies_it(project, listed, advice):
    write_files(project.folder, {"shop/alembic/versions/a.py": ""})
    project.start(migrate=PROJECT | JOB | {"restartOnChange": [listed]}, seed=RELOADER | JOB)
    project.edit("shop/alembic/versions/b.py")
    assert project.test() == advice


def test_a_job_that_lists_one_folder_does_not_stand_for_the_server_that_applies_another(project):
    project.start(migrate=LISTS | JOB, blog=PROJECT | {"restartOnChange": ["app"]})
    project.edit("migrations/0002.sql")
    project.edit("blog/migrations/0001_initial.py")
    project.start_again("migrate")
    assert project.test() == "service restart blog"


def test_listing_the_folder_answers_who_migrates(project):
    project.start(migrate=EVERYTHING | JOB, seed=RELOADER | JOB)
    project.edit("migrations/0002.sql")
    assert project.test() == "who migrates"
    project.declare(migrate=LISTS | JOB, seed=RELOADER | JOB)
    assert (project.test(), project.test()) == ("migrate", "")


def test_a_server_that_lists_the_folder_spares_the_seed(project):
    project.start(web=LISTS, seed=RELOADER | JOB)
    project.edit("migrations/0002.sql")
    assert (project.test(), project.test()) == ("web", "")


@pytest.mark.parametrize(
    ("services", "result"),
    [({"db": DB}, RESET), ({"db": DB, "app": PROJECT | {"autoStart": False}}, RESET), ({"proxy": {}}, "")],
    ids=["a store", "a store and a service that never ran", "no store"],
)
def test_a_lab_of_stores_records_what_the_test_command_may_apply(project, services, result):
    project.start(**services)
    project.edit("migrations/0001.sql", "before any test")
    guard = OldCodeGuard(project.lab, ignores_edits=True)
    guard.check_plan(up.plan(project.lab, project.listener.note, project.request))
    guard.record_migrations()
    project.edit("migrations/0002.sql")
    assert project.test() == ""
    project.edit("migrations/0001.sql")
    assert project.test() == result


@pytest.mark.parametrize(
    ("has_started", "result"), [(True, RESET_IF_RUN), (False, "ask migrate, who migrates")]
)
def test_a_killed_up_has_recorded_a_migration_only_if_the_job_started(project, has_started, result):
    project.start(db=DB, migrate=MIGRATE)
    project.edit("migrations/0002.sql")
    record, at_the_kill = project.lab.state_dir / APPLIED_SCRIPTS, []
    project.machine.before = lambda _: at_the_kill.append(record.read_text())
    if has_started:
        project.start_again("migrate")
    else:
        prepared = up.plan(project.lab, project.listener.note, project.request)
        migrate = prepared.jobs.services["migrate"]
        AppliedScripts(prepared.jobs).note_attempt(migrate, time.time())
        at_the_kill.append(record.read_text())
    record.write_text(at_the_kill[-1])
    project.edit("migrations/0002.sql", "again")
    assert project.test() == result


def test_a_start_fails_if_its_new_migration_cannot_be_saved(project):
    project.declare(db=DB, migrate=MIGRATE, other=JOB)
    (project.lab.state_dir / APPLIED_SCRIPTS).mkdir(parents=True)
    failed = project.up()[1].failed
    assert {key.name: error.code for key, error in failed.items()} == {"migrate": "FG0756"}
    assert "lab-migrate" not in project.machine.containers


def test_the_flag_accepts_a_migration_that_was_applied_by_hand(project):
    project.start(web=RELOADER)
    project.edit("migrations/0002.sql")
    assert (project.test(accepts_migrations=True), project.test()) == ("", "")
    project.edit("migrations/0002.sql", "again")
    assert project.test() == RESET


@pytest.mark.parametrize(
    ("job", "results"),
    [
        ({"restartOnChange": []}, (RESET_IF_RUN, "who migrates")),
        ({"restartOnChange": ["."]}, (RESET, "setup")),
        ({"restartOnChange": ["migrations"]}, ("setup", "")),
        ({"autoStart": False}, (RESET, "")),
    ],
    ids=str,
)
def test_a_server_may_have_applied_a_migration_unless_a_job_lists_the_folder(project, job, results):
    project.start(web=RELOADER, setup=PROJECT | JOB | job)
    project.edit("migrations/0002.sql")
    project.start_again("web")
    project.edit("migrations/0002.sql", "again")
    assert project.test() == results[0]
    if results[0] == RESET_IF_RUN:
        assert not project.refusal.detail, "the error offers to delete data"
    assert project.test(accepts_migrations=True) == results[1]


@pytest.mark.parametrize("job", [{"job": True}, {"job": None}], ids=["declared", "undeclared"])
@pytest.mark.parametrize(
    ("web", "listed", "result"),
    [
        ({}, ["migrations"], "setup"),
        ({"dependsOn": {"setup": {"condition": "completed"}}}, None, "setup web"),
        ({}, None, RESET),
    ],
    ids=["the job lists the folder", "the server waits", "the server may have applied it"],
)
def test_a_migration_that_has_failed_can_be_corrected(project, job, web, listed, result):
    setup = PROJECT | job | {"restartOnChange": listed}
    project.declare(db=DB, web=RELOADER | web, setup=setup | {"args": ["exit", "1"]})
    project.up()
    project.edit("migrations/0001.sql")
    project.declare(db=DB, web=RELOADER | web, setup=setup | JOB)
    assert project.test() == result


@pytest.mark.parametrize("name", ["init/1.sql", "init/2.sql", "init/rows.csv", "-init/1.sql"])
def test_a_restart_does_not_apply_an_init_script(project, name):
    project.start(db={"volumes": ["rows:/data", INIT]}, web=RELOADER)
    project.edit(name)
    project.start_again("db")
    project.start_again("web")
    assert (project.test(), project.test(accepts_migrations=True), project.test()) == (RESET, "", "")


def test_a_first_init_script_needs_a_reset_unless_its_database_is_new(project):
    project.start(db=DB)
    project.declare(db=DB, pg={"volumes": ["./schema.sql:/docker-entrypoint-initdb.d/a.sql"]})
    assert project.test() == "pg"
    project.declare(**project.services | {"db": {"volumes": ["rows:/data", INIT]}})
    assert project.test() == RESET


def test_an_inline_init_script_is_recorded_without_a_fast_hash(project):
    def db(password):
        return DB | {"files": [{"target": "/docker-entrypoint-initdb.d/a.sql", "content": password}]}

    project.start(db=db("first"))
    assert (
        git_files.blob_id(project.folder / "schema.sql")
        not in (project.lab.state_dir / APPLIED_SCRIPTS).read_text()
    )
    assert project.test() == ""
    project.declare(db=db("second"))
    assert project.test() == RESET


def test_a_record_by_service_is_carried_over(project):
    project.start(db={"volumes": ["rows:/data", INIT]}, migrate=MIGRATE | {"restartOnChange": []})
    digest = git_files.blob_id(project.folder / "init/1.sql")
    by_service = {
        "db": {"stores": ["db"], "files": {"init/1.sql": digest}, "tried": {}},
        "migrate": {"stores": ["db"], "files": {}, "tried": {"migrations/0001.sql": digest}},
    }
    (project.lab.state_dir / APPLIED_SCRIPTS).write_text(json.dumps({"": by_service}))
    project.edit("init/1.sql")
    project.edit("migrations/0001.sql")
    assert project.test() == RESET
    assert project.refusal.why.startswith("init/1.sql, migrations/0001.sql changed")


def test_a_server_that_started_without_a_record_has_run_the_older_migrations(project):
    project.start(web=RELOADER)
    (project.lab.state_dir / APPLIED_SCRIPTS).unlink()
    assert project.test() == ""
    project.edit("migrations/0001.sql")
    assert project.test() == RESET


@pytest.mark.parametrize("way_on", ["restart", "flag"])
def test_a_workers_restart_does_not_stand_for_the_reloader_that_migrates(project, way_on):
    project.start(web=RELOADER, worker=PROJECT | {"restartOnChange": ["."]})
    project.edit("migrations/0002.sql")
    assert project.test() == "service restart web"
    project.start_again("worker")
    assert project.test() == "service restart web"
    if way_on == "restart":
        project.start_again("web")
    else:
        project.test(accepts_migrations=True)
    assert project.test() == ""
