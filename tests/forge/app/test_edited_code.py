"""Which edits of a process's code are reported, with and without a real git repository."""

import json
import subprocess
import time
from dataclasses import replace

import pytest

from forge.app.live_services import observe_services
from forge.app.restarts.service_code import LabCode
from forge.render.edited_code import edit_warning
from tests.forge.kit.compose import write_files
from tests.forge.kit.fake_lab import HEAD, FakeLab
from tests.kit.eventually import eventually

pytestmark = pytest.mark.usefixtures("brief_uptime", "no_fsync")

WEB = {"command": "python3 web.py", "job": False}
FILES = [
    *("web.py", "src/shop.py", "src/docs/views.py", "src/page.html", "src/old.py", "schema.rb"),
    *("README.md", "LICENSE", "doc/conf.py", "tests/helper.py", "src/shop_test.go", "tests/fake_api.py"),
    *("pgdata/PG_VERSION", "pgdata/postmaster.opts", "data/db.json", "appendonlydir/a.aof", "server.log"),
    *("start-db.sh", "logo.png"),
]


class Project(FakeLab):
    def start(self, ignored=(), **services):
        listed = json.dumps([{"name": name, **fields} for name, fields in services.items()])
        self.write(
            f"{HEAD.replace('docker', 'embedded')}  ignoreEdits: {json.dumps(ignored)}\n  services: {listed}\n"
        )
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

    def found(self, **observed):
        live = observe_services(self.lab, self.open_host).live
        live = {name: replace(live[name], **observed) for name in live}
        return LabCode(self.lab, self.lab.load().environment.spec, self.lab.state().key).edited_servers(live)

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
    made = Project(tmp_path / "lab")
    made.edit(*FILES, text="first")
    made.edit(".gitignore", text="*.out\ndist\n")
    made.git("init")
    made.git("add", ".")
    return made


def test_every_tracked_file_counts_whatever_its_name(project):
    project.start(web=WEB)
    project.git("add", "forge.yaml")
    project.edit(*FILES)
    project.edit("logo.png", text="\0")
    project.git("rm", "-f", "src/old.py")
    project.write((project.folder / "forge.yaml").read_text() + "# a note\n")
    assert project.found() == {"web": sorted(FILES)}


COUNTS_EVEN_IF_NEW = [
    *("new.py", ".env.local", "tests/new.py", "app.yaml", "a.sql", "pages/a.html"),
    *("local.py", "conf/local.py"),  # these are ignored
]
COUNTS_IF_OLD = ["prompts/system.md", "rows.json", "uploads/a.png"]
NEVER_COUNTS = [
    *("a.out", "dist/a.js", "node_modules/a/b.js", "made/a.js"),
    *("junit.xml", "a.log", "dev.sqlite3", ".pytest_cache/v/nodeids"),
    *("pg/postgresql.conf", "env/lib/a.py", ".web.py.swp"),
]


@pytest.mark.parametrize("has_git", [True, False])
def test_which_untracked_files_count(project, has_git):
    names = [*COUNTS_EVEN_IF_NEW, *COUNTS_IF_OLD, *NEVER_COUNTS]
    if not has_git:
        project.leave_git()
    project.edit("pg/PG_VERSION", "env/pyvenv.cfg")
    project.edit(".gitignore", text="*.out\ndist\nlocal.py\nno-git\n")
    project.edit("made/.gitignore", text="*\n!.gitignore\n")
    project.start(web=WEB)
    project.edit(*names, text="first")
    assert project.found() == {"web": sorted(COUNTS_EVEN_IF_NEW)}
    project.start(web=WEB | {"env": {"A": "b"}})
    project.edit(*names, text="first")
    assert project.found() == {}
    project.edit(*names)
    assert project.found() == {"web": sorted(COUNTS_EVEN_IF_NEW + COUNTS_IF_OLD)}


@pytest.mark.parametrize("sources", [None, ["."]], ids=str)
def test_ignore_edits_hides_files_but_none_that_a_command_names(project, sources):
    api = {"command": "python3 tests/fake_api.py", "restartOnChange": sources}
    project.start(["/tests", "*.md", "!/doc/*.md"], web=WEB | {"restartOnChange": sources}, api=api)
    project.edit("tests/helper.py", "README.md")
    assert (project.found(), project.replaced_by_up()) == ({}, set())
    project.edit("tests/fake_api.py")
    assert project.found() == {"api": ["tests/fake_api.py"]}
    assert project.replaced_by_up() == ({"api"} if sources else set())


def test_a_program_outside_the_project_counts_despite_a_list(project):
    project.edit("../bin/server", text="first")
    project.start(web={"command": f"{project.folder.parent}/bin/server", "restartOnChange": ["."]})
    project.edit("../bin/server")
    assert project.found() == {"web": ["../bin/server"]}


def test_a_listed_file_counts_despite_ignore_edits(project):
    project.start(["*.md"], web=WEB | {"restartOnChange": ["README.md"]})
    project.edit("README.md")
    assert project.replaced_by_up() == {"web"}


