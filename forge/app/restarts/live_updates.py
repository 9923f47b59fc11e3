"""Track the pending live updates of a lab's images, and which services and workloads they restart.

A live update adds edited files to an image as a new layer, without a full build.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace

from forge.plan.build_context.context_copies import later_runs
from forge.plan.causes import Reason, because
from forge.plan.diff import change_of
from forge.plan.interfaces.resource_kind import LabAdapters
from forge.plan.resources import ImageResource, LiveRule, LiveSources
from forge.plan.restarts.live_update import (
    EVERYTHING,
    ImageHistory,
    LiveUpdate,
    concerns,
    needed_build,
    pending_update,
    reload_signals,
    rules_for,
)
from forge.plan.values import Change, Desired, Key, Observed, Phase, Recorded, Verb
from forge.stack.pods.pod_inputs import short_reference


class LiveUpdates:
    """Tracks the pending live update of each image, and which programs it restarts or reloads.

    A *user* of an image is a service or a workload, such as `service/db` or `deployment/web`.
    """

    def __init__(
        self,
        lab: LabAdapters,
        desired: Mapping[Key, Desired],
        observed: Mapping[Key, Observed],
        recorded: Mapping[Key, Recorded],
    ) -> None:
        self._lab = lab
        self._desired = desired
        self._observed = observed
        self._recorded = recorded
        self._full_builds: dict[str, str] = {}
        self._skipped_runs: dict[str, list[int]] = {}
        self._histories: dict[str, ImageHistory | None] = {}
        self._pending: dict[str, LiveUpdate] = {}
        self._patterns: dict[str, list[str]] = {}
        self._rules: dict[str, tuple[LiveRule, ...]] = {}
        self._users: dict[str, set[str]] = {}
        for key, one in desired.items():
            sources = _live_sources(one)
            if sources is None:
                continue
            name = short_reference(key.name)
            self._histories[name] = lab.images.history(key.name)
            self._patterns[name] = _restart_patterns(sources)
            self._rules[name] = sources.rules
            history = self._histories[name]
            if history is None or not self._has_same_parents(key):
                continue
            self._full_builds[name] = needed_build(history, sources)
            update = pending_update(history, sources, observed[key].id)
            if update is not None and update.changed:
                self._pending[name] = update
                self._skipped_runs[name] = _skipped_runs(update, sources)

    def _has_same_parents(self, key: Key) -> bool:
        """Whether the image was built from the current versions of its parents, and this run changes none."""
        if key not in self._observed or self._observed[key].phase is Phase.BROKEN:
            return False
        for parent in self._desired[key].follows:
            change = change_of(self._desired[parent], self._observed.get(parent), self._recorded.get(parent))
            if change.verb is not Verb.KEEP or not self._has_same_parents(parent):
                return False
        return True

    def needed_by(self, user: str, reference: str, image_id: str) -> str:
        """Return the ID of the image version that a service or workload (*user*) must run.

        That may be older than *image_id*, the image's current ID, if the later live updates do not concern
        *user*.
        """
        history = self._histories.get(short_reference(reference))
        return image_id if history is None else history.needed_by(user, image_id)

    def is_live_update(self, reference: str, image_id: str) -> bool:
        """Whether the image version with this ID was made by a live update rather than by a full build."""
        history = self._histories.get(short_reference(reference))
        return history is not None and any(
            image_id in (version.id, version.node_id) for version in history.versions[1:]
        )

    def may_restart(self, user: str, reference: str) -> bool:
        """Whether a change of the image in this run may restart *user*, a service or workload.

        The result is False only if the change is a live update whose `restart` rules do not match *user*.
        This also records that *user* runs the image, for the warnings of `unmatched`.
        """
        name = short_reference(reference)
        self._users.setdefault(name, set()).add(user)
        return name not in self._pending or concerns(self._pending[name].restart, user)

    def is_pending(self, reference: str) -> bool:
        return short_reference(reference) in self._pending

    def can_reload(self, user: str, reference: str) -> bool:
        """Whether any live-update rule of the image lists *user*, a service or workload, under `reload`."""
        return any(concerns(rule.reload, user) for rule in self._rules.get(short_reference(reference), ()))

    def reload_signals(self, user: str, reference: str) -> set[str] | None:
        """Return the signals that make *user*, a service or workload, reload this run's live update.

        Returns None if no live update is pending, or if *user* does not reload it.
        """
        name = short_reference(reference)
        if name not in self._pending:
            return None
        return reload_signals(self._pending[name].changed, self._rules[name], user)

    def refresh(self, reference: str) -> None:
        """Reload an image's history of builds and live updates, after the image was built or loaded."""
        if short_reference(reference) in self._histories:
            self._histories[short_reference(reference)] = self._lab.images.history(reference)

    def with_causes(self, changes: Iterable[Change]) -> Iterator[Change]:
        for change in changes:
            name = short_reference(change.key.name)
            if change.key.kind != "image" or change.verb is not Verb.UPDATE:
                yield change
            elif name in self._pending:
                yield replace(change, causes=because(Reason.INPUTS_CHANGED, self._pending[name].cause))
            elif why := self._full_builds.get(name):
                yield replace(change, causes=because(Reason.INPUTS_CHANGED, why))
            else:
                yield change

    def skipped_runs(self) -> Iterator[str]:
        """Yield a warning for each image whose pending live update skips RUN instructions of its Dockerfile.

        Those instructions may read the edited files, so their output may be outdated.
        """
        for name, lines in self._skipped_runs.items():
            if lines:
                listed = ", ".join(map(str, lines))
                yield (
                    f"the {self._pending[name].cause} does not repeat RUN on line {listed} "
                    f"of {name}; if that derives files from it, add it to the rule's `exclude`, "
                    "and otherwise set `ignoreRuns: true`"
                )

    def unmatched(self) -> Iterator[str]:
        """Yield a warning for each `restart` or `reload` pattern that matches no program running its image.

        The warning does not depend on an edit, because a program that the pattern misses keeps running old
        code.
        """
        for name, patterns in self._patterns.items():
            users = sorted(self._users.get(name, ()))
            # In a new lab nothing runs the image yet, so no pattern could match.
            if not users and name not in self._pending:
                continue
            for pattern in patterns:
                if pattern not in EVERYTHING and not any(concerns([pattern], user) for user in users):
                    running = ", ".join(users) or "nothing"
                    yield f"liveUpdate of {name} restarts {pattern}, but the image runs in: {running}"


def with_rebuilds(desired: Mapping[Key, Desired]) -> dict[Key, Desired]:
    """Return the desired resources with a full rebuild forced for each built image (`up --rebuild`)."""
    result = dict(desired)
    for key, one in desired.items():
        image = one.resource
        if not isinstance(image, ImageResource) or image.build is None:
            continue
        if image.build.live is not None:
            live = replace(image.build.live, is_rebuilt=True)
            image = replace(image, build=replace(image.build, live=live))
        result[key] = replace(one, resource=image, always_runs=True)
    return result


def _skipped_runs(update: LiveUpdate, sources: LiveSources) -> list[int]:
    in_doubt = []
    for path in update.changed:
        if not all(rule.ignores_runs for rule in rules_for(path, sources.rules)):
            in_doubt.append(path)
    return later_runs(in_doubt, sources.copies)


def _restart_patterns(sources: LiveSources) -> list[str]:
    patterns: set[str] = set()
    for rule in sources.rules:
        patterns.update(rule.restart, rule.reload)
    return sorted(patterns)


def _live_sources(desired: Desired) -> LiveSources | None:
    image = desired.resource
    if isinstance(image, ImageResource) and image.build is not None:
        return image.build.live
    return None
