"""Which edits stop tests on a lab of containers, and that tests repeat no job. The machine is a fake one."""

import json
import re
import subprocess

import pytest
import yaml

from forge.app.restarts import code_recorder
from forge.errors import UsageError
from forge.host import baselines, git_files
from forge.spec.problems import ConfigErrors
from tests.forge.app.edited_lab import JOB, PROJECT, Project
from tests.forge.kit.compose import write_files
from tests.forge.kit.fake_lab import HEAD

pytestmark = pytest.mark.usefixtures("brief_uptime", "no_fsync")


@pytest.fixture
def project(tmp_path, monkeypatch):
    return Project.made_in(tmp_path, monkeypatch)


@pytest.mark.parametrize(
    ("mount", "name", "stops"),
    [
        *((".:/srv", name, True) for name in ("app/web.py", "-app/web.py", "app/new.py", "README.md")),
        (".:/srv", "junit.xml", False),
        ("./app:/srv", "nginx.conf", False),
        ("./tests/nginx:/etc/nginx/conf.d", "tests/nginx/new.conf", True),
        ("./nginx.conf:/nginx.conf", "nginx.conf", True),
        ("./README.md:/prompt.md:ro", "README.md", True),
    ],
)
def test_an_edit_in_a_servers_mount(project, mount, name, stops):
    project.start(web={"volumes": [mount]})
    project.edit(name)
    assert project.test() == ("service restart web" if stops else "")


@pytest.mark.parametrize("is_home", [False, True])
def test_a_hidden_folder_counts_outside_git_unless_it_is_in_the_home_folder(project, monkeypatch, is_home):
    if is_home:
        monkeypatch.setenv("HOME", str(project.folder))
    write_files(project.folder, {".streamlit/config.toml": "first"})
    project.start(web=PROJECT)
    project.edit(".streamlit/config.toml")
    assert project.test() == ("" if is_home else "service restart web")


@pytest.mark.parametrize(
    ("name", "stops"), [("nginx.conf", True), ("tests/nginx/site.conf", True), ("data/nodes.yaml", False)]
)
def test_a_store_sees_its_mounts_apart_from_its_data(project, name, stops):
    project.start(redis={"volumes": ["./data:/data", "./nginx.conf:/a.conf", "./tests/nginx:/etc/redis"]})
    project.edit(name)
    assert project.test() == ("service restart redis" if stops else "")


@pytest.mark.parametrize(("name", "stops"), [("data/nodes.yaml", True), ("data/upload.png", False)])
def test_only_code_counts_in_a_mounted_folder_that_git_ignores(project, name, stops):
    write_files(project.folder, {".gitignore": "data", "data/upload.png": ""})
    subprocess.run(["git", "init", "-q", project.folder], check=True)
    project.start(web={"volumes": ["./data:/public"]})
    project.edit(name)
    assert project.test() == ("service restart web" if stops else "")


SEED = PROJECT | JOB | {"entrypoint": ["app/seed.py"]}
SHOP = {
    "db": {"volumes": ["rows:/data", "./init:/docker-entrypoint-initdb.d"]},
    "cache": {"args": ["redis-server", "/a.conf"], "volumes": ["./nginx.conf:/a.conf"]},
    "migrate": PROJECT | JOB,
    "seed": SEED,
    "assets": JOB | {"volumes": ["./app:/ui", "rows:/www"]},
    "web": PROJECT,
    "worker": {"volumes": ["./app:/app", "./schema.sql:/schema.sql"]},
}


def test_one_block_covers_all_services(project):
    project.set(ignoreEdits=["/notes"])
    project.start(**SHOP)
    project.edit("README.md")
    project.test()
    lines = {"cache": ["nginx.conf"], "web": ["."], "worker": ["app", "schema.sql"]}
    assert project.block() == {
        "ignoreEdits": ["/notes", "/tests", "/README.md"],
        "services": [{"name": name, "restartOnChange": paths} for name, paths in lines.items()],
    }


@pytest.mark.parametrize(
    ("name", "result"),
    [
        ("tests/kit.py", ""),
        ("README.md", ""),
        ("spec/openapi.yaml", "web"),
        ("-schema.sql", "web worker"),
        ("migrations/0002.sql", "migrate web"),
        ("app/seed.py", "ask seed"),
    ],
)
def test_after_the_block_is_pasted_and_its_questions_are_answered(project, name, result):
    project.start(**{name: SHOP[name] for name in ("db", "migrate", "seed", "web", "worker")})
    project.edit("README.md", "once")
    project.test()
    project.paste()
    answers = {"migrate": ["migrations"], "seed": []}
    project.declare(
        **project.services | {job: SHOP[job] | {"restartOnChange": answers[job]} for job in answers}
    )
    assert project.test() == ""
    project.edit(name, "again")
    assert sorted(project.test().split()) == sorted(result.split())


@pytest.mark.parametrize(
    ("server", "is_offered"),
    [
        ({"volumes": ["./tests:/app/tests"]}, True),
        ({"volumes": ["./tests:/home/wiremock"]}, False),
        ({"volumes": ["./tests/nginx:/etc/nginx"]}, False),
        (JOB | {"volumes": ["./tests:/fixtures"]}, False),
        (PROJECT | {"args": ["python3", "tests/kit.py"]}, False),
        (PROJECT | {"args": ["npm", "--prefix", "tests/nginx", "start"]}, False),
    ],
)
def test_the_block_ignores_no_tests_that_a_service_is_known_to_use(project, server, is_offered):
    project.start(web=PROJECT, mock=server)
    project.edit("app/web.py")
    project.test()
    assert ("/tests" in project.block()["ignoreEdits"]) == is_offered


