"""What a save under `up --watch` may do, and which files are no edit."""

from dataclasses import replace

import pytest

from forge.app.watch import LabWatcher
from forge.errors import UsageError
from forge.host.files import LabFiles
from forge.plan.build_context.ignore import DockerIgnore
from forge.stack.directories import list_files
from tests.forge.kit.fake_lab import HEAD, FakeLab, file

pytestmark = pytest.mark.usefixtures("brief_uptime")

WEB = file("name: web, args: [serve]")


@pytest.mark.slow
def test_only_the_typed_run_deletes_data_or_replaces_on_request(tmp_path):
    lab = FakeLab(tmp_path)
    lab.write(WEB + "  secrets: [{name: one}, {name: two}]")
    lab.up()
    lab.write(WEB + "  secrets: [{name: two}]")
    watcher = LabWatcher(lab.lab, replace(lab.request, replace=("service/web",), deletes_data=True))
    assert set(map(str, watcher.up(lab.listener, lab.cancel)[1].done)) == {"secret/one", "service/web"}
    assert watcher.up(lab.listener, lab.cancel)[0].is_empty
    lab.write(WEB)
    with pytest.raises(UsageError, match="FG0874"):
        watcher.up(lab.listener, lab.cancel)
    assert (tmp_path / ".forge/secrets/two/value").exists()


def test_an_editors_files_are_no_input(tmp_path):
    sources = [".env", "a.py", "movie.swf"]
    for name in (*sources, ".a.py.swp", ".a.py.swo"):
        (tmp_path / name).touch()
    (tmp_path / ".#a.py").symlink_to("me@here.1")
    files = LabFiles(tmp_path, tmp_path / ".forge")
    assert list(list_files("", files)) == sources
    for name in ("a.py~", "#a.py#", "a.py___jb_tmp___"):
        (tmp_path / name).touch()
    assert [name for name, _ in files.tree(".", DockerIgnore())] == sources


def test_a_save_replaces_a_container_that_wrote_files_and_names_each_once(tmp_path):
    lab = FakeLab(tmp_path)
    lab.write(WEB)
    watcher = LabWatcher(lab.lab, lab.request)
    watcher.up(lab.listener, lab.cancel)
    for number, written in enumerate([("/etc/a",), ("/etc/a",), ("/etc/a", "/etc/b")]):
        (container,) = lab.machine.containers.values()
        container.written = written
        lab.write(file(f"name: web, args: [v{number}]"))
        assert list(map(str, watcher.up(lab.listener, lab.cancel)[1].done)) == ["service/web"]
    warnings = [note.partition(" outside")[0] for note in lab.notes if "outside its volumes" in note]
    assert warnings == ["warning: service/web wrote /etc/a", "warning: service/web wrote /etc/b"]


def test_a_save_keeps_the_files_of_an_embedded_service(tmp_path):
    lab = FakeLab(tmp_path)
    text = WEB.replace("docker", "embedded") + "  images: [{name: 'app:1', process: []}]"
    lab.write(text)
    watcher = LabWatcher(lab.lab, lab.request)
    watcher.up(lab.listener, lab.cancel)
    (service,) = lab.machine.containers.values()
    service.written = ("/data/rows",)
    lab.write(text.replace("serve", "edited"))
    assert watcher.up(lab.listener, lab.cancel)[1].is_complete
    (service,) = lab.machine.containers.values()
    service.written = ("/data/rows",)
    lab.write(text.replace("name: web", "name: renamed"))
    with pytest.raises(UsageError, match=r"FG0874.*/data/rows"):
        watcher.up(lab.listener, lab.cancel)


@pytest.mark.parametrize("has_image", [False, True])
def test_an_edited_procfile_is_named_in_a_lab_of_processes(tmp_path, has_image):
    lab = FakeLab(tmp_path)
    process = HEAD.replace("docker", "embedded") + "  services: [{name: web, command: sh}]"
    lab.write(WEB if has_image else process)
    notes = []
    listener = replace(lab.listener, note=notes.append)
    watcher = LabWatcher(lab.lab, lab.request)
    watcher.up(listener, lab.cancel)
    (tmp_path / "Procfile").write_text("web: other")
    watcher.up(listener, lab.cancel)
    assert any("Procfile" in note for note in notes) != has_image
