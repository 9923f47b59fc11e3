"""Which edits stop tests on a lab of containers, and that tests repeat no job. The machine is a fake one."""

import json
import time
from dataclasses import replace

import pytest

from forge.app import up
from forge.app.restarts import code_recorder, edited_code
from forge.errors import Unhealthy, UsageError
from forge.host import file_lists
from forge.plan.data_safety.deletion_policy import TEST
from forge.plan.values import Key
from forge.testing.old_code import OldCodeGuard
from tests.forge.kit.compose import write_files
from tests.forge.kit.fake_lab import HEAD, FakeLab
from tests.kit.eventually import eventually

pytestmark = pytest.mark.usefixtures("brief_uptime")

FILES = [
    *("app/web.py", "app/seed.py", "app/page.html", "migrations/0001.sql", "schema.sql", "README.md"),
    *(
        "tests/kit.py",
        "tests/nginx/site.conf",
        "nginx.conf",
        "prometheus.yml",
        "init/1.sql",
        "data/nodes.yaml",
    ),
]
PROJECT = {"volumes": [".:/srv"]}
JOB = {"job": True, "args": ["exit", "0"]}


class Project(FakeLab):
    volume = "{name: rows}"

    def declare(self, **services):
        listed = [
            {"name": name, "image": "app:1", "job": False, **fields} for name, fields in services.items()
        ]
        self.write(f"{HEAD}  volumes: [{self.volume}]\n  services: {json.dumps(listed)}\n")

    def start(self, **services):
        self.declare(**services)
        self.settle()
        assert self.up()[1].is_complete
        self.settle()

    def settle(self):
        """Wait until the file system's coarse clock has passed the present moment."""
        now, marker = time.time(), self.folder.parent / "clock"
        eventually(lambda: marker.touch() or marker.stat().st_ctime, lambda at: at > now)

    def edit(self, name):
        if name.startswith("-"):
            (self.folder / name[1:]).unlink()
        else:
            write_files(self.folder, {name: "edited"})
        self.settle()

    def test(self):
        """Update the lab as tests do. Return the error's first command, or else the services that it replaced."""
        before = {thing.id for thing in self.machine.containers.values()}
        self.guard = OldCodeGuard(self.lab, ignores_edits=False)
        request = replace(self.request, repeats_one_offs=False, guard=self.guard)
        try:
            assert up.up(self.lab, self.listener, self.cancel, request, TEST)[1].is_complete
        except Unhealthy as error:
            self.notes = list(error.detail)
            self.refusal = error
            return error.hint.split("`")[1].removeprefix("praxis-forge ")
        return " ".join(one.key.name for one in self.machine.containers.values() if one.id not in before)


