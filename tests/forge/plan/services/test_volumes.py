"""Which volumes stay, and what a plan says about data."""

from dataclasses import replace

import pytest

from forge.app import up
from forge.spec.problems import ConfigErrors
from tests.forge.kit.fake_adapters import FakeClusterLab
from tests.forge.kit.fake_host import Machine
from tests.forge.kit.fake_lab import HEAD, FakeLab, file
from tests.forge.spec.reading import load_text

pytestmark = pytest.mark.slow

DB = file("name: db, volumes: [{name: rows, target: /data}]") + "  volumes: [{name: rows, keep: %s}]\n"
CLAIM = "apiVersion: v1\nkind: PersistentVolumeClaim\nmetadata: {name: rows}\n"
MAP = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: settings}\n"


@pytest.fixture(autouse=True)
def _own_host_directory(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "xdg"))


@pytest.fixture
def lab(tmp_path):
    return FakeLab(tmp_path / "lab")


def test_down_keeps_a_named_volume_if_the_state_is_lost(lab):
    lab.write(DB % "true")
    lab.up()
    lab.write("[")
    lab.lab.store.path.unlink()
    assert lab.down().is_complete
    assert (list(lab.machine.volumes), lab.running()) == (["lab_rows"], set())


@pytest.mark.parametrize(
    ("text", "left"),
    [
        pytest.param(DB % "true" + "  typo: 1\n", ["lab_rows"], id="a new keep and an unknown field"),
        pytest.param(DB % "true" + "[", ["lab_rows"], id="a new keep and broken YAML"),
        pytest.param("[", [], id="no keep"),
    ],
)
def test_down_deletes_no_volume_that_a_broken_file_may_keep(lab, text, left):
    lab.write(DB % "false")
    lab.up()
    lab.write(text)
    assert lab.down().is_complete
    assert list(lab.machine.volumes) == left


def test_a_volume_dropped_from_the_file_stays_until_down(lab):
    lab.write(DB % "false")
    lab.up()
    lab.write(file("name: db"))
    lab.up()
    assert lab.up()[0].is_empty
    assert list(lab.machine.volumes) == ["lab_rows"]
    lab.down()
    assert not lab.machine.volumes


def test_keep_false_gives_up_a_volume_that_was_kept(lab):
    lab.write(DB % "true")
    lab.up()
    lab.down()
    lab.write(DB % "false")
    lab.up()
    assert lab.machine.volumes
    lab.down()
    assert not lab.machine.volumes


@pytest.mark.parametrize(
    ("mount", "message"),
    [
        ("name: row", 'no volume "row"'),
        ("readOnly: true", "either a source or a name"),
        ("name: rows, source: data", "either a source or a name"),
        ("name: rows, restartOnChange: true", "restartOnChange needs a source"),
    ],
)
def test_invalid_mounts(mount, message):
    with pytest.raises(ConfigErrors) as caught:
        load_text((DB % "true").replace("name: rows, target", f"{mount}, target"))
    assert [message in problem.message for problem in caught.value.problems] == [True]


def test_the_plan_names_data_in_clusters_that_it_deletes(tmp_path):
    lab = FakeClusterLab(tmp_path / "lab", Machine())
    clusters = HEAD + "  clusters: [{name: east, stacks: [s]}]\n  stacks: {s: {steps: [%s]}}\n"

    def losses(*replaced):
        plan = up.plan(lab.lab, print, replace(lab.request, replace=replaced)).plan
        assert plan.actions
        return {str(a.change.key): a.change.data_loss for a in plan.actions if a.change.data_loss}

    lab.write(clusters % "{type: manifest, path: m.yaml}")
    (lab.folder / "m.yaml").write_text(CLAIM)
    assert lab.up()[1].is_complete
    assert losses("cluster/east") == {"cluster/east": "deletes all data in the cluster"}
    (lab.folder / "m.yaml").write_text(f"{CLAIM}---\n{MAP}")
    assert losses() == {}
    dropped = {"step/east/s/01-manifest": "may delete the data in PersistentVolumeClaim default/rows"}
    (lab.folder / "m.yaml").write_text(MAP)
    assert losses() == dropped
    lab.write(clusters % "{type: configmap, name: other, data: {a: b}}")
    assert losses() == dropped
    lab.write(HEAD)
    assert losses() == {"cluster/east": "deletes all data in the cluster"}
