"""Stop a test, a sweep or a drill before it judges code or a schema from before an edit."""

import os
import time
from collections.abc import Collection, Mapping
from contextlib import suppress
from threading import Event

from forge.app import down, up
from forge.app.lab import LocatedLab
from forge.app.live_services import observe_services
from forge.app.reconcile.prepare import PreparedPlan
from forge.app.restarts.applied_scripts import AppliedScripts
from forge.app.restarts.edit_settings import edit_settings
from forge.app.restarts.jobs import Jobs
from forge.app.restarts.service_code import LabCode
from forge.app.retention import Retention
from forge.app.run_options import RunListener, RunOptions
from forge.errors import ForgeError, Unhealthy, UsageError
from forge.fault_run.reset import emptied_stores
from forge.host.baselines import Baselines
from forge.notes import WarningNote
from forge.plan.data_safety.deletion_policy import TEST
from forge.plan.services.volumes import image_volume_key
from forge.plan.values import Key, Observed, Verb
from forge.render.edited_code import EditSettings, OldCode, edit_warning, restart_command
from forge.threads import IMPORT_LOCK

_SILENT = RunListener(lambda _: None, lambda _: None, lambda _: None)


class OldCodeGuard:
    """Raises Unhealthy FG0945 if tests would meet a server, a job's result or a schema from before an edit.

    Args:
        only: The services that the test uses, if not all of them.
        command: `test`, `sweep` or `drill`, for messages.
    """

    def __init__(
        self,
        lab: LocatedLab,
        *,
        ignores_edits: bool,
        accepts_migrations: bool = False,
        only: Collection[str] | None = None,
        command: str = "test",
    ) -> None:
        self._lab = lab
        self._ignores_edits = ignores_edits
        self._accepts_migrations = accepts_migrations
        self._only = only
        self._command = command
        self._began = time.time()
        self._prepared: PreparedPlan | None = None

    def check_plan(self, prepared: PreparedPlan) -> None:
        """Check a lab before `up` changes it: a new server might crash on the old schema."""
        if prepared.state is not None and not prepared.state.test_suffix:
            _spare_memory_stores(prepared)
        changes = [action.change for action in prepared.plan.actions]
        self._check(prepared, {change.key for change in changes if change.verb is not Verb.WAIT})

    def check_as_it_is(self, restarted: Collection[str] = ()) -> None:
        """Check a lab that no `up` updates. The caller may be about to restart some services."""
        if not self._lab.is_attached and (self._accepts_migrations or not self._ignores_edits):
            prepared = up.plan(self._lab, _SILENT.note, command=TEST)
            self._check(prepared, {Key("service", name) for name in restarted})

    def _check(self, prepared: PreparedPlan, acting: set[Key]) -> None:
        self._prepared = prepared
        if self._ignores_edits and not self._accepts_migrations:
            return
        jobs = prepared.jobs
        used = [key for key in jobs.desired if key.kind == "service" and self._uses(key.name)]
        staying = {key.name: jobs.observed[key] for key in used if key in jobs.observed and key not in acting}
        old = OldCode(self._stale(jobs.code.edited_servers(staying), staying))
        for key in used:
            if acting.isdisjoint(need.key for need in jobs.desired[key].needs if need.key.kind == "image"):
                old.volumes |= self._old_volumes(prepared, key)
        used = [key for key in used if self._only is not None or jobs.services[key.name].auto_start]
        for key in (key for key in used if key in jobs.finished and key not in acting):
            if edits := {*jobs.edits(key), *jobs.listed_edits(key)}:
                old.jobs[key.name] = sorted(map(jobs.code.name, edits))
            if jobs.has_new_settings(key):
                old.settings.add(key.name)
        self._check_schema(old, jobs, used, acting)
        self._refuse(old)

    def _check_schema(self, old: OldCode, jobs: Jobs, used: Collection[Key], acting: set[Key]) -> None:
        applied = AppliedScripts(jobs)
        applied.adopt_running()
        scripts = set(applied.changed())
        for key in used:
            service = jobs.services[key.name]
            if key.name in applied.started:
                scripts |= applied.unrecorded(applied.init_scripts(service))
        staying = [jobs.services[key.name] for key in used if key not in acting]
        if self._accepts_migrations:
            # The flag may mean that an edited migration never ran, so it must still be applied.
            applied.accept(scripts, set().union(*map(applied.missed_by, staying)) - scripts)
            self._accepts_migrations = False  # a later edit is not what the user has seen
        else:
            old.scripts = sorted(scripts)
            old.gone = {name for name, digest in applied.digests(scripts).items() if not digest}
        old.unapplied = {one.name: sorted(new) for one in staying if (new := applied.missed_by(one))}
        applied.save()

    def _uses(self, service: str) -> bool:
        return self._only is None or service in self._only

    def _stale(self, edits: Mapping[str, list[str]], live: Mapping[str, Observed]) -> dict[str, list[str]]:
        """Leave out the servers that this command has started. They may have written the files themselves."""
        return {name: files for name, files in edits.items() if (live[name].started_at or 0.0) < self._began}

    def edited_servers(self) -> tuple[dict[str, list[str]], dict[str, list[str]]]:
        """Return the edited files by running server, and then the same for those older than this command."""
        observed = observe_services(self._lab, is_quick=True)
        live = {name: one for name, one in observed.live.items() if self._uses(name)}
        edits = LabCode(self._lab, self._lab.load().environment.spec, observed.state.key).edited_servers(live)
        return edits, self._stale(edits, live)

    def check_start(self, prepared: PreparedPlan, key: Key) -> None:
        """Check a service just before `up` replaces it, now that its image is built."""
        if not self._ignores_edits:
            self._refuse(OldCode(volumes=self._old_volumes(prepared, key)))

    def _old_volumes(self, prepared: PreparedPlan, key: Key) -> dict[str, list[str]]:
        """Return a service's anonymous volumes below which its image now has other files than at first."""
        baselines = Baselines(self._lab.state_dir)
        baseline = baselines.read(key.name)
        image = next(prepared.jobs.built_images(key), None)
        record = baseline.volumes and image and self._lab.state().resources.get(Key("image", image.reference))
        if not record:
            return {}
        images = prepared.factories.adapters(prepared.plan.runtime).images
        changed = []
        for target, (image_id, digest) in baseline.volumes.items():
            if image_id == record.id or image_volume_key(key.name, target) not in prepared.jobs.volumes:
                continue
            if images.digest_below(record.id, target, self._lab.state().owner) == digest:
                baseline.volumes[target] = record.id, digest
                baselines.update(key.name, baseline)
            else:
                changed.append(target)
        return {key.name: changed} if changed else {}

    def check_lab(self) -> str:
        """Check the lab once it is up. Returns a warning about the edits that do not stop tests, or ""."""
        if self._prepared is None:  # a lab with a fault is not brought up to date
            self.check_as_it_is()
        edits, stale = ({}, {}) if self._lab.is_attached else self.edited_servers()
        self._refuse(OldCode(stale))
        if self._only is None and not self._ignores_edits:
            _require_current_builds(self._lab)
        self.record_migrations()
        return WarningNote(edit_warning(edits, restart_command(edits))) if edits else ""

    def record_migrations(self) -> None:
        """Record what the test command may apply, before it runs: a test that fails has migrated too."""
        if self._prepared is not None:
            planned = self._prepared.jobs
            AppliedScripts(Jobs(planned.code, planned.desired, {}, self._lab.state())).record_for_tests()

    def _refuse(self, old: OldCode) -> None:
        if not old or self._prepared is None or self._ignores_edits:
            return
        jobs = self._prepared.jobs
        code = jobs.code
        for files in (*old.servers.values(), *old.jobs.values()):
            old.gone.update(name for name in files if not os.path.lexists(code.root / name))
        if old.scripts:
            old.databases = AppliedScripts(jobs).databases
            old.stores = [name for name in jobs.services if name not in code.jobs and jobs.has_data(name)]
            old.deleted = _deleted_by_down_v(self._prepared)
        settings = edit_settings(code) if old.servers or old.jobs or old.settings else EditSettings()
        raise old.error(self._command, code.jobs, settings)


