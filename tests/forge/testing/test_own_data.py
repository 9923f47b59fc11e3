"""Tests get volumes of their own, and leave the developer's data and passwords as they were."""

import shutil

import pytest

from tests.forge.kit.compose import HEAD, write_files
from tests.forge.kit.forked_forge import ForkedForge

pytestmark = pytest.mark.slow

LAB = """\
spec:
  secrets: [{name: pw}]
  volumes: [{name: data%s}, {name: other}]
  services:
    - {name: db, command: sleep 600, job: false, env: {DATA: /data}, volumes: ["data:/data"], secrets: {PW: pw}}
    - {name: cache, command: sleep 600, job: false, volumes: ["other:/data"]}
    - {name: migrate, command: "sh -c 'echo ran >>runs.log'", job: true, dependsOn: [db]}
"""


@pytest.fixture
def lab(tmp_path):
    env = {"FORGE_RUNTIME": "embedded", "XDG_STATE_HOME": str(tmp_path / "xdg"), "FORGE_MIN_UPTIME": "0.05"}
    forge = ForkedForge(tmp_path / "shop", env)
    write_files(forge.folder, {"forge.yaml": HEAD % "shop" + LAB % ""})
    yield forge
    forge("down", "-v")


def add_row(lab):
    lab("exec", "-T", "db", "sh", "-c", 'touch "$DATA/row"')


def volumes(lab):
    return sorted(path.name.partition("-")[0] for path in lab.folder.glob(".forge/volumes/*"))


def runs(lab):
    return (lab.folder / "runs.log").read_text().count("ran")


def test_a_lab_that_tests_leave_running_is_ordinary_until_kept_data_has_its_names(lab):
    lab("test", "--keep", "--", "true")
    assert "testVolumes" not in lab.data("status")
    add_row(lab)
    lab("down")
    lab("test", "--keep", "--", "true")
    assert volumes(lab) == ["data", "data_test", "other", "other_test"]
    assert "a plain `down` deletes them: data, other" in lab("status").stdout
    assert "for the data that `down` kept: data, other" in lab("up").stderr
    assert runs(lab) == 3
    lab("down")
    assert volumes(lab) == ["data", "other"]
    assert (lab.folder / ".forge/volumes/data/row").exists()


def test_tests_delete_only_the_secrets_that_they_created(lab):
    lab("test", "--", "true")
    assert not (lab.folder / ".forge").exists()
    lab("up")
    lab("down")
    # As on an engine after a renaming of the folder, nothing shows that a volume needs the password.
    shutil.rmtree(lab.folder / ".forge/volumes")
    shutil.rmtree(lab.env["XDG_STATE_HOME"])
    secret = lab.folder / ".forge/secrets/pw/value"
    password = secret.read_text()
    lab("test", "--", "true")
    assert (secret.read_text(), volumes(lab)) == (password, [])


@pytest.mark.parametrize(
    ("keep", "way_on"),
    [("", ("up", "--take-over")), pytest.param(", keep: true", ("down", "-v"), marks=pytest.mark.long)],
    ids=["default", "keep"],
)
def test_up_stops_if_a_kept_volume_is_gone(lab, keep, way_on):
    write_files(lab.folder, {"forge.yaml": HEAD % "shop" + LAB % keep})
    lab("up")
    lab("down")
    shutil.rmtree(lab.folder / ".forge")
    if not keep:
        lab("test", "--", "true")
    assert "the data of volume/data, volume/other is gone" in lab("up", check=2).stderr
    lab(*way_on)
    lab("up")


def test_down_v_of_a_service_resets_only_its_volumes_and_the_jobs_that_need_it(lab):
    lab("up")
    add_row(lab)
    changes = lab.data("down", "-v", "db", "--dry-run")["plan"]["changes"]
    assert sorted(change["name"] for change in changes) == ["data", "db", "migrate"]
    lab("down", "-v", "db")
    assert volumes(lab) == ["other"]
    lab("test", "--", "true")
    assert (runs(lab), list(lab.folder.glob(".forge/volumes/data/*"))) == (2, [])
    lab("down")
    lab("down", "-v", "cache")
    assert volumes(lab) == ["data"]
    lab("up")


@pytest.mark.long
def test_down_v_of_a_service_spares_a_volume_on_which_another_runs(lab):
    write_files(lab.folder, {"forge.yaml": HEAD % "shop" + (LAB % "").replace("other:/data", "data:/data")})
    lab("up")
    assert "down -v db cache" in lab("down", "-v", "db", check=2).stderr
    assert "data" in volumes(lab)


@pytest.mark.long
def test_a_secret_is_deleted_after_the_volumes(lab):
    lab("up")
    changes = lab.data("down", "-v", "--dry-run")["plan"]["changes"]
    kinds = [change["kind"] for change in changes if change["kind"] in ("secret", "volume")]
    assert kinds == ["volume", "volume", "secret"]
