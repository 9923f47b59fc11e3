"""Lay out a scenario's requests, overlay revisions and faults for Forge's timeline."""

from e2e.runner.observations import ACCEPTED, RENDERED, SYNCED
from e2e.runner.recorder import ScenarioRecord
from forge.api import TimelineRow, draw_timeline


def timeline(record: ScenarioRecord) -> str:
    """Return an <svg> with rows for each provider, failed requests, each revision stage and faults."""
    served = [s for s in record.requests if s.ok and s.cluster]
    clusters = sorted({s.cluster for s in served})
    rows = [TimelineRow(cluster, [s.at for s in served if s.cluster == cluster]) for cluster in clusters]
    rows.append(TimelineRow("failed requests", [s.at for s in record.requests if not s.ok], failed=True))
    for stage in (RENDERED, SYNCED, ACCEPTED):
        points = [(e.at, str(e.revision)) for e in record.revisions if e.stage == stage and e.at >= record.at]
        rows.append(TimelineRow(f"revision {stage}", points=points))
    title = f"timeline of {record.outcome.scenario.name}"
    return draw_timeline(title, record.at, record.ended_at, rows, record.marks)