def _deleted_by_down_v(prepared: PreparedPlan) -> list[str]:
    request, retention = RunOptions(open_host=lambda *_: prepared.host), Retention(deletes_declared=True)
    with suppress(ForgeError):
        if found := down.down(
            prepared.lab, _SILENT, Event(), dry_run=True, request=request, retention=retention
        ):
            keys = [action.change.key for action in found[0].actions]
            return sorted(str(key) for key in keys if key.traits.is_storage or key.traits.is_cluster)
    return []


def _spare_memory_stores(prepared: PreparedPlan) -> None:
    """Raise UsageError FG0874 if the plan would replace a running store that saves nothing to disk."""
    why = emptied_stores(prepared.plan, prepared.observed, prepared.jobs.services.values()).values()
    if why:
        what = "tests do not apply an edit that deletes data"
        hint = "if that is safe, run `praxis-forge up`, and then test again"
        raise UsageError("FG0874", what, why="\n".join(why), hint=hint, changed=False)


def _require_current_builds(lab: LocatedLab) -> None:
    with IMPORT_LOCK:
        from forge.app.earlier_builds import outdated_pods

    why = []
    names: dict[tuple[str, str], list[str]] = {}
    for pod in outdated_pods(lab):
        why.append(f"pod {pod.namespace}/{pod.name} in {pod.cluster} runs an earlier build of {pod.image}")
        names.setdefault((pod.cluster, pod.namespace), []).append(pod.name)
    commands = [
        f"`praxis-forge cluster kubectl {cluster} -- delete pod -n {namespace} {' '.join(pods)}`"
        for (cluster, namespace), pods in names.items()
    ]
    if commands:
        raise Unhealthy(
            "FG0945",
            "the lab still runs an earlier build, so the test did not begin",
            why="\n".join(why),
            hint=f"run {' and '.join(commands)} and test again, "
            "or pass --ignore-edits to test the lab as it is",
        )
