"""Pruning deletes what a step has dropped, unless another step or another lab may need it."""

from types import SimpleNamespace

import pytest

from forge.plan.deletion_policy import DOWN, DeletionPolicy
from forge.plan.interfaces.resource_kind import ApplyIntent
from forge.plan.objects import FILE, HelmRelease, ObjectRef, StepOutput
from forge.plan.ownership import APPLIED_BY, owner_labels
from forge.plan.values import Key, RecordPhase
from forge.stack.inventory import identities
from forge.stack.prune import prune
from tests.forge.kit.plans import ME, OTHER

STEP = Key("step", "dev/app/01-manifest")
NEXT_STEP = Key("step", "dev/app/02-manifest")
OTHER_CLUSTERS_STEP = Key("step", "west/app/01-manifest")
NAMESPACE = ObjectRef("v1", "Namespace", "", "shop")
CLAIM = ObjectRef("v1", "PersistentVolumeClaim", "shop", "db")
OUTPUT = StepOutput(FILE, "out")


def fate(
    dropped,
    *,
    owner=ME,
    applied_by=STEP,
    declared=(),
    is_complete=True,
    later_chart=(),
    of_other_labs=(),
    records=(),
):
    """Prune one object or file, and return "deleted", "tracked" (still recorded) or "forgotten"."""
    deleted = []
    metadata = {
        "uid": "1",
        "labels": owner_labels(owner) if owner else {},
        "annotations": {APPLIED_BY: str(applied_by)},
    }
    kube = SimpleNamespace(
        get=lambda *_: {"metadata": metadata},
        patch=lambda *_: None,
        delete=lambda refs, **_: deleted.extend(refs),
        namespace_contents=lambda *_: of_other_labs,
    )
    view = SimpleNamespace(
        kube=kube,
        inventory=SimpleNamespace(
            has=lambda ref: ref.identity in identities(declared), outputs=declared, is_complete=is_complete
        ),
        releases_after=lambda _: [HelmRelease("shop", "later")],
        chart=lambda _: later_chart,
        charted=lambda _: identities(later_chart or ()),
    )
    files = SimpleNamespace(exists=lambda _: True, remove=deleted.append)
    context = SimpleNamespace(
        owner=ME,
        deletions=DeletionPolicy(DOWN),
        kube=lambda _: kube,
        files=SimpleNamespace(within=lambda _: files),
        records=lambda: {record.key: record for record in records},
        progress=print,
        cancel=None,
    )
    kept = prune(STEP, dropped, SimpleNamespace(cluster="dev"), view, context)
    if deleted:
        assert kept is None
        return "deleted"
    return "tracked" if kept else "forgotten"


@pytest.mark.parametrize(
    ("ref", "situation", "expected"),
    [
        pytest.param(CLAIM, {}, "deleted", id="nothing declares it"),
        pytest.param(CLAIM, {"declared": [CLAIM]}, "tracked", id="another step declares it"),
        pytest.param(CLAIM, {"is_complete": False}, "tracked", id="a step cannot be rendered yet"),
        pytest.param(CLAIM, {"later_chart": [CLAIM]}, "tracked", id="a later chart has it"),
        pytest.param(CLAIM, {"later_chart": [NAMESPACE]}, "deleted", id="a later chart lacks it"),
        pytest.param(CLAIM, {"later_chart": None}, "tracked", id="a later chart cannot be rendered yet"),
        pytest.param(CLAIM, {"applied_by": NEXT_STEP}, "forgotten", id="another step has applied it"),
        pytest.param(CLAIM, {"owner": OTHER}, "forgotten", id="another lab's"),
        pytest.param(CLAIM, {"owner": None}, "forgotten", id="the user's"),
        pytest.param(NAMESPACE, {}, "deleted", id="a namespace that only this lab uses"),
        pytest.param(NAMESPACE, {"of_other_labs": [CLAIM]}, "forgotten", id="a shared namespace"),
    ],
)
def test_a_dropped_object(ref, situation, expected):
    assert fate(ApplyIntent("dev", (ref,)), **situation) == expected


@pytest.mark.parametrize(
    ("recorded_by", "phase", "declared", "expected"),
    [
        (STEP, RecordPhase.CREATED, [], "deleted"),
        (STEP, RecordPhase.CREATED, [OUTPUT], "tracked"),
        (NEXT_STEP, RecordPhase.CREATED, [], "forgotten"),
        (NEXT_STEP, RecordPhase.REMOVING, [], "deleted"),
        (OTHER_CLUSTERS_STEP, RecordPhase.CREATED, [], "forgotten"),
    ],
    ids=str,
)
def test_a_dropped_file(recorded_by, phase, declared, expected):
    record = SimpleNamespace(key=recorded_by, phase=phase, outputs=[OUTPUT])
    dropped = ApplyIntent("dev", (), (), (OUTPUT,))
    assert fate(dropped, declared=declared, records=[record]) == expected
