"""Write and read the report directory."""

import json
import shutil
from collections import Counter
from contextlib import suppress
from pathlib import Path
from typing import Any

from e2e.lab.grid_lab import CLUSTERS, GridLab, LabUnavailable
from e2e.lab.kube import CORE, KubeRequestFailed
from e2e.report.html_page import render_page
from e2e.report.json_junit import API_VERSION, RunReport, as_json, as_junit
from e2e.runner.recorder import ScenarioRecord
from forge.errors import ForgeError


def read_report(folder: Path) -> dict[str, Any] | None:
    """Load report.json; None if it is missing, unreadable or not from grid-e2e."""
    try:
        found = json.loads((folder / "report.json").read_text(encoding="utf-8"))
    except OSError, ValueError:
        return None
    return found if isinstance(found, dict) and found.get("apiVersion") == API_VERSION else None


def write(result: RunReport, out: Path) -> None:
    """Write the reports and a directory per failed scenario, replacing those of an earlier run."""
    out.mkdir(parents=True, exist_ok=True)
    if read_report(out) is not None:
        for old in (*out.glob("failed-*"), out / "logs"):
            shutil.rmtree(old, ignore_errors=True)
    (out / "report.json").write_text(as_json(result), encoding="utf-8")
    (out / "junit.xml").write_text(as_junit(result), encoding="utf-8")
    (out / "report.html").write_text(render_page(result), encoding="utf-8")
    failed: Counter[str] = Counter()
    for record in result.records:
        if not record.outcome.ok:
            name = record.outcome.scenario.name
            failed[name] += 1
            _write_failure(
                record, out / (f"failed-{name}" if failed[name] == 1 else f"failed-{name}-{failed[name]}")
            )


def _write_failure(record: ScenarioRecord, folder: Path) -> None:
    """Write a failed scenario's transcript and overlay revisions."""
    folder.mkdir(parents=True, exist_ok=True)
    (folder / "transcript.txt").write_text(transcript(record), encoding="utf-8")
    for event in record.revisions:
        if event.overlay is not None:
            name = f"overlay-{event.stage}-{event.revision}.txt"
            (folder / name).write_text(f"{event.at}\n{event.overlay}\n", encoding="utf-8")


def save_logs(lab: GridLab, folder: Path) -> None:
    """Save every available service and pod log before the lab is removed."""
    folder.mkdir(parents=True, exist_ok=True)
    with suppress(ForgeError, OSError):
        logged = lab.api.logs()
        for name in lab.addresses:
            text = "".join(f"{line.text}\n" for line in logged if line.service == name)
            (folder / f"{name}.log").write_text(text, encoding="utf-8")
    for cluster in CLUSTERS:
        with suppress(KubeRequestFailed, LabUnavailable, OSError):
            kube = lab.kube(cluster)
            for pod in kube.items(f"{CORE}/pods"):
                name = pod["metadata"]["name"]
                lines = "\n".join(kube.log(name))
                (folder / f"{cluster}-{name}.log").write_text(lines + "\n", encoding="utf-8")


def transcript(record: ScenarioRecord) -> str:
    """Format a scenario's steps, verdicts, faults and failed requests as plain text."""
    lines = [f"{record.outcome.scenario.name}: {record.outcome.scenario.intent}"]
    for step in record.outcome.results:
        state = "skip" if step.skipped else "ok  " if step.ok else "FAIL"
        lines.append(f"{state} {step.title} ({step.ended_at - step.at:.1f} s)")
        lines += [f"       {e.claim}: {e.seen}" for e in step.evidence]
        lines += [f"       {reason}" for reason in (step.fault, step.skipped) if reason]
    events = [(mark.at, mark.text) for mark in record.marks]
    for failure in record.failed_requests:
        sent = failure.request
        events.append((sent.at, f"request {sent.request_id} failed in {sent.took_s:.3f} s: {failure.cause}"))
    lines += [f"{at - record.at:8.3f} s  {text}" for at, text in sorted(events)]
    return "\n".join(lines) + "\n"