@pytest.mark.parametrize(
    ("name", "pattern", "counts"),
    [
        ("data/rows.json", "/data/rows.json", False),
        ("data/rows.json", "/data", True),
        ("web.py", "web.py", True),
    ],
)
def test_only_its_exact_path_exempts_the_data_that_a_command_names(project, name, pattern, counts):
    project.edit(name, text="first")
    project.start([pattern], web={"command": f"serve {name}"})
    project.edit(name)
    assert bool(project.found()) == counts


@pytest.mark.parametrize("name", ["local.py", "server.log", "dist/app.js"])
def test_listing_the_project_misses_nothing_that_stopped_tests(project, name):
    project.edit(".gitignore", text="dist\nlocal.py\n")
    project.edit(name, text="first")
    project.start(web={"command": "node dist/app.js", "restartOnChange": ["."]})
    project.edit(name)
    assert project.replaced_by_up() == {"web"}


def test_the_inputs_of_a_step_are_not_a_processs_code(project):
    project.start(web=WEB)
    project.edit("k8s/app.yaml", "web.py")
    project.git("add", "k8s")
    stack = "  stacks: {app: {steps: [{type: manifest, path: k8s}]}}\n"
    project.write((project.folder / "forge.yaml").read_text() + stack)
    assert project.found() == {"web": ["web.py"]}


def test_who_is_advised_to_restart(project):
    project.start(
        web=WEB,
        api={"command": "python3 tests/fake_api.py"},
        cache={"command": ["sh", "-c", "exec redis-server --port 1"]},
        db={"command": "./start-db.sh"},
        assets=WEB | {"restartOnChange": []},
    )
    project.edit("web.py", "tests/fake_api.py")
    assert project.found() == {name: ["tests/fake_api.py", "web.py"] for name in ("web", "api")}
    project.edit("start-db.sh")
    assert project.found()["db"] == ["start-db.sh"]
    assert project.replaced_by_up() == set()


def test_the_content_at_the_start_is_no_edit(project):
    project.edit("web.py", text="not staged")
    project.start(web=WEB)
    project.edit("web.py", "src/shop.py")
    assert project.found() == {"web": ["src/shop.py", "web.py"]}
    project.edit("web.py", text="not staged")
    project.edit("src/shop.py", text="first")
    project.git("add", "web.py")
    assert project.found() == {}


@pytest.mark.parametrize("flag", ["--assume-unchanged", "--skip-worktree"])
def test_a_file_that_git_does_not_watch_is_compared_by_its_content(project, flag):
    project.commit()
    project.git("update-index", flag, "web.py", "src/shop.py")
    project.edit("src/shop.py", text="local")
    project.start(web=WEB)
    project.edit("src/shop.py", text="local")
    assert project.found() == {}
    project.edit("web.py", "src/shop.py")
    assert project.found() == {"web": ["src/shop.py", "web.py"]}


def test_an_untracked_source_is_compared_by_its_content(project):
    project.edit("new.py", "gone.py", "page.html", text="first")
    project.start(web=WEB)
    project.edit("new.py", text="first")
    project.git("add", "page.html")
    assert project.found() == {}
    project.edit("new.py")
    (project.folder / "gone.py").unlink()
    assert project.found() == {"web": ["gone.py", "new.py"]}


def test_a_commit_is_no_edit_and_a_checkout_is(project):
    project.commit()
    project.edit("web.py", "new.py", text="second")
    project.start(web=WEB)
    project.edit("web.py", "new.py", text="second")
    project.edit("src/shop.py", text="first")
    project.commit("web.py", "new.py")
    assert project.found() == {}
    project.git("checkout", "HEAD~")
    assert project.found() == {"web": ["new.py", "web.py"]}


def test_a_submodules_files_count(project):
    project.edit("lib/util.py", text="first")
    project.git("-C", "lib", "init")
    project.commit(folder="lib")
    project.git("submodule", "add", "./lib", "lib")
    project.start(web=WEB)
    assert project.found() == {}
    project.edit("lib/util.py")
    assert project.found() == {"web": ["lib/util.py"]}


def test_a_file_that_is_written_during_up_counts_unless_git_ignores_it(project):
    project.edit(".gitignore", text="version.py\n")
    project.start(web=WEB)
    project.machine.before = lambda _: project.settle() or project.edit("schema.rb", "version.py")
    project.start(web=WEB, release={"command": "exit 0", "job": True})
    assert project.found() == {"web": ["schema.rb"]}


@pytest.mark.parametrize("is_tracked", [True, False])
def test_a_known_server_has_the_files_that_its_command_names(project, is_tracked):
    project.edit("redis.conf", text="first")
    if is_tracked:
        project.git("add", "redis.conf")
    project.start(web=WEB, cache={"command": "redis-server redis.conf"})
    project.edit("redis.conf", "web.py")
    assert project.found() == {"cache": ["redis.conf"], "web": ["web.py"]}


