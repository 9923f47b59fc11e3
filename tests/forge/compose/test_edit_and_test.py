"""`test` on a Compose project with builds, on a real engine."""

import json

import pytest

from tests.forge.kit.compose import BOX, write_files

pytestmark = [pytest.mark.docker, pytest.mark.slow, pytest.mark.long]

CAT = ("test", "--", "docker", "exec")


@pytest.fixture
def project(lab):
    lab.env = {**lab.env, "FORGE_MIN_UPTIME": "0.1"}
    yield lab
    lab("down", "-v")


def test_a_cache_in_the_layer_stops_no_test_of_edited_code_but_of_an_edited_variable(project):
    compose = "services: {web: {build: ., environment: {A: '%d'}}}"
    dockerfile = f"FROM {BOX}\nCOPY . /app\nCMD echo 1 >/cache && exec serve\n"
    write_files(project.folder, {"compose.yaml": compose % 1, "Dockerfile": dockerfile, "page": "old"})
    write_files(project.folder, {".dockerignore": "compose.yaml", "lab-logs/1/state.json": ""})
    project("up")
    write_files(project.folder, {"page": "new"})
    assert project(*CAT, f"{project.folder.name}-web", "cat", "/app/page").stdout == "new"
    assert "lab-logs" not in project.shell("web", "ls /app")
    write_files(project.folder, {"compose.yaml": compose % 2})
    refusal = project("test", "--", "true", check=2).stderr
    assert ("FG0874" in refusal, "--delete-data" in refusal) == (True, False)
    assert [path.name for path in (project.folder / "lab-logs").iterdir()] == ["1"]


def test_old_packages_in_an_anonymous_volume_stop_tests_until_it_is_renewed(project):
    dockerfile = f"FROM {BOX}\nCOPY package /app/modules/\nCOPY page /app/\n"
    compose = "services: {web: {build: ., volumes: [/app/modules]}}"
    write_files(
        project.folder, {"compose.yaml": compose, "Dockerfile": dockerfile, "package": "old", "page": "1"}
    )
    project("up")
    write_files(project.folder, {"page": "2"})
    project("test", "--", "true")
    write_files(project.folder, {"package": "new"})
    for before in (("status",), ("up",)):
        project(*before, check=None)
        assert " down web` and test again" in project("test", "--", "true", check=6).stderr
    project("down", "web")
    assert project(*CAT, f"{project.folder.name}-web", "cat", "/app/modules/package").stdout == "new"


def test_a_job_with_a_context_of_its_own_has_all_of_its_code(project):
    compose = """services:
      assets: {build: ui, command: cp /app.css /www/, volumes: ["www:/www"]}
      web: {image: %s, volumes: ["www:/www"], depends_on: {assets: {condition: service_completed_successfully}}}
volumes: {www: }"""
    dockerfile = f"FROM {BOX}\nCOPY . /\n"
    write_files(
        project.folder, {"compose.yaml": compose % BOX, "ui/Dockerfile": dockerfile, "ui/app.css": "old"}
    )
    project("up")
    first_run = project.docker("ps", "-aq", "--filter=name=-assets")
    write_files(project.folder, {"ui/README.md": "#"})
    for command in (("test", "--", "true"), ("status",), ("restart", "web")):
        project(*command)
    assert project.docker("ps", "-aq", "--filter=name=-assets") == first_run
    write_files(project.folder, {"ui/app.css": "new"})
    assert "the files that assets must run for" in project("test", "--", "true", check=6).stderr


def test_an_init_script_in_a_build_needs_a_reset(project):
    dockerfile = f"FROM {BOX}\nCOPY init.sql /docker-entrypoint-initdb.d/\n"
    compose = "{services: {db: {build: ., volumes: ['data:/data']}}, volumes: {data: {}}}"
    write_files(project.folder, {"compose.yaml": compose, "Dockerfile": dockerfile, "init.sql": "1"})
    project("up")
    write_files(project.folder, {"init.sql": "2"})
    assert "down -v db`" in project("test", "--", "true", check=6).stderr
    project("down", "-v", "db")
    project("test", "--", "true")


def test_a_new_password_on_old_data_gets_a_warning(project):
    project.docker("tag", BOX, "praxis.test/postgres:1")
    compose = """services: {db: {image: "praxis.test/postgres:1", volumes: ["data:/data"], environment: {POSTGRES_PASSWORD: %s}}}
volumes: {data: }"""
    write_files(project.folder, {"compose.yaml": compose % "first"})
    assert "POSTGRES_PASSWORD" not in project("up").stderr
    write_files(project.folder, {"compose.yaml": compose % "second"})
    assert "reads POSTGRES_PASSWORD only while its data is empty" in project("plan").stderr


def test_a_copy_builds_under_a_tag_of_its_own(project):
    compose = f"services: {{web: {{build: ., image: '{project.folder.name}:dev'}}}}"
    dockerfile = f"FROM {BOX}\nARG PAGE\nRUN echo $PAGE >/page\n"
    compose = compose.replace("build: .", "build: {context: ., args: {PAGE: '${PAGE:-mine}'}}")
    write_files(project.folder, {"compose.yaml": compose, "Dockerfile": dockerfile})
    project("up")
    copy = ("--name", f"{project.folder.name}-copy", "--set", "PAGE=copy")
    page = ("docker", "exec", f"{copy[1]}-web", "cat", "/page")
    assert project("test", *copy, "--", *page).stdout == "copy\n"
    project("status")
    project("plan", "--detailed-exitcode")


def test_a_copy_does_not_replace_a_base_image_with_other_files(project):
    base = f"{project.folder.name}-base:dev"
    services = {"base": {"build": "base", "image": base}, "web": {"build": "web"}}
    files = {
        "base/Dockerfile": f"FROM {BOX}\nCOPY page /\n",
        "web/Dockerfile": f"FROM {base}\n",
        "base/page": "1",
    }
    write_files(project.folder, files | {"compose.yaml": json.dumps({"services": services})})
    project("up")
    copy = ("test", "--name", f"{project.folder.name}-copy", "--", "true")
    project(*copy)
    project("status")
    write_files(project.folder, {"base/page": "2"})
    assert "FG0797" in project(*copy, check=2).stderr


def test_a_restart_repeats_a_job_only_for_its_own_files(project):
    def job(script):
        return {"build": ".", "command": f"sh /app/{script}", "volumes": ["./runs:/runs"]}

    done = {"condition": "service_completed_successfully"}
    web = {"build": ".", "depends_on": {"migrate": done, "seed": done}}
    services = {"migrate": job("migrate.sh"), "seed": job("seed.sh"), "web": web}
    files = {f"{name}.sh": f"echo {name} >>/runs/log\n" for name in ("migrate", "seed")}
    files |= {
        "Dockerfile": f"FROM {BOX}\nCOPY . /app\n",
        ".dockerignore": "runs",
        "runs/log": "",
        "view.py": "1",
    }
    write_files(project.folder, files | {"compose.yaml": json.dumps({"services": services})})
    project("up")
    for edit, repeated in [("view.py", ""), ("migrations/1.sql", ""), ("seed.sh", "seed\n")]:
        for command in (("service", "restart", "web"), ("run", "--rm", "web", "true")):
            name = edit.replace("1.sql", f"{len(command)}.sql")
            write_files(project.folder, {name: f"{files.get(name, '')}# {command}", "runs/log": ""})
            project(*command)
            assert (project.folder / "runs/log").read_text() == repeated, (name, command)
