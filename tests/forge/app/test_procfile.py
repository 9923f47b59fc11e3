"""The lab that `config init` writes beside a Procfile."""

import subprocess

import pytest

from forge.app.lab import LabOptions, find
from forge.app.procfile import lab_from_procfile
from forge.cli.main import run
from forge.errors import UsageError
from forge.spec.files import FolderFiles
from forge.spec.problems import ConfigErrors
from tests.forge.spec.reading import load_text


def loaded_in(folder, text):
    return load_text(text, files=FolderFiles(folder))


def names_in(folder):
    return [service.name for service in find(LabOptions(folder)).load().environment.spec.services]


def written(folder, procfile, encoding="utf-8"):
    (folder / "Procfile").write_bytes(procfile.encode(encoding))
    return lab_from_procfile(find(LabOptions(folder)))


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_each_entry_is_a_shell_line_with_its_own_port(tmp_path, encoding):
    text = "web: a 'b: c' && d\r\n\r\n# old: x\r\nMail_Worker:e\r\nrelease: f\r\napi: g ${PORT} ${N:-2}"
    loaded = loaded_in(tmp_path, written(tmp_path, text, encoding))
    web, worker, release, api = services = loaded.environment.spec.services
    assert web.command[1:] == ("-c", "a 'b: c' && d")
    assert (worker.name, worker.env, worker.ports) == ("mail-worker", {"PORT": "5100"}, ())
    assert [port.host for port in (*web.ports, *api.ports)] == [5300]
    assert [one.job for one in services] == [False, False, True, False]
    assert [[need.name for need in one.depends_on] for one in services] == [
        ["release"],
        ["release"],
        [],
        [],
    ]
    assert release.restart == "on-failure"
    assert web.depends_on[0].condition == "completed"
    assert loaded.warnings == ()


def test_a_release_that_can_need_no_other_line_gets_one_attempt(tmp_path):
    release, _ = loaded_in(tmp_path, written(tmp_path, "release: a\nweb: b")).environment.spec.services
    assert (release.restart, release.depends_on) == ("no", ())


@pytest.mark.parametrize(
    ("file", "flags"),
    [("Procfile.dev", []), ("Procfile.dev", ["-c", "Procfile.dev"]), ("procs", ["-c", "procs"])],
)
def test_init_never_overwrites_its_input(tmp_path, monkeypatch, file, flags):
    monkeypatch.chdir(tmp_path)
    (tmp_path / file).write_text("css: watch\n")
    assert run(["config", "init", "--force", *flags]) == 0
    assert (tmp_path / file).read_text() == "css: watch\n"
    assert names_in(tmp_path) == ["css"]


def test_init_names_the_lines_that_start_before_the_release(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "Procfile").write_text("release: a\nweb: b\ncss: c\ndb: d\n")
    assert run(["config", "init"]) == 0
    assert (
        "start before it: db. These lines start beside it, and restart as often: css."
        in capsys.readouterr().err
    )


@pytest.mark.parametrize(
    ("line", "release_needs", "line_needs", "retried"),
    [
        ("db: ./start", ["db"], [], ["release"]),
        ("store: cd x && A=b exec /bin/redis-server", ["store"], [], ["release"]),
        ("store: ./start", [], [], ["release", "store"]),
        ("css: psql -U postgres", [], [], ["release", "css"]),
        ("jobs: bin/jobs", [], ["release"], []),
    ],
)
def test_only_a_known_server_holds_up_the_release(tmp_path, line, release_needs, line_needs, retried):
    services = loaded_in(tmp_path, written(tmp_path, f"release: a\n{line}")).environment.spec.services
    assert [[need.name for need in one.depends_on] for one in services] == [release_needs, line_needs]
    assert [one.name for one in services if one.restart == "on-failure"] == retried


def test_without_a_release_every_line_ends_before_the_servers(tmp_path):
    services = loaded_in(tmp_path, written(tmp_path, "web: a\ncss: b\nredis: c")).environment.spec.services
    assert [[need.name for need in one.depends_on] for one in services] == [["redis"], ["redis"], []]


def test_init_prefers_the_file_for_development(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "Procfile").write_text("web: a\n")
    (tmp_path / "Procfile.dev").write_text("css: b\n")
    assert run(["config", "init"]) == 0
    assert "reading Procfile.dev, and not Procfile" in capsys.readouterr().err
    assert names_in(tmp_path) == ["css"]


def test_only_the_port_is_copied_from_the_env_file(tmp_path):
    (tmp_path / ".env").write_text("export PORT=3000\nKEY=hunter2\n")
    text = written(tmp_path, "web: a")
    (web,) = loaded_in(tmp_path, text).environment.spec.services
    assert (web.env, web.env_file) == ({"PORT": "3000"}, (".env",))
    assert "hunter2" not in text


@pytest.mark.parametrize(
    ("text", "words"),
    [("a: x\nweb x", "Procfile:2: expected"), ("a_b: x\na-b: y", "Procfile:2: two"), ("# x", "no processes")],
)
def test_no_process_is_lost_silently(tmp_path, text, words):
    with pytest.raises(UsageError, match=words):
        written(tmp_path, text)


def test_an_edit_takes_effect_and_a_mistake_names_its_line(tmp_path):
    (tmp_path / "forge.yaml").write_text(written(tmp_path, "web: a"))
    (tmp_path / "Procfile").write_text("web: a\nworker: b\n")
    assert names_in(tmp_path) == ["web", "worker"]
    (tmp_path / "Procfile").write_text("web: a\nworker b\n")
    with pytest.raises(ConfigErrors) as raised:
        names_in(tmp_path)
    assert "Procfile:2" in str(raised.value.problems[0].place)


@pytest.mark.parametrize(
    ("repository", "expected"),
    [(None, (".",)), ("app", (".",)), (".", None)],
    ids=["no git", "root", "subfolder"],
)
def test_the_application_restarts_after_any_edit_unless_the_project_is_larger(
    tmp_path, monkeypatch, repository, expected
):
    monkeypatch.setenv("GIT_CEILING_DIRECTORIES", str(tmp_path.parent))
    folder = tmp_path / "app"
    folder.mkdir()
    if repository:
        subprocess.run(["git", "init", "-q", tmp_path / repository], check=True)
    text = written(folder, "web: a\nmail_worker: b\nrelease: c\ndb: d\ncss: e")
    services = loaded_in(folder, text).environment.spec.services
    assert [one.restart_on_change for one in services] == [expected, expected, None, None, None]


def test_the_entry_of_a_deleted_line_is_named(tmp_path):
    text = written(tmp_path, "web: a\nworker: b")
    (tmp_path / "Procfile").write_text("web: a")
    with pytest.raises(ConfigErrors) as refusal:
        loaded_in(tmp_path, text)
    (problem,) = refusal.value.problems
    assert problem.message == 'the service "worker" has neither a command nor an image'
    assert "delete this entry" in problem.help
