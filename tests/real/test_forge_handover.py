"""The fields of an object that moves between a chart and a manifest, on a real API server."""

import pytest

from tests.real.stack_lab import HELM, MANIFEST, MAP

pytestmark = pytest.mark.apiserver

SERVICE = "apiVersion: v1\nkind: Service\nmetadata: {name: s, namespace: NS}\nspec: {ports: [{port: %d}]}\n"


def test_an_object_that_leaves_a_chart_keeps_its_ignored_field(lab):
    lab.up(HELM)
    lab.write("m.yaml", MAP % ("a", "manifest"))
    lab.up(f"{MANIFEST}, ignoreDifferences: [{{jsonPointers: [/data/v]}}]")
    assert lab.get("cm/a") == "manifest"


@pytest.mark.long
@pytest.mark.parametrize("helm", [3, pytest.param(4, marks=pytest.mark.long)])
def test_a_service_moves_into_a_chart_that_changes_its_port(lab):
    lab.write("m.yaml", SERVICE % 80)
    lab.up(MANIFEST)
    uid = lab.get("service/s", "..uid")
    lab.write("chart/templates/s.yaml", SERVICE % 81)
    lab.up(HELM)
    assert (lab.get("service/s", "..uid"), lab.get("service/s", ".spec.ports[*].port")) == (uid, "81")
    lab.forge("plan", "--detailed-exitcode")


@pytest.mark.long
def test_the_preview_warns_when_an_object_loses_one_of_two_writers(lab):
    lab.write("chart/templates/a.yaml", MAP % ("a", "same") + "  old: field\n")
    lab.write("m.yaml", MAP % ("a", "same"))
    lab.up(HELM, MANIFEST)
    lab.write("chart/templates/a.yaml", MAP % ("a", "same"))
    lab.configure(HELM)
    assert "may lose fields that are not shown" in lab.forge("plan", "--diff").stdout
    lab.forge("up")
    assert lab.get("cm/a", ".data") == '{"v":"same"}'
