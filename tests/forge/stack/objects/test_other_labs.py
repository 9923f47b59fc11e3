"""Only the id in a label says whose an object or release is."""

import pytest

from forge.plan.data_safety.ownership import owner_labels
from forge.plan.objects import HelmRelease
from forge.plan.values import Owner
from forge.stack.objects.handover import helm_marks
from forge.stack.objects.other_labs import other_lab, others_in
from tests.forge.kit.fake_kube_api import kube_with, manifest
from tests.forge.kit.plans import ME, OTHER

NAMESAKE = Owner(ME.environment, "a-colleagues-id")


@pytest.mark.parametrize(("owner", "other"), [(None, None), (ME, None), (OTHER, OTHER), (NAMESAKE, NAMESAKE)])
def test_whose_it_is(owner, other):
    labels = {"owner": "helm", "name": "web", "version": "1"} | (owner_labels(owner) if owner else {})
    record = manifest("v1", "Secret", "shop", "record", labels=labels)
    release = HelmRelease("shop", "web")
    kube = kube_with(record)
    for target in (record, release, {"metadata": helm_marks(release)}):
        assert other_lab(target, kube, ME) == other
    assert [ref.name for ref in others_in("shop", kube, ME)] == (["record"] if other else [])
    assert others_in("default", kube, ME) == ()
