"""The table columns of Pods."""

from datetime import datetime

from forge.embedded.api.machinery.values import Json, dig
from forge.embedded.api.tables.printers import NONE, Column, age, age_column, at, name_column


def _containers(o: Json) -> list[Json]:
    return list(dig(o, "status", "containerStatuses") or [])


def _ready(o: Json, _: datetime) -> str:
    ready = sum(1 for c in _containers(o) if c.get("ready"))
    return f"{ready}/{len(dig(o, 'spec', 'containers') or [])}"


def status_of(o: Json, _: datetime) -> str:
    """Compute the STATUS column of `kubectl get pods`."""
    message = str(dig(o, "status", "reason") or dig(o, "status", "phase") or "")
    starting = "" if _has_condition(o, "Initialized") else _init_status(o)
    message = starting or _container_status(o, message)
    if dig(o, "metadata", "deletionTimestamp"):
        return "Unknown" if dig(o, "status", "reason") == "NodeLost" else "Terminating"
    return message


def _init_status(o: Json) -> str:
    wanted = dig(o, "spec", "initContainers") or []
    for index, container in enumerate(dig(o, "status", "initContainerStatuses") or []):
        state = container.get("state") or {}
        ended, waiting = state.get("terminated"), state.get("waiting")
        if ended is not None and ended.get("exitCode") == 0:
            continue
        if ended is not None:
            return f"Init:{_termination_reason(ended)}"
        if waiting and waiting.get("reason") not in (None, "", "PodInitializing"):
            return f"Init:{waiting['reason']}"
        return f"Init:{index}/{len(wanted)}"
    return ""


def _container_status(o: Json, message: str) -> str:
    running = False
    for container in reversed(_containers(o)):
        state = container.get("state") or {}
        waiting, ended = state.get("waiting"), state.get("terminated")
        if waiting and waiting.get("reason"):
            message = str(waiting["reason"])
        elif ended is not None:
            message = _termination_reason(ended)
        elif container.get("ready") and state.get("running") is not None:
            running = True
    if message == "Completed" and running:
        return "Running" if _is_ready(o) else "NotReady"
    return message


def _termination_reason(ended: Json) -> str:
    if ended.get("reason"):
        return str(ended["reason"])
    return f"Signal:{ended['signal']}" if ended.get("signal") else f"ExitCode:{ended.get('exitCode', 0)}"


def _is_ready(o: Json) -> bool:
    return _has_condition(o, "Ready")


def _has_condition(o: Json, condition: str) -> bool:
    conditions = dig(o, "status", "conditions") or []
    return any(c.get("type") == condition and c.get("status") == "True" for c in conditions)


def _restarts(o: Json, now: datetime) -> str:
    statuses = _containers(o)
    total = sum(int(c.get("restartCount", 0)) for c in statuses)
    last = max((dig(c, "lastState", "terminated", "finishedAt") or "" for c in statuses), default="")
    return f"{total} ({age(last, now)} ago)" if total and last else str(total)


def _gates(o: Json, _: datetime) -> str:
    wanted = [g.get("conditionType") for g in dig(o, "spec", "readinessGates") or []]
    if not wanted:
        return NONE
    conditions = {c.get("type"): c.get("status") for c in dig(o, "status", "conditions") or []}
    return f"{sum(1 for w in wanted if conditions.get(w) == 'True')}/{len(wanted)}"


COLUMNS = (
    name_column(),
    Column("Ready", _ready, description="The aggregate readiness state of this pod for accepting traffic."),
    Column("Status", status_of, description="The aggregate status of the containers in this pod."),
    Column(
        "Restarts",
        _restarts,
        description="The number of times the containers in this pod have been restarted and when "
        "the last container in this pod has restarted.",
    ),
    age_column(),
    Column("IP", at("status", "podIP", otherwise=NONE), description="core.v1.PodStatus#podIP", priority=1),
    Column(
        "Node", at("spec", "nodeName", otherwise=NONE), description="core.v1.PodSpec#nodeName", priority=1
    ),
    Column(
        "Nominated Node",
        at("status", "nominatedNodeName", otherwise=NONE),
        description="core.v1.PodStatus#nominatedNodeName",
        priority=1,
    ),
    Column("Readiness Gates", _gates, description="core.v1.PodSpec#readinessGates", priority=1),
)
