"""Compute a Deployment's next ReplicaSet sizes and its status. No I/O.

A rolling update keeps at most replicas + maxSurge pods, and at least replicas - maxUnavailable available. The
new ReplicaSet grows first. Then old ones shrink, starting with unavailable pods.
"""

import hashlib
import json
import math
from collections.abc import Sequence
from datetime import datetime
from typing import Any

from forge.embedded.api.machinery.values import Json, dig
from forge.embedded.node.objects import name_of, uid_of
from forge.embedded.node.pods import condition, parse_timestamp
from praxis_frozen import Frozen

HASH = "pod-template-hash"
REVISION = "deployment.kubernetes.io/revision"
HISTORY = "deployment.kubernetes.io/revision-history"
DESIRED = "deployment.kubernetes.io/desired-replicas"
MAX_REPLICAS = "deployment.kubernetes.io/max-replicas"
_LETTERS = "bcdfghjklmnpqrstvwxz2456789"
_NOT_COPIED = (REVISION, HISTORY, DESIRED, MAX_REPLICAS, "kubectl.kubernetes.io/last-applied-configuration")


def template_hash(template: Json, collisions: int) -> str:
    """Compute the pod-template-hash label, salted with the collision count."""
    text = json.dumps([template, collisions], sort_keys=True)
    digest = hashlib.sha256(text.encode()).digest()
    return "".join(_LETTERS[byte % len(_LETTERS)] for byte in digest[:10])


def same_template(deployment: Json, replica_set: Json) -> bool:
    """Compare pod templates, ignoring the pod-template-hash label."""
    return _plain(deployment["spec"]["template"]) == _plain(replica_set["spec"]["template"])


def _plain(template: Json) -> Json:
    meta = template.get("metadata") or {}
    labels = {k: v for k, v in (meta.get("labels") or {}).items() if k != HASH}
    own = {k: v for k, v in meta.items() if v and k not in ("labels", "creationTimestamp")}
    return {"metadata": own | {"labels": labels}, "spec": template.get("spec")}


def current(deployment: Json, sets: Sequence[Json]) -> Json | None:
    """Return the oldest ReplicaSet that matches the current template, if any."""
    alike = [s for s in sets if same_template(deployment, s)]
    return min(alike, key=lambda s: (s["metadata"].get("creationTimestamp", ""), name_of(s)), default=None)


def revision(replica_set: Json) -> int:
    text = (replica_set["metadata"].get("annotations") or {}).get(REVISION, "0")
    return int(text) if text.isdigit() else 0


class RolloutBounds(Frozen):
    """Desired replicas, with maxSurge and maxUnavailable as pod counts."""

    replicas: int
    surge: int
    unavailable: int


def bounds(deployment: Json) -> RolloutBounds:
    """Return a Deployment's replicas, maxSurge and maxUnavailable as pod counts.

    Percentages round the surge up and the unavailability down. If both are 0, one pod may be unavailable.
    With the Recreate strategy both are 0, so the Deployment is Available only with all its pods.
    """
    replicas = int(deployment["spec"].get("replicas") or 0)
    if dig(deployment, "spec", "strategy", "type") == "Recreate":
        return RolloutBounds(replicas, 0, 0)
    rolling = dig(deployment, "spec", "strategy", "rollingUpdate") or {}
    surge = _amount(rolling.get("maxSurge", "25%"), replicas, up=True)
    unavailable = _amount(rolling.get("maxUnavailable", "25%"), replicas, up=False)
    # Percentages of a small replica count can both round to 0. The rollout could then neither add nor remove
    # a pod.
    if not surge and not unavailable:
        unavailable = 1
    return RolloutBounds(replicas, surge, min(unavailable, replicas))


def _amount(value: Any, of: int, *, up: bool) -> int:
    if isinstance(value, str) and value.endswith("%"):
        exact = int(value[:-1]) * of / 100
        return math.ceil(exact) if up else math.floor(exact)
    return int(value)


def sizes(deployment: Json, new: Json | None, old: Sequence[Json]) -> dict[str, int]:
    """Decide the next scaling step of a Deployment, and return the changed replica counts by ReplicaSet UID.

    *new* is the ReplicaSet with the current pod template, and *old* holds the others. A paused Deployment is
    only scaled, not rolled out, and its *new* may be None.
    """
    limit = bounds(deployment)
    if deployment["spec"].get("paused") or new is None:
        return _scale(limit, [s for s in [new, *old] if s is not None])
    if dig(deployment, "spec", "strategy", "type") == "Recreate":
        return _recreate(limit, new, old)
    return _roll(limit, new, old)


def _size(replica_set: Json) -> int:
    return int(replica_set["spec"].get("replicas") or 0)


def _available(replica_set: Json) -> int:
    return int(dig(replica_set, "status", "availableReplicas") or 0)


