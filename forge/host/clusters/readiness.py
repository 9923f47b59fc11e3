"""Wait for a cluster's API server, nodes and default ServiceAccount.

kind's `--wait` covers only control planes and returns before the ServiceAccount exists, so the first pod
would be rejected. Polling starts at 10 ms, for embedded clusters, and slows to 250 ms.
"""

from collections.abc import Callable
from typing import Any

from forge.errors import ForgeError, Interrupted, Unhealthy
from forge.host.clusters.api import ApiUnreachable, ClusterApi, WrongCluster
from forge.plan.interfaces.progress import Cancel, Progress
from forge.retry import Deadline, poll_until
from praxis_frozen import Frozen

_NO_RESPONSE = "its API to answer"
_FIRST_INTERVAL_S = 0.01
_MAX_INTERVAL_S = 0.25
SILENCE_S = 60.0
"""How many seconds Forge waits for a running cluster's API to answer before it restarts the cluster.

On an overloaded machine, a healthy API server may be silent for a while.
"""
TIMEOUT_S = 300.0
"""How long to wait for a cluster to become ready, in seconds.

A KIND cluster of several nodes takes one to two minutes on a small machine.
"""


class ReadinessGoal(Frozen):
    """The name of a cluster to wait for, and the number of its nodes that must become Ready.

    `nodes` is 0 if the nodes are not to be checked, as in a cluster that has no CNI plugin yet.
    """

    name: str
    nodes: int


def wait(
    api: ClusterApi,
    wanted: ReadinessGoal,
    progress: Progress,
    cancel: Cancel,
    alive: Callable[[], ForgeError | None] = lambda: None,
    timeout_s: float = TIMEOUT_S,
) -> None:
    """Poll until the cluster is ready. Raises Unhealthy FG0703 on timeout, and Interrupted.

    *alive* can end the wait early by returning an error to raise.
    """

    def check() -> str:
        if error := alive():
            raise error
        return pending(api, wanted)

    if missing := await_cluster(wanted.name, check, timeout_s, progress, cancel):
        raise _timeout_error(wanted.name, missing, timeout_s)


def await_cluster(
    name: str,
    missing: Callable[[], str],
    timeout_s: float,
    progress: Progress,
    cancel: Cancel,
    pause_s: float | None = None,
) -> str:
    """Poll *missing*, which describes what a cluster still lacks, until it returns "" or time is up.

    Returns its last result. An API that does not answer counts as missing. Raises Interrupted.
    """
    # A booting node alternates between several connection errors. Only the first is reported, so that they do
    # not flood the progress output.
    errors: list[Exception] = []

    def check() -> str:
        try:
            lacking = missing()
        except (ApiUnreachable, WrongCluster) as error:
            errors[1:] = [error]
            return f"{_NO_RESPONSE} ({errors[0]})"
        errors.clear()
        return lacking

    first_s, slowest_s = (pause_s, pause_s) if pause_s else (_FIRST_INTERVAL_S, _MAX_INTERVAL_S)
    lacking = poll_until(
        check,
        Deadline(cancel, timeout_s),
        lambda reason: progress(f"waiting for {reason}"),
        first_s=first_s,
        slowest_s=slowest_s,
    )
    if lacking and cancel.is_set():
        raise interrupted(name)
    return f"{_NO_RESPONSE} ({errors[-1]})" if errors else lacking


def pending(api: ClusterApi, wanted: ReadinessGoal) -> str:
    """Describe the first part of a cluster that is not ready, or return "" if the cluster is ready.

    It checks the API server, the nodes and the default ServiceAccount, in that order.
    Raises ApiUnreachable or WrongCluster.
    """
    if api.get("/readyz")[0] != 200:
        return "its API to become ready"
    if missing := _pending_nodes(api.get("/api/v1/nodes")[1], wanted.nodes):
        return missing
    account = api.get("/api/v1/namespaces/default/serviceaccounts/default")[0]
    return "" if account == 200 else "the default ServiceAccount"


def _pending_nodes(listed: Any, wanted: int) -> str:
    found = (listed or {}).get("items") or []
    unready = [n["metadata"]["name"] for n in found if not _is_ready(n)]
    if wanted == 0:
        return ""
    if len(found) < wanted:
        return f"its nodes ({len(found)} of {wanted} registered)"
    return f"node {', '.join(sorted(unready))} to become Ready" if unready else ""


def _is_ready(node: Any) -> bool:
    conditions = (node.get("status") or {}).get("conditions") or []
    return any(c.get("type") == "Ready" and c.get("status") == "True" for c in conditions)


def interrupted(name: str) -> Interrupted:
    return Interrupted("FG0704", f"the start of cluster {name!r} was interrupted", signal_number=2)


def _timeout_error(name: str, missing: str, timeout_s: float) -> Unhealthy:
    return Unhealthy(
        "FG0703",
        f"cluster {name!r} did not become ready in {timeout_s:.0f} s",
        why=f"still waiting for {missing}",
        hint="inspect its nodes: praxis-forge cluster kubectl " + name + " -- get nodes,pods -A",
    )
