"""What `status` counts as drift, which makes it fail."""

from dataclasses import replace

import pytest

from forge.plan.details import Detail, Mark
from forge.plan.readiness.lifetimes import IF_A_JOB
from forge.plan.reports.status import resource_status
from forge.plan.values import Key, Phase
from forge.render import details
from forge.render.details import why_down
from forge.spec.lifetime import Lifetime
from tests.forge.kit.plans import ME, OTHER, live, record, service

WEB = service("web")
OF_COMPOSE = replace(WEB, resource=replace(WEB.resource, compose_defaults=True))
PULLED = replace(WEB, key=Key("image", "web"), owned=False)
BUILT = replace(PULLED, in_place=True)
OLD = replace(record(WEB), fingerprint="old")
EDITED = "configuration differs from forge.yaml"
TAKEN = "its name is taken by a resource that this lab does not own"


def drift(desired, recorded, observed, **options):
    why = why_down(observed, desired, recorded) if observed else ""
    return resource_status(WEB.key, desired, recorded, observed, None, ME, why_down=why, **options).drift


@pytest.mark.parametrize(
    ("desired", "recorded", "observed", "expected"),
    [
        (WEB, record(WEB), live(WEB), ""),
        (WEB, record(WEB), None, "missing"),
        (WEB, None, None, "not created yet"),
        (replace(WEB, start=False), None, None, ""),
        (WEB, OLD, live(WEB, fingerprint="old"), EDITED),
        (WEB, OLD, live(WEB), ""),
        (WEB, record(WEB), live(WEB, fingerprint=None), EDITED),
        (WEB, record(WEB), live(WEB, owner=OTHER), TAKEN),
        (WEB, record(WEB), live(WEB, Phase.STOPPED), "stopped outside Forge"),
        (WEB, replace(record(WEB), stopped=True), live(WEB, Phase.STOPPED), ""),
        (WEB, record(WEB), live(WEB, detail=Detail(Mark.EXITED)), ""),
        (OF_COMPOSE, record(WEB), live(WEB, detail=Detail(Mark.EXITED)), details.EXITED),
        (OF_COMPOSE, record(WEB), live(WEB), ""),
        (None, record(WEB), live(WEB), "no longer in forge.yaml"),
        (None, record(WEB), None, ""),
        (None, record(PULLED), live(PULLED), ""),
        (PULLED, OLD, live(PULLED, owner=None), ""),
        (BUILT, OLD, live(BUILT, owner=None), "its build inputs changed"),
        (BUILT, record(BUILT), live(BUILT, owner=None), ""),
        (BUILT, OLD, None, "missing"),
    ],
)
def test_drift(desired, recorded, observed, expected):
    assert "; ".join(drift(desired, recorded, observed)) == expected


def test_a_file_that_does_not_load_has_removed_nothing():
    assert drift(None, record(WEB), live(WEB), judged=False) == ()


@pytest.mark.parametrize(("recorded", "is_edited"), [(record(WEB), False), (OLD, True), (None, True)])
def test_the_record_tells_whether_a_broken_resource_was_also_edited(recorded, is_edited):
    found = drift(WEB, recorded, live(WEB, Phase.BROKEN, fingerprint=None))
    assert found
    assert (EDITED in found) == is_edited


@pytest.mark.parametrize(
    ("lifetime", "exit_code", "may_be_a_job"),
    [(Lifetime.SERVER_OR_SETUP, 0, True), (Lifetime.SERVER_OR_SETUP, 1, False), (Lifetime.SERVER, 0, False)],
)
def test_a_service_that_has_ended_is_down(lifetime, exit_code, may_be_a_job):
    why = why_down(live(WEB, Phase.FAILED, exit_code=exit_code), replace(WEB, lifetime=lifetime), record(WEB))
    assert why
    assert (IF_A_JOB in why) == may_be_a_job