def _present(replica_set: Json) -> int:
    return int(dig(replica_set, "status", "replicas") or 0)


def _scale(limit: RolloutBounds, sets: Sequence[Json]) -> dict[str, int]:
    """Return the changed replica counts, by UID, that spread the desired replicas over *sets*.

    The ReplicaSets are scaled in proportion to their sizes, and the largest gets the remainder. If all are at
    0, the newest gets all replicas. Nothing changes if several are above 0 and their total is between
    replicas and replicas + maxSurge.
    """
    active = sorted((s for s in sets if _size(s)), key=_size, reverse=True)
    if not active:
        newest = max(sets, key=revision, default=None)
        return {uid_of(newest): limit.replicas} if newest is not None and limit.replicas else {}
    total = sum(_size(s) for s in active)
    if len(active) > 1 and total <= limit.replicas + limit.surge and total >= limit.replicas:
        return {}
    shares = {uid_of(s): _size(s) * limit.replicas // total for s in active}
    shares[uid_of(active[0])] += limit.replicas - sum(shares.values())
    return {
        uid: size
        for uid, size in shares.items()
        if size != next(_size(s) for s in active if uid_of(s) == uid)
    }


def _recreate(limit: RolloutBounds, new: Json, old: Sequence[Json]) -> dict[str, int]:
    """Return the next replica counts, by UID, of a Recreate rollout.

    The old ReplicaSets go to 0 first, and the new one grows only once their pods are gone.
    """
    going = {uid_of(s): 0 for s in old if _size(s)}
    if going or any(_present(s) for s in old):
        return going
    return {uid_of(new): limit.replicas} if _size(new) != limit.replicas else {}


def _roll(limit: RolloutBounds, new: Json, old: Sequence[Json]) -> dict[str, int]:
    total = _size(new) + sum(_size(s) for s in old)
    size = _size(new)
    if size > limit.replicas:
        size = limit.replicas
    elif size < limit.replicas:
        size = min(limit.replicas, size + max(0, limit.replicas + limit.surge - total))
    changed = {uid_of(new): size} if size != _size(new) else {}
    return changed | _scale_down(limit, size, new, old)


def _scale_down(limit: RolloutBounds, size: int, new: Json, old: Sequence[Json]) -> dict[str, int]:
    """Return the reduced replica counts of old ReplicaSets, by UID, during a rolling update.

    Unavailable pods go first, then as many as maxUnavailable allows. *size* is the new ReplicaSet's next
    size.
    """
    left = {uid_of(s): _size(s) for s in old}
    total = size + sum(left.values())
    least = limit.replicas - limit.unavailable
    # New pods that are not available yet must not justify removing old ones, or a broken image would take the
    # whole Deployment down.
    spare = total - least - max(0, size - _available(new))
    by_age = sorted((s for s in old if _size(s)), key=lambda s: s["metadata"].get("creationTimestamp", ""))
    for one in by_age:
        unhealthy = min(max(0, _size(one) - _available(one)), max(0, spare))
        left[uid_of(one)] -= unhealthy
        spare -= unhealthy
    available = _available(new) + sum(min(_available(s), left[uid_of(s)]) for s in old)
    spare = min(spare, available - least)
    for one in by_age:
        going = min(left[uid_of(one)], max(0, spare))
        left[uid_of(one)] -= going
        spare -= going
    return {uid_of(s): left[uid_of(s)] for s in old if left[uid_of(s)] != _size(s)}


def beyond_history_limit(deployment: Json, old: Sequence[Json]) -> list[Json]:
    """Return the old ReplicaSets to delete because there are more than revisionHistoryLimit.

    Only ReplicaSets that are scaled to 0 and have no pods are returned, lowest revision first.
    """
    limit = deployment["spec"].get("revisionHistoryLimit")
    empty = [s for s in old if not _size(s) and not _present(s)]
    excess = len(old) - int(10 if limit is None else limit)
    return sorted(empty, key=revision)[: max(0, excess)]


def copied_annotations(deployment: Json) -> Json:
    """Return the annotations that ReplicaSets inherit from their Deployment."""
    current = deployment["metadata"].get("annotations") or {}
    return {k: v for k, v in current.items() if k not in _NOT_COPIED}


def status(deployment: Json, new: Json | None, sets: Sequence[Json], now: datetime) -> Json:
    """Compute a Deployment's status from its ReplicaSets."""
    limit = bounds(deployment)
    total = sum(_present(s) for s in sets)
    available = sum(_available(s) for s in sets)
    counts = {
        "replicas": total,
        "updatedReplicas": _present(new) if new is not None else 0,
        "readyReplicas": sum(int(dig(s, "status", "readyReplicas") or 0) for s in sets),
        "availableReplicas": available,
        "unavailableReplicas": max(0, limit.replicas - available) if total or limit.replicas else 0,
    }
    whole: Json = {"observedGeneration": deployment["metadata"].get("generation", 1)}
    whole |= {k: v for k, v in counts.items() if v}
    collisions = dig(deployment, "status", "collisionCount")
    if collisions:
        whole["collisionCount"] = collisions
    whole["conditions"] = _conditions(deployment, new, counts, limit, now)
    return whole


def _conditions(
    deployment: Json, new: Json | None, counts: dict[str, int], limit: RolloutBounds, now: datetime
) -> list[Json]:
    enough = counts["availableReplicas"] >= limit.replicas - limit.unavailable
    available = _condition(
        deployment,
        "Available",
        "True" if enough else "False",
        "MinimumReplicasAvailable" if enough else "MinimumReplicasUnavailable",
        f"Deployment {'has' if enough else 'does not have'} minimum availability.",
        now,
    )
    progressing = _progress(deployment, new, counts, limit, now)
    return [available, progressing] if progressing else [available]


def is_complete(counts: dict[str, int], replicas: int) -> bool:
    return all(counts[k] == replicas for k in ("replicas", "updatedReplicas", "availableReplicas"))


def _progress(
    deployment: Json, new: Json | None, counts: dict[str, int], limit: RolloutBounds, now: datetime
) -> Json | None:
    old = condition(deployment, "Progressing")
    name = name_of(new) if new is not None else name_of(deployment)
    subject = f'ReplicaSet "{name}"' if new is not None else f'Deployment "{name}"'
    if deployment["spec"].get("paused"):
        return _condition(
            deployment, "Progressing", "Unknown", "DeploymentPaused", "Deployment is paused", now
        )
    if is_complete(counts, limit.replicas):
        message = f"{subject} has successfully progressed."
        return _condition(deployment, "Progressing", "True", "NewReplicaSetAvailable", message, now)
    if old.get("reason") == "DeploymentPaused":
        return _condition(
            deployment,
            "Progressing",
            "Unknown",
            "DeploymentResumed",
            "Deployment is resumed",
            now,
            moved=True,
        )
    before: Json = deployment.get("status") or {}
    observed = before.get("observedGeneration") == deployment["metadata"].get("generation")
    moved = not observed or any(
        counts[k] != int(before.get(k) or 0)
        for k in ("replicas", "updatedReplicas", "readyReplicas", "availableReplicas")
    )
    if old and not moved and _is_late(deployment, old, now):
        message = f"{subject} has timed out progressing."
        return _condition(deployment, "Progressing", "False", "ProgressDeadlineExceeded", message, now)
    if old.get("reason") == "ProgressDeadlineExceeded" and not moved:
        return old
    if not old:
        message = f'Created new replica set "{name}"'
        return _condition(deployment, "Progressing", "True", "NewReplicaSetCreated", message, now)
    message = f"{subject} is progressing."
    return _condition(deployment, "Progressing", "True", "ReplicaSetUpdated", message, now, moved=moved)


def deadline_in_s(deployment: Json, now: datetime) -> float | None:
    """Return the seconds until a rollout exceeds progressDeadlineSeconds, at least 0.1.

    Returns None unless the Progressing condition shows an unfinished rollout that is not paused and has not
    timed out.
    """
    current = condition(deployment, "Progressing")
    if current.get("status") != "True" or current.get("reason") == "NewReplicaSetAvailable":
        return None
    since = parse_timestamp(current.get("lastUpdateTime"))
    deadline_s = float(deployment["spec"].get("progressDeadlineSeconds") or 600)
    return max(0.1, deadline_s - (now - since).total_seconds()) if since else None


def _is_late(deployment: Json, old: Json, now: datetime) -> bool:
    since = parse_timestamp(old.get("lastUpdateTime"))
    deadline_s = float(deployment["spec"].get("progressDeadlineSeconds") or 600)
    stuck = old.get("status") == "True" and old.get("reason") != "NewReplicaSetAvailable"
    return stuck and since is not None and (now - since).total_seconds() >= deadline_s


def _condition(
    deployment: Json, kind: str, word: str, reason: str, message: str, now: datetime, *, moved: bool = False
) -> Json:
    """Build a Deployment's status condition of type *kind*, with *word* as its status.

    The existing condition is returned if nothing differs and the rollout has not progressed (*moved*).
    lastTransitionTime changes only with the status.
    """
    old = condition(deployment, kind)
    if (old.get("status"), old.get("reason"), old.get("message")) == (word, reason, message) and not moved:
        return old
    at = now.strftime("%Y-%m-%dT%H:%M:%SZ")
    changed = old.get("lastTransitionTime") if old.get("status") == word else at
    return {
        "type": kind,
        "status": word,
        "lastUpdateTime": at,
        "lastTransitionTime": changed,
        "reason": reason,
        "message": message,
    }
