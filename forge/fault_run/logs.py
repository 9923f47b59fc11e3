"""Read the logs of a round: to explain a finding, and to keep them for the report."""

import re
from collections.abc import Collection
from contextlib import suppress
from dataclasses import replace
from operator import attrgetter

from forge.api import Lab
from forge.app.lab import LocatedLab
from forge.app.logs.bundle import workload_logs
from forge.app.logs.follow import LabLogs, LogRequest
from forge.app.masker import Masker
from forge.app.secrets import all_secrets
from forge.errors import ForgeError
from forge.fault_run.error_lines import ServiceLog
from forge.plan.interfaces.host import LogLine

_LOG_TAIL = 1000
_SEARCHED_LINES = 20_000
"""How much of a log is searched for errors. A server may log a stack trace for each failed request."""


def since_fault(
    lab: LocatedLab, since: float, restored_at: float, names: Collection[str] = ()
) -> dict[str, ServiceLog]:
    """Return what all services, and the workloads among *names*, have logged since a Unix time.

    Secrets are masked, and pods are left out if theirs cannot be. The result is empty if the logs cannot be
    read.
    """
    lines: dict[str, list[LogLine]] = {}
    try:
        request = LogRequest(tail=_SEARCHED_LINES, since=since, only_services=True)
        for line in LabLogs(lab, request).stored():
            lines.setdefault(line.service, []).append(line)
        for name in filter(lambda name: "/" in name, names):
            pods = replace(request, names=(name,), only_services=False)
            # The sort keeps the lines of each pod's stack traces together.
            lines[name] = sorted(LabLogs(lab, pods).stored(), key=attrgetter("service"))
        masker = Masker()
        known = all_secrets(lab, skip_unreachable=True)
        masker.learn(known)
    # The log lines only explain a finding, which is still right without them.
    except ForgeError:
        return {}
    logs = {}
    for name, own in lines.items():
        cluster, is_workload, _ = name.partition("/")
        if not own or (is_workload and (known.missing_inputs or cluster in known.withheld)):
            continue
        ordered = sorted(own, key=lambda line: line.at >= restored_at)
        masked = masker.log(line.text for line in ordered).split("\n")
        later = sum(line.at >= restored_at for line in own)
        # The mask of a secret that spans lines makes the log shorter, so the lines are matched from the end.
        times = [line.at for line in ordered[-len(masked) :]]
        times = [times[0]] * (len(masked) - len(times)) + times
        logs[name] = ServiceLog(masked, max(0, len(masked) - later), times)
    return logs


def report_files(lab: Lab, located: LocatedLab, name: str, target: str) -> dict[str, object]:
    """Return the masked logs of all services and of the target's pods, by their paths in the report."""
    files = workload_logs(located, target)
    # Reading logs may fail when the lab is broken, which is when the report is needed most.
    with suppress(ForgeError):
        lines = lab.logs(tail=_LOG_TAIL) if lab.spec().services else []
        by_service: dict[str, list[str]] = {}
        for line in lines:
            by_service.setdefault(line.service, []).append(line.text)
        parts = [f"==> {service} <==\n" + "\n".join(texts) for service, texts in by_service.items()]
        if parts:
            file = re.sub(r"[^\w.-]+", "_", name)
            files[f"rounds/{file}.log"] = lab.masker()("\n\n".join(parts)) + "\n"
    return files