@pytest.fixture
def project(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    monkeypatch.setenv("GIT_CEILING_DIRECTORIES", str(tmp_path))
    monkeypatch.setattr(edited_code, "_START_UP_S", 0.0)  # the tests edit sooner than any user
    made = Project(tmp_path / "lab")
    write_files(made.folder, dict.fromkeys(FILES, "first"))
    return made


@pytest.mark.parametrize(
    ("mount", "name", "stops"),
    [
        (".:/srv", "app/web.py", True),
        (".:/srv", "-app/web.py", True),
        (".:/srv", "app/new.py", True),
        (".:/srv", "README.md", False),
        (".:/srv", "tests/kit.py", False),
        (".:/srv", "junit.xml", False),
        (".:/srv", ".pytest_cache/v/cache/nodeids", False),
        ("./app:/srv", "nginx.conf", False),
        ("./tests:/srv/tests", "tests/kit.py", False),
        ("./tests/nginx:/etc/nginx/conf.d", "tests/nginx/site.conf", True),
        ("./tests/nginx:/etc/nginx/conf.d", "tests/nginx/new.conf", True),
        ("./nginx.conf:/nginx.conf", "nginx.conf", True),
        ("./prometheus.yml:/etc/prometheus.yml", "prometheus.yml", True),
        ("./app/page.html:/page.html:ro", "app/page.html", True),
        ("./data:/data", "data/nodes.yaml", False),
    ],
)
def test_an_edit_in_a_servers_mount(project, mount, name, stops):
    project.start(web={"volumes": [mount]})
    project.edit(name)
    assert project.test() == ("service restart web" if stops else "")


@pytest.mark.parametrize(("line", "replaced"), [(0, "web"), (1, "")], ids=["sources", "reloader"])
@pytest.mark.parametrize("name", ["app/web.py", "-app/web.py"])
def test_each_printed_setting_ends_the_stop(project, name, line, replaced):
    project.start(web=PROJECT)
    project.edit(name)
    project.test()
    printed = [
        text.partition("restartOnChange: ")[2].removesuffix("}") for text in project.notes if "{" in text
    ]
    project.declare(web=PROJECT | {"restartOnChange": json.loads(printed[line])})
    assert (project.test(), project.test()) == (replaced, "")


@pytest.mark.parametrize(
    ("name", "result"),
    [
        ("migrations/0002_add_lab_test.sql", "service start migrate"),
        ("schema.sql", "service start migrate"),
        ("app/seed.py", "service start migrate"),
        ("migrations/0001.sql", "down -v db"),
        ("-migrations/0001.sql", "down -v db"),
        *((name, "") for name in ("app/web.py", "migrations/README.md", "tests/rows.sql", "dump.sql")),
    ],
)
def test_an_edit_in_a_jobs_mount(project, name, result):
    job = PROJECT | JOB | {"entrypoint": ["app/seed.py"], "dependsOn": ["db"]}
    project.start(db={"volumes": ["rows:/data"]}, migrate=job)
    project.edit(name)
    assert project.test() == result


def test_a_migration_that_has_gone_is_remembered_with_the_kept_data(project):
    project.start(db={"volumes": ["rows:/data"]}, migrate=PROJECT | JOB | {"dependsOn": ["db"]})
    project.down()
    project.edit("-migrations/0001.sql")
    project.up()
    assert project.test() == "down -v db"


def start_migrate(project):
    request = replace(project.request, only=(Key("service", "migrate"),))
    assert up.up(project.lab, project.listener, project.cancel, request, "service start")[1].is_complete


@pytest.mark.parametrize("sources", [None, ["migrations"]], ids=str)
@pytest.mark.parametrize(("mount", "reset"), [("rows:/data", "down -v db"), ("./data:/data", "down -v")])
def test_only_a_reset_forgets_a_migration_that_is_gone(project, sources, mount, reset):
    job = PROJECT | JOB | {"dependsOn": ["db"], "restartOnChange": sources}
    project.start(db={"volumes": [mount]}, migrate=job)
    project.edit("-migrations/0001.sql")
    assert project.test() == reset
    assert project.refusal.why.startswith("migrations/0001.sql is gone since migrate ran")
    assert "service start" not in project.refusal.hint
    project.up()
    assert f"`praxis-forge {reset}`" in "".join(project.notes)
    assert "service start" not in "".join(project.notes)
    start_migrate(project)
    assert project.test() == reset


@pytest.mark.parametrize(
    ("mounts", "keep", "advice"),
    [
        (["rows:/data"], "false", "tests then get empty volumes"),
        (["./data:/data"], "false", "Tests share the files in your folders"),
        (["rows:/logs", "./data:/data"], "false", "Tests share the files in your folders"),
        (["rows:/data"], "true", "Tests share the volume rows"),
    ],
)
def test_down_is_advised_only_if_it_keeps_the_data_from_tests(project, mounts, keep, advice):
    project.volume = f"{{name: rows, keep: {keep}}}"
    project.start(db={"volumes": mounts}, migrate=PROJECT | JOB | {"dependsOn": ["db"]})
    project.edit("-migrations/0001.sql")
    project.test()
    assert advice in project.refusal.hint
    assert ("To keep it" in project.refusal.hint) == ("empty" in advice)


def test_a_start_by_name_accepts_an_edited_or_a_renamed_migration(project):
    write_files(project.folder, {"migrations/0002.sql": "second"})
    project.start(db={"volumes": ["rows:/data"]}, migrate=PROJECT | JOB | {"dependsOn": ["db"]})
    (project.folder / "migrations/0002.sql").rename(project.folder / "migrations/0003.sql")
    project.edit("migrations/0001.sql")
    start_migrate(project)
    assert project.test() == ""


@pytest.mark.parametrize(
    ("source", "name", "replaced"),
    [("migrations", "migrations/0001.sql", "job"), ("app/seed.py", "-migrations/0001.sql", "")],
)
def test_a_job_with_a_list_needs_no_other_reset(project, source, name, replaced):
    job = PROJECT | JOB | {"dependsOn": ["db"], "restartOnChange": [source]}
    project.start(db={"volumes": ["rows:/data"]}, job=job)
    project.edit(name)
    assert project.test() == replaced


def test_a_migration_that_has_failed_can_be_corrected(project):
    db, job = {"volumes": ["rows:/data"]}, PROJECT | JOB | {"dependsOn": ["db"]}
    project.start(db=db, migrate=job)
    write_files(project.folder, {"migrations/0002.sql": "broken"})
    project.declare(db=db, migrate=job | {"args": ["exit", "1"]})
    assert not project.up()[1].is_complete
    project.edit("migrations/0002.sql")
    project.declare(db=db, migrate=job)
    assert project.test() == "migrate"


def test_a_restart_does_not_apply_an_init_script(project):
    project.start(db={"volumes": ["rows:/data", "./init:/docker-entrypoint-initdb.d"]})
    project.edit("init/2.sql")
    project.up(replace(project.request, replace=("service/db",)))
    assert project.test() == "down -v db"


@pytest.mark.parametrize(
    ("sources", "result"), [(None, "service start seed"), ([], ""), (["app/seed.py"], "seed")], ids=str
)
def test_only_a_list_lets_tests_repeat_a_job_for_its_settings(project, sources, result):
    seed = JOB | {"restartOnChange": sources}
    project.start(seed=seed)
    project.declare(seed=seed | {"env": {"ROWS": "2"}})
    assert project.test() == result


def test_a_new_image_replaces_the_server_and_not_the_job(project):
    project.start(seed=JOB, web={"dependsOn": [{"name": "seed", "condition": "completed"}]})
    project.machine.image_ids["app:1"] = "sha256:new"
    assert project.test() == "web"


def test_an_edit_does_not_empty_a_store_that_saves_nothing(project):
    redis = {"args": ["redis-server", "--save", ""]}
    project.start(redis=redis)
    assert project.test() == ""
    project.declare(redis=redis | {"env": {"DEBUG": "1"}})
    before = [one.id for one in project.machine.containers.values()]
    with pytest.raises(UsageError, match="its edit would empty it"):
        project.test()
    assert [one.id for one in project.machine.containers.values()] == before
    project.up()
    assert project.test() == ""


def test_a_pruned_job_is_not_repeated(project):
    project.start(seed=JOB, web={"dependsOn": [{"name": "seed", "condition": "completed"}]})
    del project.machine.containers["lab-seed"]
    assert project.test() == ""


def test_one_up_lists_a_folder_once_and_reads_few_of_its_files(project, monkeypatch):
    reads = []
    blob_id = file_lists.git_files.blob_id
    monkeypatch.setattr(file_lists, "_MAX_READS", 2)
    monkeypatch.setattr(code_recorder, "_CLOCK_TICK_S", 0.0)
    monkeypatch.setattr(file_lists.git_files, "blob_id", lambda path: reads.append(path) or blob_id(path))
    write_files(project.folder, {f"app/{number}.py": "" for number in range(20)})
    project.start(a=PROJECT, b=PROJECT | {"dependsOn": ["a"]}, c=PROJECT | {"dependsOn": ["b"]})
    assert len([path for path in reads if path.is_file()]) == 2
    for number in range(20):
        project.edit(f"app/{number}.py")
    assert project.test() == "service restart a b c"