def test_the_block_ignores_no_tests_in_which_a_process_runs(project):
    mock = {"name": "mock", "command": "npm start", "workingDir": "tests/nginx", "job": False}
    project.write(f"{HEAD.replace('docker', 'embedded')}  services: [{json.dumps(mock)}]\n")
    project.settle()
    assert project.up()[1].is_complete
    project.edit("tests/nginx/site.conf")
    assert project.test() == "service restart mock"
    assert project.block()["ignoreEdits"] == ["/README.md"]


@pytest.mark.parametrize("servers", [{}, {"web": PROJECT}], ids=["jobs alone", "with a server"])
@pytest.mark.parametrize("job", ["migrate", "release", "seed", "assets"])
def test_pasting_the_block_hides_no_edit_from_a_job_and_no_command_names_it(project, job, servers):
    project.start(**servers, **{job: PROJECT | JOB})
    project.edit("app/page.html")
    project.test()
    project.paste()
    assert project.test() == f"ask {job}"
    assert f"start {job}" not in project.refusal.hint
    assert "service start JOB` repeats a job, but a seed may" in project.refusal.hint


def test_each_answer_in_the_block_is_valid_once_it_is_uncommented(project):
    project.start(assets=SHOP["assets"], web=PROJECT)
    project.edit("app/page.html")
    project.test()
    name, *answers = [line.replace("# ", "", 1) for line in project.refusal.snippet if "    # " in line][1:]
    assert [yaml.safe_load(f"{name}\n{answer}") for answer in answers] == [
        [{"name": "assets", "restartOnChange": paths}] for paths in (["app"], ["PATH"], [])
    ]


def test_the_block_has_a_mount_outside_the_lab(project):
    write_files(project.folder, {"../lib/a.py": ""})
    project.start(web={"volumes": [f"{project.folder.parent}/lib:/lib"]})
    project.edit("../lib/a.py")
    project.test()
    project.paste()
    assert (project.test(), project.test()) == ("web", "")


def test_a_store_that_rewrites_its_settings_gets_an_empty_list(project):
    project.start(cache=SHOP["cache"])
    project.edit("nginx.conf", "# Generated by CONFIG REWRITE")
    project.test()
    assert project.block()["services"] == [{"name": "cache", "restartOnChange": []}]


@pytest.mark.parametrize(
    ("sources", "name", "result"),
    [
        *((None, name, "ask seed") for name in ("app/seed.py", "app/web.py", "schema.sql")),
        ([], "app/seed.py", "ask seed"),
        ([], "app/web.py", ""),
        (["schema.sql"], "app/seed.py", "ask seed"),
        (["schema.sql"], "schema.sql", "seed"),
    ],
    ids=str,
)
def test_an_edit_in_a_jobs_mount(project, sources, name, result):
    project.start(seed=SEED | {"restartOnChange": sources})
    project.edit(name)
    assert project.test() == result


@pytest.mark.parametrize(
    ("name", "named"),
    [("app/web.py", ["web", "migrate"]), ("app/seed.py", ["web", "migrate", "seed"]), ("a.log", [])],
)
def test_up_names_the_servers_and_jobs_that_run_edited_code(project, name, named):
    project.start(web=PROJECT, migrate=PROJECT | JOB, seed=SEED | {"restartOnChange": []})
    project.edit(name)
    project.up()
    said = "\n".join(project.notes)
    assert re.findall(r"(?:the job|changed after) (\w+)", said) == named
    assert not re.search("service start [a-z]", said)


@pytest.mark.parametrize(
    ("sources", "result"),
    [(None, "ask seed"), ([], "ask seed"), (["app/seed.py"], "seed")],
    ids=str,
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
    blob_id = git_files.blob_id
    monkeypatch.setattr(baselines, "_MAX_READS", 2)
    monkeypatch.setattr(code_recorder, "_CLOCK_TICK_S", 0.0)
    monkeypatch.setattr(
        git_files, "blob_id", lambda path, **limit: reads.append(path) or blob_id(path, **limit)
    )
    write_files(project.folder, {f"app/{number}.py": "" for number in range(20)})
    project.start(a=PROJECT, b=PROJECT | {"dependsOn": ["a"]}, c=PROJECT | {"dependsOn": ["b"]})
    assert len([path for path in reads if path.parent.name not in ("migrations", "init")]) == 2
    for number in range(20):
        project.edit(f"app/{number}.py")
    assert project.test() == "service restart a b c"


@pytest.mark.parametrize("pattern", ["./tests", "", "!", "[z-a]", "a\\", "[[:alpha:]]"])
def test_a_pattern_that_cannot_match_is_refused(project, pattern):
    project.set(ignoreEdits=["*.[ch]", pattern])
    project.declare(web=PROJECT)
    with pytest.raises(ConfigErrors) as refusal:
        project.lab.load()
    assert [problem.message for problem in refusal.value.problems] == ["invalid pattern"]
