"""Judge from the supervisor's report whether `fault refuse` reaches all of its peers. No I/O."""

from collections.abc import Mapping
from typing import Any

from forge.plan.faults.links import Refusal
from forge.plan.faults.records import HOST


def callers(refusal: Refusal) -> list[str]:
    """Return the peers that the supervisor can refuse, by its names for them."""
    names = [peer.name for peer in refusal.peers if peer.kind == "service"]
    return [*names, str(HOST)] if HOST in refusal.peers else names


def why_escaped(refusal: Refusal, report: Mapping[str, Any]) -> str:
    """Return how a peer's connections would bypass the fault, or "". *report* is `Switch.report`."""
    if "error" in report:
        return str(report["error"])
    target = refusal.target.name
    peers = callers(refusal)
    for name, why in report["unseen"].items():
        if name in (target, *peers):
            return f"the connections of service {name} are not seen: {why}"
    for sender, receiver, port in report["localhost"]:
        if receiver != target or sender not in peers:
            continue
        way = f"service {sender} reaches {receiver} at localhost:{port}"
        if port not in report["published"][receiver]:
            return f"{way}, a port that the kernel chose, where Forge does not relay it"
        if HOST not in refusal.peers:
            return f"{way}, a published port, where only the peer `host` is refused"
    return ""


def why_not_applied(refusal: Refusal, report: Mapping[str, Any]) -> str:
    target = refusal.target.name
    for caller in callers(refusal):
        if not report["paths"].get(caller, {}).get(target, {}).get("refuses"):
            return "the supervisor does not apply it"
    return str(report["host"].get(target, "")) if HOST in refusal.peers else ""
