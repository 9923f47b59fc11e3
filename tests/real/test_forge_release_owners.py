"""Every release is judged, and only the lab's own is repaired or uninstalled."""

import shutil

import pytest

from tests.forge.kit.released_forge import run_released
from tests.real.stack_lab import BOTH_HELMS, HELM, MANIFEST, MAP

pytestmark = pytest.mark.apiserver

NEVER_READY = """\
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: web, image: web}]}
"""


@BOTH_HELMS
def test_a_release_installed_by_hand_is_judged_and_stays_the_users(lab):
    lab.write("chart/templates/web.yaml", NEVER_READY)
    lab.run(f"helm install web {lab.forge.folder}/chart --set mine=kept")
    lab.up(f"{HELM}, awaitReady: false")
    lab.configure(HELM)
    lab.run("kubectl set image deployment/web web=by-hand")
    assert "web did not become available" in lab.forge("up", "--wait", "--timeout=1", check=6).stderr
    assert "unhealthy: Deployment" in lab.forge("status", "--wide", check=6).stdout
    lab.forge("down")
    assert (lab.get("configmap/a"), lab.get("deployment/web", "..image")) == ('{"mine":"kept"}', "by-hand")
    assert "praxis" not in lab.get("secrets,configmaps,deployments", "..labels")


@pytest.mark.long
def test_a_release_that_an_earlier_forge_did_not_record_is_judged(lab):
    lab.write("chart/templates/web.yaml", NEVER_READY)
    lab.run(f"helm install web {lab.forge.folder}/chart")
    lab.configure(f"{HELM}, awaitReady: false")
    run_released(lab.forge, "0.7.0", "up")
    lab.forge("up")
    lab.configure(HELM)
    assert "unhealthy: Deployment" in lab.forge("status", "--wide", check=6).stdout


@pytest.mark.parametrize("keeps_its_id", [True, pytest.param(False, marks=pytest.mark.long)])
def test_after_a_loss_of_the_state_only_the_id_restores_ownership(lab, keeps_its_id):
    lab.up(HELM)
    shutil.rmtree(lab.forge.folder / ".forge")
    if not keeps_its_id:
        shutil.rmtree(lab.forge.folder / "xdg")
    lab.forge("up", check=0 if keeps_its_id else 8)
    lab.forge("down")
    assert lab.run("helm list --short").split() == ([] if keeps_its_id else ["web"])


@pytest.mark.long
@BOTH_HELMS
def test_a_handover_that_succeeds_prints_no_error(lab):
    lab.write("m.yaml", MAP % ("a", "one"))
    lab.up(MANIFEST)
    uid = lab.get("cm/a", ".metadata.uid")
    said = lab.up(HELM).stderr
    assert lab.get("cm/a", ".metadata.uid") == uid
    assert lab.get("cm/a", r".metadata.annotations.meta\.helm\.sh/release-name") == "web"
    assert "Error" not in said
