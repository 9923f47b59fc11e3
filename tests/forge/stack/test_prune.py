"""Pruning deletes what a step has dropped, unless another step or another lab may need it."""

import json
from dataclasses import replace

import pytest

from forge.plan.data_safety.ownership import APPLIED_BY, owner_labels
from forge.plan.interfaces.resource_kind import ApplyIntent
from forge.plan.objects import FILE, ObjectRef, StepOutput
from forge.plan.values import Key, Recorded, RecordPhase
from forge.stack.objects.cluster_view import ClusterView
from forge.stack.prune import prune
from tests.forge.kit.fake_kube_api import kube_with, manifest
from tests.forge.kit.plans import OTHER
from tests.forge.stack.step_lab import OWNER, StepLab

STEP = Key("step", "east/base/01-manifest")
NEXT_STEP = Key("step", "east/base/02-manifest")
OTHER_CLUSTERS_STEP = Key("step", "west/app/01-manifest")
NAMESPACE = ObjectRef("v1", "Namespace", "", "shop")
CLAIM = ObjectRef("v1", "PersistentVolumeClaim", "shop", "db")
OUTPUT = StepOutput(FILE, "out")
DECLARING = "{type: manifest, path: claim.yaml}"
UNREADABLE = "{type: manifest, path: missing.yaml}"
CHART = "{type: helm, release: later, chart: repository/later}"
WRITING = "{type: template-file, source: claim.yaml, target: out}"


class ViewWithChart(ClusterView):
    """Has the objects of every chart without helm; None if they cannot be rendered."""

    in_chart = ()

    def chart(self, release):
        return self.in_chart and [manifest(*ref.address) for ref in self.in_chart]


@pytest.fixture
def fate(tmp_path):
    def fate(dropped, *, owner=OWNER, applied_by=STEP, then=CHART, later_chart=(), tenant=OWNER, records=()):
        """Prune one object or file, and return "deleted", "tracked" (still recorded) or "forgotten"."""
        marks = {"labels": owner_labels(owner) if owner else {}, "annotations": {APPLIED_BY: str(applied_by)}}
        kube = kube_with(
            manifest("v1", "ConfigMap", "shop", "tenant", labels=owner_labels(tenant)),
            *(manifest(*ref.address, **marks) for ref in dropped.objects),
        )
        lab = StepLab(tmp_path, lambda _: kube)
        lab.write("empty.yaml", "")
        lab.write("claim.yaml", json.dumps(manifest(*CLAIM.address)))
        lab.write(OUTPUT.name, "written")
        step = lab.settled(lab.spec("{type: manifest, path: empty.yaml}", then), STEP).resource
        view = ViewWithChart(step, lab, kube, {}, lab.cancel)
        view.in_chart = later_chart
        context = replace(lab.site(), records=lambda: {record.key: record for record in records})
        kept = prune(STEP, dropped, step, view, context)
        if lab.files.exists(OUTPUT.name) and all(kube.get(*ref.address) for ref in dropped.objects):
            return "tracked" if kept else "forgotten"
        assert kept is None
        return "deleted"

    return fate


@pytest.mark.parametrize(
    ("ref", "situation", "expected"),
    [
        pytest.param(CLAIM, {}, "deleted", id="nothing declares it"),
        pytest.param(CLAIM, {"then": DECLARING}, "tracked", id="another step declares it"),
        pytest.param(CLAIM, {"then": UNREADABLE}, "tracked", id="a step cannot be rendered yet"),
        pytest.param(CLAIM, {"later_chart": [CLAIM]}, "tracked", id="a later chart has it"),
        pytest.param(CLAIM, {"later_chart": [NAMESPACE]}, "deleted", id="a later chart lacks it"),
        pytest.param(CLAIM, {"later_chart": None}, "tracked", id="a later chart cannot be rendered yet"),
        pytest.param(CLAIM, {"applied_by": NEXT_STEP}, "forgotten", id="another step has applied it"),
        pytest.param(CLAIM, {"owner": OTHER}, "forgotten", id="another lab's"),
        pytest.param(CLAIM, {"owner": None}, "forgotten", id="the user's"),
        pytest.param(NAMESPACE, {}, "deleted", id="a namespace that only this lab uses"),
        pytest.param(NAMESPACE, {"tenant": OTHER}, "forgotten", id="a shared namespace"),
    ],
)
def test_a_dropped_object(fate, ref, situation, expected):
    assert fate(ApplyIntent("east", (ref,)), **situation) == expected


@pytest.mark.parametrize(
    ("recorded_by", "phase", "then", "expected"),
    [
        (STEP, RecordPhase.CREATED, CHART, "deleted"),
        (STEP, RecordPhase.CREATED, WRITING, "tracked"),
        (NEXT_STEP, RecordPhase.CREATED, CHART, "forgotten"),
        (NEXT_STEP, RecordPhase.REMOVING, CHART, "deleted"),
        (OTHER_CLUSTERS_STEP, RecordPhase.CREATED, CHART, "forgotten"),
    ],
    ids=str,
)
def test_a_dropped_file(fate, recorded_by, phase, then, expected):
    record = Recorded(recorded_by, phase, outputs=(OUTPUT,))
    dropped = ApplyIntent("east", (), (), (OUTPUT,))
    assert fate(dropped, then=then, records=[record]) == expected
