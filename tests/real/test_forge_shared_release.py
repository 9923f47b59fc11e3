"""A Helm release that several steps upgrade belongs to the last of them."""

import pytest

from tests.real.stack_lab import HELM, MAP, new_lab

pytestmark = [pytest.mark.apiserver, pytest.mark.long]

CLAIM = """apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: rows}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
"""


def step(seeds):
    return f"{HELM}, values: {{seeds: '{seeds}'}}"


@pytest.fixture
def lab(control_plane, tmp_path):
    lab = new_lab(control_plane, tmp_path, 4)
    lab.write("chart/templates/b.yaml", MAP % ('"only-{{ .Values.seeds }}"', "x"))
    yield lab
    lab.forge("down")


def planned(lab):
    return [change["name"] for change in lab.forge.data("plan")["changes"]]


def test_it_settles_and_an_edit_or_drift_runs_only_the_last_step(lab):
    lab.up(step("none"), step("west"))
    assert planned(lab) == []
    lab.configure(step("none"), step("north"))
    assert planned(lab) == ["east/app/02-helm"]
    lab.configure(step("none"), step("west"))
    lab.run("helm rollback web 1")
    assert planned(lab) == ["east/app/02-helm"]
    lab.configure(step("none"))
    assert "east/app/01-helm" in planned(lab)


def test_it_settles_within_a_for_each(lab):
    lab.configure(f"type: for-each, property: seeds, steps: [{{{step('{{ item }}')}}}]")
    text = (lab.forge.folder / "forge.yaml").read_text()
    lab.write("forge.yaml", text.replace("stacks: [app]", "stacks: [app], properties: {seeds: [none, west]}"))
    lab.forge("up")
    assert planned(lab) == []


def test_an_earlier_step_does_not_silently_delete_the_claim_of_a_later_one(lab):
    lab.write("chart/templates/c.yaml", '{{ if eq .Values.seeds "west" }}\n' + CLAIM + "{{ end }}")
    lab.up(step("none"), step("west"))
    uid = lab.get("pvc/rows", ".metadata.uid")
    lab.configure(step("other"), step("west"))
    assert "FG0874" in lab.forge("up", check=None).stderr
    assert lab.get("pvc/rows", ".metadata.uid") == uid
