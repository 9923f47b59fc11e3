"""What a save under `up --watch` may do, and which files are no edit."""

from dataclasses import replace

import pytest

from forge.app.watch import LabWatcher
from forge.errors import UsageError
from forge.host.files import LabFiles
from forge.plan.ignore import DockerIgnore
from forge.stack.directories import list_files
from tests.kit.labs import FakeLab, file

WEB = file("name: web, args: [serve]")


@pytest.mark.slow
def test_only_the_typed_run_deletes_data_or_replaces_on_request(tmp_path):
    lab = FakeLab(tmp_path)
    lab.write(WEB + "  secrets: [{name: one}, {name: two}]")
    lab.up()
    lab.write(WEB + "  secrets: [{name: two}]")
    watcher = LabWatcher(lab.lab, replace(lab.request, replace=("service/web",)))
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