@pytest.mark.parametrize("source", ["*.py", "misspelt"])
def test_a_listed_path_that_does_not_exist_leaves_the_check_on(project, source):
    project.start(web=WEB | {"restartOnChange": [source]})
    assert project.found() == {}
    project.edit("web.py")
    assert project.found() == {"web": ["web.py"]}


def test_a_process_that_restarted_by_itself_has_read_the_edit(project):
    project.start(web=WEB)
    project.edit("web.py")
    restarted_at = time.time()
    assert project.found(started_at=restarted_at) == {}
    project.settle()
    project.edit("web.py", text="first")
    assert project.found(started_at=restarted_at) == {"web": ["web.py"]}


@pytest.mark.parametrize("name", ["web.py", "README.md", "src/new.js", "made/kept.js"])
def test_a_lab_that_its_repository_ignores_counts_as_outside_git(project, name):
    project.leave_git()
    project.git("init", "..")
    project.edit("../.gitignore", text="*\n")
    project.edit("made/.gitignore", text="*\n!kept.js\n")
    project.start(web=WEB)
    project.edit(name, "made/a.js")
    assert project.found() == {"web": [name]}


@pytest.mark.parametrize(
    ("command", "name", "counts"),
    [
        ("haproxy -f dist/haproxy.cfg", "dist/haproxy.cfg", True),
        ("serve --config=dist/app.json", "dist/app.json", True),
        ("cd dist && node --no-cache ./app.js", "dist/app.js", True),
        ("uvicorn dist.main:app", "dist/main.py", True),
        ("python3 -m dist.tasks", "dist/tasks.py", True),
        ("serve dist/app.js", "dist/other.js", False),
        ("serve dist/rows.db", "dist/rows.db", False),
        ("date >version.py; python3 version.py", "version.py", False),
        ("envsubst <a.in >> a.conf; nginx -c a.conf", "a.conf", False),
    ],
)
def test_a_file_that_the_command_names_counts_even_in_an_ignored_folder(project, command, name, counts):
    project.edit(name, text="first")
    project.start(app={"command": ["sh", "-c", command], "job": False})
    project.edit(name)
    assert project.found() == ({"app": [name]} if counts else {})


def test_a_repository_that_ignores_the_whole_lab_hides_no_named_file(project):
    project.leave_git()
    project.git("init", "..")
    project.edit("../.gitignore", text="*\n")
    project.start(web=WEB)
    project.edit("web.py")
    assert project.found() == {"web": ["web.py"]}


def test_one_commands_output_is_not_the_code_of_another(project):
    project.start(web=WEB, stamp={"command": ["sh", "-c", "date >schema.rb; serve"]})
    project.edit("schema.rb")
    assert project.found() == {}


@pytest.mark.parametrize(
    ("command", "name", "counts"),
    [
        ("redis-server a.conf --sentinel", "a.conf", False),
        ("node dist/app.js", "dist/app.js", False),
        ("serve a.conf", "a.conf", True),
    ],
)
def test_a_store_may_rewrite_its_settings_during_up_and_a_server_its_build(project, command, name, counts):
    project.edit(name, text="first")

    def rewrite(_):
        if "first" in project.running():
            project.settle()
            project.edit(name, text="rewritten")

    project.machine.before = rewrite
    project.start(
        first={"command": command}, last={"command": "serve", "dependsOn": ["first"], "restartOnChange": []}
    )
    assert (project.folder / name).read_text() == "rewritten"
    assert bool(project.found()) == counts
    project.edit(name)
    assert project.found() == {"first": [name]}


def test_listed_sources_are_an_ordinary_edit(project):
    project.edit("dist/app.js")
    project.start(web=WEB | {"restartOnChange": ["src", "web.py"]}, built=WEB | {"restartOnChange": "dist"})
    project.edit("schema.rb", "src/__pycache__/shop.pyc", "src/a.out", "src/.shop.py.swp", "src/dev.sqlite3")
    project.edit("src/pg/PG_VERSION", "src/pg/base/1")
    assert (project.found(), project.replaced_by_up()) == ({}, set())
    for name, service in [("web.py", "web"), ("src/new/a.py", "web"), ("dist/app.js", "built")]:
        project.settle()
        project.edit(name)
        assert (project.found(), project.replaced_by_up()) == ({service: [name]}, {service})
    project.settle()
    (project.folder / "src/old.py").unlink()
    assert (project.replaced_by_up(), project.replaced_by_up()) == ({"web"}, set())


def test_a_warning_lists_each_set_of_files_once():
    many = [f"{number}.py" for number in range(12)]
    warning = edit_warning({"worker": ["a\x1b.py"], "web": ["a\x1b.py"], "clock": many}, "`restart`")
    assert '9.py and 2 more changed after clock started; "a\\u001b.py" changed after web, worker' in warning
    assert warning.endswith("run `restart`")
