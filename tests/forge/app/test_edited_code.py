"""Which edits of a process's code are reported, in a real git repository."""

import json
import math
import subprocess
import time
from dataclasses import replace

import pytest

from forge.app.live_services import observe_services
from forge.app.restarts.edited_code import find_edited_code
from forge.render.edited_code import edit_warning, uptime_note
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

    def settle(self):
        """Wait until the file system's coarse clock has passed the present moment."""
        now = time.time()
        marker = self.folder.parent / "clock"
        eventually(lambda: marker.touch() or marker.stat().st_ctime, lambda at: at > now)

    def edit(self, *names, text="edited"):
        write_files(self.folder, dict.fromkeys(names, text))

    def found(self, **observed):
        live = observe_services(self.lab, self.open_host).live
        return find_edited_code(self.lab, {name: replace(live[name], **observed) for name in live}, math.inf)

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


def test_only_tracked_text_files_that_may_be_code_count(project):
    project.start(web=WEB)
    project.git("add", "forge.yaml")
    project.edit(*FILES, "untracked.py", "src/new.py")
    project.edit("logo.png", text="\0")
    project.git("add", "src/new.py")
    project.git("rm", "-f", "src/old.py")
    code = ["schema.rb", "src/docs/views.py", "src/new.py", "src/old.py", "src/page.html", "src/shop.py"]
    assert project.found().files == {"web": [*code, "start-db.sh", "web.py"]}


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


def test_a_file_that_up_writes_counts_only_once_it_is_edited(project):
    project.start(web=WEB)
    project.edit("web.py")
    project.machine.before = lambda _: project.settle() or project.edit("schema.rb", text="generated")
    project.start(web=WEB, release={"command": "exit 0", "job": True})
    assert project.found().files == {"web": ["web.py"]}
    project.edit("schema.rb")
    assert project.found().files == {"web": ["schema.rb", "web.py"]}


def test_a_process_that_restarted_by_itself_has_read_the_edit(project):
    project.start(web=WEB)
    project.edit("web.py")
    restarted_at = time.time()
    assert project.found(started_at=restarted_at).files == {}
    project.settle()
    project.edit("web.py", text="first")
    assert project.found(started_at=restarted_at).files == {"web": ["web.py"]}


def test_outside_a_repository_only_the_uptime_is_known(project):
    (project.folder / ".git").rename(project.folder / "no-git")
    project.start(web=WEB, assets=WEB | {"restartOnChange": []})
    project.edit("web.py")
    found = project.found(started_at=1000.0)
    assert (found.files, found.unchecked) == ({}, {"web": 1000.0})
    assert "web for 5 min" in uptime_note(found.unchecked, 1300.0)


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
