"""Build scenario records for the verifier's tests."""

from e2e.lab.grid_lab import EAST, WEST
from e2e.runner.observations import ACCEPTED, RENDERED, SYNCED, RevisionEvent, TrafficSample
from e2e.runner.recorder import ScenarioRecord
from e2e.runner.scenario import Evidence, Scenario, ScenarioResult, Step, StepResult
from forge.api import TimelineEvent
from grid.contract.overlay import Admission, Candidate, Format, Overlay

BEGUN = 1_000.0


def overlay(revision: int, *, east: Admission = Admission.NEW_AND_EXISTING) -> Overlay:
    """Two candidates, one in the east and one in the west."""
    candidates = (
        Candidate("inference_model", "m", EAST, f"gateway-{EAST}", "sha256:a", east, rank=0),
        Candidate("inference_model", "m", WEST, f"gateway-{WEST}", "sha256:b", rank=1),
    )
    return Overlay(Format.V1ALPHA2, "production", "edge", "edge", "sha256:d", candidates, revision=revision)


def revision_event(
    at: float, place: str, revision: int, *, east: Admission = Admission.NEW_AND_EXISTING
) -> RevisionEvent:
    return RevisionEvent(at, place, revision, overlay(revision, east=east) if place == RENDERED else None)


def loss(at: float = BEGUN + 1.0) -> tuple[RevisionEvent, ...]:
    """Revision 1 before, revision 2 without the east: rendered 0.9 s, synced 1.0 s, accepted 1.1 s after."""
    closed = Admission.NONE
    return (
        revision_event(BEGUN - 60, RENDERED, 1),
        revision_event(BEGUN - 60, SYNCED, 1),
        revision_event(BEGUN - 60, ACCEPTED, 1),
        revision_event(at + 0.9, RENDERED, 2, east=closed),
        revision_event(at + 1.0, SYNCED, 2, east=closed),
        revision_event(at + 1.1, ACCEPTED, 2, east=closed),
    )


def sent(at: float, *, status: int = 200, took_s: float = 0.01, cluster: str = "") -> TrafficSample:
    return TrafficSample(at, took_s, status, f"id-{at}", cluster=cluster)


def record(
    *,
    marks: tuple[TimelineEvent, ...] = (),
    requests: tuple[TrafficSample, ...] = (),
    revisions: tuple[RevisionEvent, ...] = (),
    fault: str = "",
    name: str = "failover",
    skipped: str = "",
) -> ScenarioRecord:
    """A scenario of three steps, of which the second may have failed."""
    titles = ("one thing", "another <thing>", "the last thing")
    scenario = Scenario(name, "It is proved.", tuple(Step(title) for title in titles))
    evidence = (Evidence("it was so", "seen & believed", {"n": 1}, 0.25),)
    done = [StepResult(titles[0], BEGUN, BEGUN + 1, evidence)]
    done.append(StepResult(titles[1], BEGUN + 1, BEGUN + 2, (), fault))
    if not fault:
        done.append(StepResult(titles[2], BEGUN + 2, BEGUN + 3, ()))
    outcome = ScenarioResult(scenario, () if skipped else tuple(done), marks, skipped)
    return ScenarioRecord(outcome, requests, revisions, BEGUN, BEGUN + 5)
