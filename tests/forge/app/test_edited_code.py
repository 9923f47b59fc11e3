"""Which edits of a process's code are reported, with and without a real git repository."""

import json
import math
import subprocess
import time
from dataclasses import replace

import pytest

from forge.app.live_services import observe_services
from forge.app.restarts import edited_code
from forge.app.restarts.edited_code import EditedCode, find_edited_code
from forge.plan.restarts.command_files import scripts_of
from forge.render.edited_code import edit_warning
from tests.forge.kit.compose import write_files
from tests.forge.kit.fake_lab import HEAD, FakeLab
from tests.kit.eventually import eventually

pytestmark = pytest.mark.usefixtures("brief_uptime")

WEB = {"command": "python3 web.py", "job": False}
FILES = [
    *("web.py", "src/shop.py", "src/docs/views.py", "src/page.html", "src/old.py", "schema.rb"),
    *("README.md", "LICENSE", "doc/conf.py", "tests/helper.py", "src/shop_test.go", "tests/fake_api.py"),
    *("pgdata/PG_VERSION", "pgdata/postmaster.opts", "data/db.json", "appendonlydir/a.aof", "server.log"),
    *("start-db.sh", "logo.png"),
]


class Project(FakeLab):
    def start(self, **services):
        listed = json.dumps([{"name": name, **fields} for name, fields in services.items()])
        self.write(f"{HEAD.replace('docker', 'embedded')}  services: {listed}\n")
        self.settle()
        assert self.up()[1].is_complete
        self.settle()

    def git(self, *arguments):
        subprocess.run(["git", "-C", self.folder, *arguments], check=True, capture_output=True)

    def commit(self, *names, folder="."):
        self.git("-C", folder, "add", *(names or ["."]))
        self.git("-C", folder, "-c", "user.name=a", "-c", "user.email=a@example.test", "commit", "-m", "a")

    def settle(self):
        """Wait until the file system's coarse clock has passed the present moment."""
        now = time.time()
        marker = self.folder.parent / "clock"
        eventually(lambda: marker.touch() or marker.stat().st_ctime, lambda at: at > now)

    def edit(self, *names, text="edited"):
        write_files(self.folder, dict.fromkeys(names, text))

    def found(self, began=math.inf, command="", **observed):
        live = observe_services(self.lab, self.open_host).live
        live = {name: replace(live[name], **observed) for name in live}
        return find_edited_code(self.lab, live, began, scripts_of(command, self.folder))

    def leave_git(self):
        (self.folder / ".git").rename(self.folder / "no-git")

    def replaced_by_up(self):
        before = {thing.id for thing in self.machine.containers.values()}
        self.settle()
        assert self.up()[1].is_complete
        return {thing.key.name for thing in self.machine.containers.values() if thing.id not in before}


