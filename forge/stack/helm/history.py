"""Read from a Helm release's stored revisions whether it was ever deployed, and which hooks have run.

Functions that take *secrets* expect the Secrets in which helm stores the release, newest first.
"""

from collections.abc import Callable, Iterator, Sequence

from forge.plan.objects import Object
from forge.stack.helm.storage import decode, located_objects

_REPLACED = "superseded by new release"
"""The description that helm gives an uninstalled revision when the release is installed again."""
_UNRECORDED = ("Running", "Unknown")
"""The phases of a hook whose outcome helm has not recorded, because helm was stopped first."""


def is_undeployed(secrets: Sequence[Object]) -> bool:
    """Return True if a release has records, but was not deployed since it was created or last uninstalled."""
    for secret in secrets:
        status = _status(secret)
        if status == "deployed":
            return False
        # After a failed rollback, no revision is marked as deployed. So a superseded revision shows that the
        # release was once deployed, unless a new install has superseded it after an uninstall.
        if status == "superseded":
            return bool(record_of(secret)["info"].get("description") == _REPLACED)
        if status in ("uninstalled", "uninstalling"):
            return True
    return bool(secrets)


def failed_attempts(secrets: Sequence[Object]) -> list[Object]:
    """Return the Secrets of a release's latest unbroken run of failed or pending revisions.

    The newest comes first. The list is empty if the newest revision has any other status.
    """
    failed = []
    for secret in secrets:
        if _status(secret) != "failed" and not _status(secret).startswith("pending-"):
            break
        failed.append(secret)
    return failed


def pending_install_hooks(
    wanted: Object, attempts: Sequence[Object], has_completed: Callable[[Object], bool]
) -> list[Object]:
    """Return the chart's install hooks that have not yet succeeded. Each is judged by its latest run.

    Args:
        wanted: helm's record of the chart as it is now, from a dry run.
        attempts: helm's records of the failed attempts, newest first.
        has_completed: Looks in the cluster for the outcome of a hook that helm has not recorded.
    """
    hooks = hooks_of(wanted, "install")
    runs: list[Object] = []
    for attempt in attempts:
        runs += filter(_phase, hooks_of(attempt, "install"))
    names = set(map(_name, hooks))
    pending = []
    for hook in hooks:
        own_runs = [run for run in runs if _name(run) == _name(hook)]
        if not own_runs and sum(_source(other) == _source(hook) for other in hooks) == 1:
            # A template may give its hook a new name each time that it is rendered.
            own_runs = [run for run in runs if _source(run) == _source(hook) and _name(run) not in names]
        if not own_runs or not _has_succeeded(own_runs[0], has_completed):
            pending.append(hook)
    return pending


def ended_in_pre_install(record: Object) -> bool:
    """Whether helm has started a `pre-install` hook of this revision, and has not recorded its success."""
    hooks = [hook for hook in hooks_of(record, "install") if "pre-install" in hook["events"]]
    return any(_phase(hook) not in ("", "Succeeded") for hook in hooks)


def hooks_of(record: Object, action: str) -> list[Object]:
    """Return a revision's hooks that run before or after an *action*, which is `install` or `upgrade`."""
    events = {f"pre-{action}", f"post-{action}"}
    return [hook for hook in record.get("hooks") or () if not events.isdisjoint(hook.get("events") or ())]


def hook_objects(record: Object, action: str) -> Iterator[Object]:
    """Yield the manifests of a revision's hooks for an `install` or an `upgrade`."""
    for hook in hooks_of(record, action):
        yield from located_objects(hook["manifest"], record["namespace"])


def ordinary_objects(record: Object) -> list[Object]:
    """Return the manifests of a revision's objects that are not hooks."""
    return list(located_objects(record.get("manifest") or "", record["namespace"]))


def record_of(secret: Object) -> Object:
    return decode(secret["data"]["release"])


def _has_succeeded(run: Object, has_completed: Callable[[Object], bool]) -> bool:
    # helm keeps one outcome for all events of a hook. This one may be from before the installation.
    if {"pre-install", "post-install"} <= set(run["events"]):
        return False
    return _phase(run) == "Succeeded" or (_phase(run) in _UNRECORDED and has_completed(run))


def _name(hook: Object) -> tuple[str, str]:
    return hook.get("kind", ""), hook.get("name") or hook.get("path", "")


def _source(hook: Object) -> tuple[str, str]:
    return hook.get("kind", ""), hook.get("path", "")


def _phase(hook: Object) -> str:
    return str((hook.get("last_run") or {}).get("phase") or "")


def _status(secret: Object) -> str:
    return str(secret["metadata"]["labels"]["status"])
