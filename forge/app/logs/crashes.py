"""Watch for crashes of a lab's services and pods, and report each as it happens.

A readiness wait may let a program retry for a minute, and the user should see the crash before that.
"""

import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from dataclasses import replace
from functools import partial

from forge.app.lab import LocatedLab
from forge.app.logs.exits import ExitWatch
from forge.app.logs.follow import LabLogs, LogRequest
from forge.app.logs.pods import watch_pods
from forge.app.masker import Masker
from forge.app.readiness.services import LOG_LINES
from forge.app.secrets import all_secrets
from forge.errors import ForgeError
from forge.plan.interfaces.kube import Kube
from forge.plan.interfaces.progress import Cancel
from forge.plan.objects import Object
from forge.spec.redaction.private_keys import SEARCHED_LINES, last_lines
from forge.stack.pods.pod_containers import PodContainer, containers_of, is_selected, workload_of
from praxis_frozen import Frozen


class Crash(Frozen):
    """One exit of a service or container, to be shown with its log.

    Attributes:
        source: The name of the service or container, as `logs` prints it.
        program: A key that is the same for crashes of the same program: a service's id, or a pod's cluster,
            workload, container name and image. The replicas of a workload therefore share it.
        read_log: A function that returns the last lines of the log, with secrets masked.
        is_clean: True if the exit code was 0, so that the log need not be shown.
    """

    source: str
    summary: str
    program: tuple[str, ...]
    read_log: Callable[[], list[str]]
    is_clean: bool = False


def watch_pod_crashes(lab: LocatedLab, report: Callable[[Crash], None], cancel: Cancel) -> None:
    """Report the crashes of containers and init containers, from now until cancelled."""
    started = int(time.time())
    reported: dict[tuple[str, str], int] = {}

    def on_pod(kube: Kube, cluster: str, pod: Object, is_gone: bool) -> None:
        if is_gone or not is_selected(cluster, pod, ()):
            return
        for container in containers_of(cluster, pod):
            crash = container.last_crash()
            if crash is None or crash.at < started or crash.run <= reported.get(container.id, -1):
                continue
            reported[container.id] = crash.run
            program = (
                cluster,
                *workload_of(pod),
                container.status["name"],
                container.status.get("imageID", ""),
            )
            report(Crash(container.label, crash.summary, program, partial(_pod_log, lab, kube, container)))

    watch_pods(lab, on_pod, cancel)


def watch_service_crashes(lab: LocatedLab, report: Callable[[Crash], None], cancel: Cancel) -> None:
    """Report each exit of a service that no Forge command has caused, until cancelled."""
    for one in ExitWatch(lab).follow(cancel):
        if not one.is_requested:
            name = one.live.key.name
            is_clean = one.live.exit_code == 0
            report(Crash(name, one.summary, (one.live.id,), partial(service_log, lab, name), is_clean))


def _pod_log(lab: LocatedLab, kube: Kube, container: PodContainer) -> list[str]:
    query = replace(container.log, tail=SEARCHED_LINES, previous=container.is_running)
    cluster = container.label.partition("/")[0]
    lines = _masked(lab, (text for _, text in kube.timed_log(query)), cluster)
    # The kubelet may have started the next run since it reported the exit. The crash is then in the previous
    # log.
    return lines or _masked(lab, (text for _, text in kube.timed_log(replace(query, previous=True))), cluster)


def service_log(lab: LocatedLab, name: str) -> list[str]:
    """Return the last lines of a service's log, with secrets masked.

    The list is empty if the log or the lab's secrets cannot be read.
    """

    def lines() -> Iterator[str]:
        for line in LabLogs(lab, LogRequest((name,), SEARCHED_LINES, only_services=True)).stored():
            yield line.text

    return _masked(lab, lines())


def _masked(lab: LocatedLab, log: Iterable[str], cluster: str = "") -> list[str]:
    masker = Masker()
    with suppress(ForgeError):
        lines = last_lines(list(log), LOG_LINES)
        if lines:
            known = all_secrets(lab, skip_unreachable=True)
            masker.learn(known)
            return masker.log([known.withheld[cluster]] if cluster in known.withheld else lines).split("\n")
    return []
