"""Write and read the report directory."""

from __future__ import annotations

import json
import shutil
from collections import Counter
from contextlib import suppress
from pathlib import Path
from typing import Any

from e2e.lab.forge_cli import ForgeFailed
from e2e.lab.grid_lab import CLUSTERS, Lab, LabMissing
from e2e.lab.kube import CORE, KubeRefused
from e2e.report.html_page import page
from e2e.report.json_junit import API_VERSION, Result, as_json, as_junit
from e2e.runner.recorder import Record


def read_report(folder: Path) -> dict[str, Any] | None:
    """What a run wrote there; None where none did, or where it cannot be read."""
    try:
        found = json.loads((folder / "report.json").read_text(encoding="utf-8"))
    except (OSError, ValueError):
        return None
    return found if isinstance(found, dict) and found.get("apiVersion") == API_VERSION else None


def write(result: Result, out: Path) -> None:
    """The three documents, and a folder for every playing that failed. What an earlier run left there of
    its failures goes: a report and the folders beside it are of one run."""
    out.mkdir(parents=True, exist_ok=True)
    if read_report(out) is not None:
        for old in (*out.glob("failed-*"), out / "logs"):
            shutil.rmtree(old, ignore_errors=True)
    (out / "report.json").write_text(as_json(result), encoding="utf-8")
    (out / "junit.xml").write_text(as_junit(result), encoding="utf-8")
    (out / "report.html").write_text(page(result), encoding="utf-8")
    failed: Counter[str] = Counter()
    for record in result.records:
        if not record.played.ok:
            name = record.played.scenario.name
            failed[name] += 1
            _failure(
                record, out / (f"failed-{name}" if failed[name] == 1 else f"failed-{name}-{failed[name]}")
            )


def _failure(record: Record, folder: Path) -> None:
    """Transcript and overlays by revision of a scenario that failed."""
    folder.mkdir(parents=True, exist_ok=True)
    (folder / "transcript.txt").write_text(transcript(record), encoding="utf-8")
    for noted in record.noted:
        if noted.overlay is not None:
            name = f"overlay-{noted.place}-{noted.revision}.txt"
            (folder / name).write_text(f"{noted.at}\n{noted.overlay}\n", encoding="utf-8")


def keep_logs(lab: Lab, folder: Path) -> None:
    """What every service and pod has said, a file each, before the lab goes. What cannot be had is left."""
    folder.mkdir(parents=True, exist_ok=True)
    with suppress(ForgeFailed, OSError):
        for service in lab.forge.data("service", "list")["services"]:
            text = lab.forge("service", "logs", service["name"], "--no-prefix")
            (folder / f"{service['name']}.log").write_text(text, encoding="utf-8")
    for cluster in CLUSTERS:
        with suppress(KubeRefused, LabMissing, OSError):
            kube = lab.kube(cluster)
            for pod in kube.items(f"{CORE}/pods"):
                name = pod["metadata"]["name"]
                lines = "\n".join(kube.log(name))
                (folder / f"{cluster}-{name}.log").write_text(lines + "\n", encoding="utf-8")


def transcript(record: Record) -> str:
    """Format a scenario's steps, verdicts, faults and failed requests as plain text."""
    lines = [f"{record.played.scenario.name}: {record.played.scenario.intent}"]
    for step in record.played.results:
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
