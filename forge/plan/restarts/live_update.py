"""Decide whether an edit is a live update of an image, and which services and workloads it restarts.

A live update changes only files that `build.liveUpdate` maps into the image. The image's history lists its
versions since its last full build, each with the services and workloads that it restarts. A container is up
to date as long as no later version concerns it, although new containers get the newest one.
"""

import posixpath
from collections.abc import Iterable, Mapping, Sequence
from fnmatch import fnmatchcase

from forge.plan.build_context.context_copies import why_it_needs_a_build
from forge.plan.build_context.ignore import DockerIgnore
from forge.plan.resources import LiveRule, LiveSources
from praxis_frozen import Frozen

MOST_UPDATES = 50
"""The most live updates before a full build. Each adds a layer, and Docker allows 125 in an image."""

STOP_GRACE_S = 2.0
"""The seconds between SIGTERM and SIGKILL when a service is restarted for a live update.

The time is short, because a program that runs as PID 1 may ignore SIGTERM.
"""

EVERYTHING = ("*",)


class ImageVersion(Frozen):
    """One version of a live-updated image, with its id in the engine and its id on cluster nodes.

    Attributes:
        restart: Patterns such as `deployment/web-*`, for the services and workloads that must restart for it.
    """

    id: str
    node_id: str
    restart: tuple[str, ...]


class ImageHistory(Frozen):
    """An image's versions since its last full build, oldest first, and the build inputs of the newest.

    `other_inputs` and `files` have the same meaning as in `LiveSources`.
    """

    other_inputs: str
    files: Mapping[str, str]
    versions: tuple[ImageVersion, ...]

    def needed_by(self, user: str, image_id: str) -> str:
        """Return the id of the oldest image version that is still current for a service or workload.

        *user* is its name, such as `service/db`. The result is the newest version, up to *image_id*, whose
        changes require a restart of *user*, or *image_id* itself if there is none.
        """
        is_node_id = all(version.id != image_id for version in self.versions)
        is_reached = False
        for version in reversed(self.versions):
            is_reached = is_reached or image_id in (version.id, version.node_id)
            if is_reached and concerns(version.restart, user):
                return version.node_id if is_node_id else version.id
        return image_id


class LiveUpdate(Frozen):
    """An edit that reaches an image without a full build.

    Attributes:
        changed: The added, edited and deleted paths of the build context.
        restart: Patterns such as `deployment/web-*`, for the services and workloads that must restart.
    """

    changed: tuple[str, ...]
    restart: tuple[str, ...]

    @property
    def cause(self) -> str:
        others = len(self.changed) - 1
        return f"live update of {self.changed[0]}" + (f" and {others} more" if others else "")


def pending_update(history: ImageHistory | None, sources: LiveSources, image_id: str) -> LiveUpdate | None:
    """Return the live update that brings an image up to date, or None if a full build is needed."""
    if history is None or sources.is_rebuilt or history.other_inputs != sources.other_inputs:
        return None
    # Someone else has built an image under this name, so the history does not describe its files.
    if history.versions[-1].id != image_id:
        return None
    if len(history.versions) > MOST_UPDATES:
        return None
    if needed_build(history, sources):
        return None
    changed = changed_files(history, sources)
    restart: set[str] = set()
    for path in changed:
        for rule in rules_for(path, sources.rules):
            restart.update(rule.restart)
    return LiveUpdate(changed, tuple(sorted(restart)))


def reload_signals(changed: Iterable[str], rules: Sequence[LiveRule], user: str) -> set[str] | None:
    """Return the signals that make a service or workload reload the changed files.

    Returns None if it must restart instead, or if the files do not concern it.
    """
    concerning = set()
    for path in changed:
        concerning |= {rule for rule in rules_for(path, rules) if concerns(rule.restart, user)}
    if not concerning or not all(concerns(rule.reload, user) for rule in concerning):
        return None
    return {rule.signal for rule in concerning if rule.signal}


def needed_build(history: ImageHistory, sources: LiveSources) -> str:
    """Return why a changed file needs a full build although a `liveUpdate` rule covers it, or "".

    The result is also "" if other build inputs have changed, since those cause a full build anyway.
    """
    if history.other_inputs != sources.other_inputs:
        return ""
    for path in changed_files(history, sources):
        reason = why_it_needs_a_build(path, sources.copies, len(rules_for(path, sources.rules)))
        if reason:
            return reason
    return ""


def changed_files(history: ImageHistory, sources: LiveSources) -> tuple[str, ...]:
    paths = sorted({*history.files, *sources.files})
    return tuple(path for path in paths if history.files.get(path) != sources.files.get(path))


def rules_for(path: str, rules: Sequence[LiveRule]) -> list[LiveRule]:
    """Return the live-update rules that copy a path of the build context.

    Of the rules whose `source` contains the path, those with the longest source apply. The list is empty if
    any rule that contains the path excludes it, even a rule with a shorter source.
    """
    holding = [rule for rule in rules if _contains_path(rule.source, path)]
    if any(DockerIgnore.parse("\n".join(rule.exclude)).excludes(path) for rule in holding if rule.exclude):
        return []
    longest = max((len(rule.source) for rule in holding), default=0)
    return [rule for rule in holding if len(rule.source) == longest]


def target_of(path: str, rule: LiveRule) -> str:
    inner = path.removeprefix(rule.source).lstrip("/")
    return posixpath.normpath(posixpath.join(rule.target, inner))


def concerns(restart: Iterable[str], user: str) -> bool:
    return any(fnmatchcase(user, pattern) for pattern in restart)


def _contains_path(source: str, path: str) -> bool:
    return source in ("", path) or path.startswith(f"{source}/")