@pytest.fixture
def project(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    monkeypatch.setenv("GIT_CEILING_DIRECTORIES", str(tmp_path))
    monkeypatch.setattr(edited_code, "_START_UP_S", 0.0)  # the tests edit sooner than any user
    made = Project(tmp_path / "lab")
    made.edit(*FILES, text="first")
    made.edit(".gitignore", text="*.out\ndist\n")
    made.git("init")
    made.git("add", ".")
    return made


def test_tracked_text_files_and_untracked_sources_count(project):
    project.start(web=WEB)
    project.git("add", "forge.yaml")
    project.edit(*FILES, "untracked.py", "src/new.py", "web.state", "rows.json", "app.yaml", "dump.sql")
    project.edit("dist/ignored.js", "node_modules/a/index.js", "tests/new.py")
    project.edit("logo.png", text="\0")
    project.git("add", "src/new.py")
    project.git("rm", "-f", "src/old.py")
    code = ["schema.rb", "src/docs/views.py", "src/new.py", "src/old.py", "src/page.html", "src/shop.py"]
    assert project.found().files == {"web": [*code, "start-db.sh", "untracked.py", "web.py"]}


def test_the_inputs_of_a_step_are_not_a_processs_code(project):
    project.start(web=WEB)
    project.edit("k8s/app.yaml", "web.py")
    project.git("add", "k8s")
    stack = "  stacks: {app: {steps: [{type: manifest, path: k8s}]}}\n"
    project.write((project.folder / "forge.yaml").read_text() + stack)
    assert project.found().files == {"web": ["web.py"]}


def test_who_is_advised_to_restart(project):
    project.start(
        web=WEB,
        api={"command": "python3 tests/fake_api.py"},
        cache={"command": ["sh", "-c", "exec redis-server --port 1"]},
        db={"command": "./start-db.sh"},
        assets=WEB | {"restartOnChange": []},
    )
    project.edit("web.py", "tests/fake_api.py")
    assert project.found().files == {"web": ["web.py"], "api": ["tests/fake_api.py", "web.py"]}
    project.edit("start-db.sh")
    assert project.found().files["db"] == ["start-db.sh"]
    assert project.replaced_by_up() == set()


def test_the_content_at_the_start_is_no_edit(project):
    project.edit("web.py", text="not staged")
    project.start(web=WEB)
    project.edit("web.py", "src/shop.py")
    assert project.found().files == {"web": ["src/shop.py", "web.py"]}
    project.edit("web.py", text="not staged")
    project.edit("src/shop.py", text="first")
    project.git("add", "web.py")
    assert project.found().files == {}


@pytest.mark.parametrize("flag", ["--assume-unchanged", "--skip-worktree"])
def test_a_file_that_git_does_not_watch_is_compared_by_its_content(project, flag):
    project.commit()
    project.git("update-index", flag, "web.py", "src/shop.py")
    project.edit("src/shop.py", text="local")
    project.start(web=WEB)
    project.edit("src/shop.py", text="local")
    assert project.found().files == {}
    project.edit("web.py", "src/shop.py")
    assert project.found().files == {"web": ["src/shop.py", "web.py"]}


def test_an_untracked_source_is_compared_by_its_content(project):
    project.edit("new.py", "gone.py", "page.html", text="first")
    project.start(web=WEB)
    project.edit("new.py", text="first")
    project.git("add", "page.html")
    assert project.found().files == {}
    project.edit("new.py")
    (project.folder / "gone.py").unlink()
    assert project.found().files == {"web": ["gone.py", "new.py"]}


def test_a_commit_is_no_edit_and_a_checkout_is(project):
    project.commit()
    project.edit("web.py", "new.py", text="second")
    project.start(web=WEB)
    project.edit("web.py", "new.py", text="second")
    project.edit("src/shop.py", text="first")
    project.commit("web.py", "new.py")
    assert project.found().files == {}
    project.git("checkout", "HEAD~")
    assert project.found().files == {"web": ["new.py", "web.py"]}


def test_a_submodules_files_count(project):
    project.edit("lib/util.py", text="first")
    project.git("-C", "lib", "init")
    project.commit(folder="lib")
    project.git("submodule", "add", "./lib", "lib")
    project.start(web=WEB)
    assert project.found().files == {}
    project.edit("lib/util.py")
    assert project.found().files == {"web": ["lib/util.py"]}


def test_a_file_that_is_written_during_up_counts_until_git_ignores_it(project):
    project.start(web=WEB)
    project.machine.before = lambda _: project.settle() or project.edit("schema.rb", text="generated")
    project.start(web=WEB, release={"command": "exit 0", "job": True})
    assert project.found().files == {"web": ["schema.rb"]}
    project.edit(".gitignore", text="schema.rb\n")
    project.git("rm", "--cached", "--force", "schema.rb")
    assert project.found().files == {}


@pytest.mark.parametrize("is_tracked", [True, False])
def test_a_known_server_has_the_files_that_its_command_names(project, is_tracked):
    project.edit("redis.conf", "redis.state", text="first")
    if is_tracked:
        project.git("add", "redis.conf")
    project.start(web=WEB, cache={"command": "redis-server redis.conf --pidfile redis.state"})
    project.edit("redis.conf", "redis.state", "web.py")
    assert project.found().files == {"cache": ["redis.conf"], "web": ["web.py"]}


@pytest.mark.parametrize("source", ["*.py", "misspelt"])
def test_a_listed_path_that_does_not_exist_leaves_the_check_on(project, source):
    project.start(web=WEB | {"restartOnChange": [source]})
    assert project.found().files == {}
    project.edit("web.py")
    assert project.found().files == {"web": ["web.py"]}


def test_a_process_that_restarted_by_itself_has_read_the_edit(project):
    project.start(web=WEB)
    project.edit("web.py")
    restarted_at = time.time()
    assert project.found(started_at=restarted_at).files == {}
    project.settle()
    project.edit("web.py", text="first")
    assert project.found(started_at=restarted_at).files == {"web": ["web.py"]}


@pytest.mark.parametrize(
    ("name", "is_code"),
    [
        *((name, True) for name in ("web.py", "src/shop.py", "src/new.js", "made/kept.js")),
        *(
            (name, False)
            for name in ("README.md", "tests/helper.py", "rows.csv", "data/db.json", "dist/a.js")
        ),
        *((name, False) for name in ("env/lib/a.py", "node_modules/a/b.js", ".tox/a.py", "made/a.js")),
    ],
)
@pytest.mark.parametrize("has_outer_repository", [False, True])
def test_outside_a_repository_files_count_as_untracked(project, name, is_code, has_outer_repository):
    project.leave_git()
    if has_outer_repository:
        project.git("init", "..")
        project.edit("../.gitignore", text="*\n")
    project.edit("env/pyvenv.cfg")
    project.edit("made/.gitignore", text="*\n!kept.js\n")
    project.start(web=WEB, assets=WEB | {"restartOnChange": []})
    project.edit("src/old.py", text="first")  # saved again, with the same content
    project.edit(name)
    assert project.found() == EditedCode({"web": [name]} if is_code else {})


@pytest.mark.parametrize("has_git", [True, False])
@pytest.mark.parametrize(
    ("command", "name", "verdict"),
    [
        ("haproxy -f haproxy.cfg", "haproxy.cfg", "files"),
        ("serve -c rules.yaml", "rules.yaml", "files"),
        ("serve settings.toml", "settings.toml", "files"),
        ("serve todos.yaml", "todos.yaml", "doubtful"),
        ("serve --config=app.json", "app.json", "files"),
        ("cd api && node --no-cache ./app.js", "api/app.js", "files"),
        ("uvicorn api.main:app", "api/main.py", "files"),
        ("python3 -m tasks", "tasks.py", "files"),
        ("serve items.json", "items.json", "doubtful"),
        ("serve --db rows.yaml", "rows.yaml", "doubtful"),
        ("serve --state last.json", "last.json", None),
        ("serve state.yaml", "state.yaml", None),
        ("redis-server --cluster-config-file a.conf", "a.conf", None),
        ("serve nodes.conf", "nodes.conf", None),
        ("date >version.py; python3 version.py", "version.py", None),
        ("envsubst <a.in >> a.conf; nginx -c a.conf", "a.conf", None),
        ("serve rows.csv", "rows.csv", None),
    ],
)
def test_an_untracked_file_that_the_command_names(project, has_git, command, name, verdict):
    if not has_git:
        project.leave_git()
    project.edit(name, text="first")
    project.start(app={"command": ["sh", "-c", command], "job": False})
    project.edit(name)
    expected = EditedCode(**{verdict: {"app": [name]}} if verdict else {})
    assert project.found() == expected


def test_untracked_settings_that_no_command_names_get_a_warning(project):
    names = ["settings.yaml", "nodes.conf", "haproxy.cfg", "dist/app.yaml"]
    project.edit(*names, text="first")
    project.start(web=WEB, balancer={"command": "haproxy -f haproxy.cfg", "restartOnChange": []})
    project.edit(*names, "report.yaml")
    assert project.found() == EditedCode(doubtful={"web": ["settings.yaml"]})


def test_a_named_file_that_git_ignores_or_that_is_new_is_no_edit(project):
    project.edit("dist/app.js", text="first")
    project.start(web={"command": "node dist/app.js made.conf"})
    project.edit("dist/app.js", "made.conf")
    assert project.found() == EditedCode()


def test_a_repository_that_ignores_the_whole_lab_hides_no_named_file(project):
    project.leave_git()
    project.git("init", "..")
    project.edit("../.gitignore", text="*\n")
    project.start(web=WEB)
    project.edit("web.py")
    assert project.found().files == {"web": ["web.py"]}


def test_one_commands_output_is_not_the_code_of_another(project):
    project.start(web=WEB, stamp={"command": ["sh", "-c", "date >schema.rb; serve"]})
    project.edit("schema.rb")
    assert project.found() == EditedCode()


@pytest.mark.parametrize("sign", ["at the start", "during the run", "Redis's comment"])
def test_settings_that_the_program_may_have_rewritten_get_only_a_warning(project, monkeypatch, sign):
    project.edit("a.conf", text="first")
    project.start(web={"command": "serve a.conf"})
    began = time.time() if sign == "during the run" else math.inf
    project.settle()
    if sign == "at the start":
        monkeypatch.setattr(edited_code, "_START_UP_S", 600.0)
    project.edit("a.conf", text="# Generated by CONFIG REWRITE" if sign == "Redis's comment" else "second")
    assert project.found(began) == EditedCode(doubtful={"web": ["a.conf"]})


def test_settings_that_redis_has_rewritten_as_it_started_are_no_edit(project, monkeypatch):
    monkeypatch.setattr(edited_code, "_START_UP_S", 600.0)
    project.edit("sentinel.conf", text="first")
    project.start(watcher={"command": "redis-server sentinel.conf --sentinel"})
    project.edit("sentinel.conf", text="first\n# Generated by CONFIG REWRITE")
    assert project.found() == EditedCode()


def test_a_process_that_the_run_has_started_gets_only_a_warning(project):
    began = time.time()
    project.start(web=WEB)
    project.edit("version.py")
    assert project.found(began) == EditedCode(doubtful={"web": ["version.py"]})


def test_the_script_of_a_request_is_code_only_for_a_service_that_names_it(project):
    project.edit("smoke", "smoke.py", text="first")
    project.git("add", ".")
    project.start(web=WEB, clock={"command": "python3 smoke.py"})
    project.edit("smoke", "smoke.py", "src/page.html")
    found = project.found(command="./smoke src/page.html && python3 smoke.py")
    assert found.files == {"web": ["src/page.html"], "clock": ["smoke.py", "src/page.html"]}


def test_listed_sources_are_an_ordinary_edit(project):
    project.edit("dist/app.js")
    project.start(web=WEB | {"restartOnChange": ["src", "web.py"]}, built=WEB | {"restartOnChange": "dist"})
    project.edit("schema.rb", "src/__pycache__/shop.pyc", "src/a.out", "src/.shop.py.swp", "src/dev.sqlite3")
    project.edit("src/pg/PG_VERSION", "src/pg/base/1")
    assert (project.found().files, project.replaced_by_up()) == ({}, set())
    for name, service in [("web.py", "web"), ("src/new/a.py", "web"), ("dist/app.js", "built")]:
        project.settle()
        project.edit(name)
        assert (project.found().files, project.replaced_by_up()) == ({service: [name]}, {service})
    project.settle()
    (project.folder / "src/old.py").unlink()
    assert (project.replaced_by_up(), project.replaced_by_up()) == ({"web"}, set())


def test_a_warning_lists_each_set_of_files_once():
    many = [f"{number}.py" for number in range(12)]
    warning = edit_warning({"worker": ["a\x1b.py"], "web": ["a\x1b.py"], "clock": many})
    assert '9.py and 2 more changed after clock started; "a\\u001b.py" changed after web, worker' in warning
    assert warning.endswith("`praxis-forge service restart clock web worker`")


@pytest.mark.parametrize("command", ["python3 web.py", "uvicorn web:app", "python3 -m web"])
def test_an_imported_file_is_code_whatever_its_name(project, command):
    web = "import os, ab_test as ab\nfrom src import (\n  shop,\n)\ndef check():\n    import lazy_test\n"
    project.edit("web.py", text=f"{web}try:\n    from local import *\nexcept ImportError:\n    pass\n")
    project.edit("src/shop.py", text="from .test_mode import ON")
    project.edit(".gitignore", text="local.py\nother.py")
    names = ("ab_test.py", "src/test_mode.py", "lazy_test.py", "web_test.py", "local.py", "other.py")
    project.edit(*names, text="first")
    project.start(web=WEB | {"command": command})
    assert project.found() == EditedCode()
    project.edit(*names)
    assert project.found() == EditedCode({"web": ["ab_test.py", "src/test_mode.py"]}, {"web": ["local.py"]})
