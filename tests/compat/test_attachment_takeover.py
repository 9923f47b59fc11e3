"""A folder that a release has attached stays attached, and the faults that the release recorded there end."""

import httpx
import pytest

from tests.forge.attach.test_compose_project import running_project
from tests.forge.kit.released_forge import run_released
from tests.kit import release

pytestmark = pytest.mark.docker


@pytest.mark.parametrize("version", release.newest_in_ci("0.10.0"))
def test_the_faults_of_an_attached_project_hold_and_are_restored(docker, tmp_path, version):
    with running_project(docker, tmp_path) as project:
        before = project.fingerprint()
        run_released(project, version, "attach")
        run_released(project, version, "fault", "pause", "app-2")
        run_released(project, version, "fault", "partition", "my-db", "--peer", "app-1")
        run_released(project, version, "fault", "partition", "front", "--peer", "host")

        assert project.lapses() == [None, None, None]
        assert project.reaches("app-1", "my_db-1") == {False}
        url = f"http://{project('service', 'port', 'front', '80').stdout.strip()}/passwd"
        project("detach")
        assert project.state("app-2") == "running"
        assert project.reaches("app-1", "my_db-1") == {True}
        assert httpx.get(url, trust_env=False, timeout=30).is_success
        assert project.fingerprint() == before


@pytest.mark.long
@pytest.mark.parametrize("version", release.since("0.11.0"))
def test_a_refuse_fault_holds_and_is_restored(docker, tmp_path, version):
    with running_project(docker, tmp_path) as project:
        run_released(project, version, "attach")
        run_released(project, version, "fault", "refuse", "my-db")

        assert project.lapses() == [None]
        assert project.reaches("app-1", "my_db-1") == {False}
        project("detach")
        assert project.reaches("app-1", "my_db-1") == {True}
