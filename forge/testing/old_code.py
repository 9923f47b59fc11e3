"""Stop pytest and `praxis-forge test` before they judge code or a schema from before an edit."""

import os
import time
from collections.abc import Collection, Iterator, Mapping
from itertools import chain, starmap
from pathlib import Path

from forge.app import up
from forge.app.lab import LocatedLab
from forge.app.live_services import observe_services
from forge.app.reconcile.prepare import PreparedPlan
from forge.app.resets import needed_by
from forge.app.restarts.applied_scripts import AppliedScripts, init_scripts
from forge.app.restarts.edited_code import EditedCode, find_edited_code
from forge.app.restarts.jobs import Jobs
from forge.app.restarts.service_code import built_images, code_folders, named_files
from forge.errors import Unhealthy, UsageError
from forge.fault_run.reset import emptied_stores
from forge.host.baselines import Baselines
from forge.host.data_folders import holds_data
from forge.notes import WarningNote
from forge.plan.data_safety.deletion_policy import TEST
from forge.plan.restarts.command_files import FileRole
from forge.plan.services.volumes import image_volume_key
from forge.plan.values import Key, Observed, Verb
from forge.render.edited_code import OldCode, edit_warning
from forge.spec.services import Service
from forge.threads import IMPORT_LOCK


class OldCodeGuard:
    """Raises Unhealthy FG0945 if tests would meet a server, a job's result or a pod from before an edit.

    Args:
        scripts: The files of the test command.
        only: The services that the test uses, if not all of them.
    """

    def __init__(
        self,
        lab: LocatedLab,
        *,
        ignores_edits: bool,
        scripts: Collection[Path] = (),
        only: Collection[str] | None = None,
    ) -> None:
        self._lab = lab
        self._ignores_edits = ignores_edits
        self._scripts = scripts
        self._only = only
        self._began = time.time()
        self._has_seen_a_plan = False

    def check_plan(self, prepared: PreparedPlan, *, will_apply: bool = True) -> None:
        """Check a lab before `up` changes it: a new server might crash on the old schema."""
        if will_apply and prepared.state is not None and not prepared.state.test_suffix:
            _spare_memory_stores(prepared)
        self._has_seen_a_plan = True
        if self._ignores_edits or prepared.state is None or not prepared.state.resources:
            return
        jobs = prepared.jobs
        changes = [action.change for action in prepared.plan.actions]
        acting = {change.key for change in changes if will_apply and change.verb is not Verb.WAIT}
        used = [key for key in jobs.desired if key.kind == "service" and self._uses(key.name)]
        staying = {key.name: jobs.observed[key] for key in used if key in jobs.observed and key not in acting}
        old = OldCode(self._edited(staying).files)
        applied = AppliedScripts(self._lab, prepared.state.test_suffix)
        applied.confirm([key.name for key in jobs.finished])
        for key in used:
            service = jobs.services[key.name]
            if acting.isdisjoint(need.key for need in jobs.desired[key].needs if need.key.kind == "image"):
                old.volumes |= self._old_volumes(prepared, key)
            if service.restart_on_change == () or not (service.auto_start or self._only is not None):
                continue
            self._add_scripts(old, jobs, applied, key)
            if key in jobs.finished and key not in acting and (edits := self._job_edits(jobs, key)):
                old.jobs[key.name] = edits
        if old.scripts:
            self._locate_data(old, jobs.services)
        self._refuse(old)

    def _uses(self, service: str) -> bool:
        return self._only is None or service in self._only

    def _edited(self, live: Mapping[str, Observed]) -> EditedCode:
        is_own = not self._lab.is_attached
        return find_edited_code(self._lab, live, self._began, self._scripts, with_mounts=is_own)

    def _job_edits(self, jobs: Jobs, key: Key) -> list[str]:
        edits = [os.path.relpath(path, self._lab.root) for path in jobs.edits(key)]
        if jobs.has_new_settings(key):
            edits.append(f"the settings of {key.name}")
        elif jobs.may_repeat(key):  # but the lab has a fault
            edits.append(f"the sources of {key.name}")
        return edits

    def _add_scripts(self, old: OldCode, jobs: Jobs, applied: AppliedScripts, key: Key) -> None:
        """Note the migrations and init scripts that only a reset of a service's database can apply."""
        image = next(built_images(jobs.desired[key], jobs.desired), None)
        scripts = init_scripts(self._lab, jobs.services[key.name], image)
        files, stores = applied.needing_reset(jobs, key, scripts)
        if files:
            old.scripts[key.name] = files
            old.stores |= stores
            old.has_init_scripts |= bool(scripts)

    def _locate_data(self, old: OldCode, services: Mapping[str, Service]) -> None:
        """Note whether a plain `down` would put the data that a reset deletes out of the tests' reach."""
        root, protected = self._lab.root, self._lab.load().protected_volumes
        users = old.stores | old.scripts.keys() | needed_by(old.scripts, services.values())
        with_volumes = set()
        for name in users & services.keys():
            service = services[name]
            folders = [] if service.image else [(root, "")]
            for mount in (one for one in service.volumes if not one.read_only):
                if mount.source:
                    folders.append((root / mount.source, mount.target))
                elif mount.name in protected:
                    old.shared.add(f"the volume {mount.name}")
                else:
                    with_volumes.add(name)
            if "" in old.stores or any(starmap(holds_data, folders)):
                old.shared.add("the files in your folders")
        old.has_named_volumes = old.stores <= with_volumes

    def check_start(self, prepared: PreparedPlan, key: Key) -> None:
        """Check a service just before `up` replaces it, now that its image is built."""
        if not self._ignores_edits:
            self._refuse(OldCode(volumes=self._old_volumes(prepared, key)))

    def _old_volumes(self, prepared: PreparedPlan, key: Key) -> dict[str, list[str]]:
        """Return a service's anonymous volumes below which its image now has other files than at first."""
        baselines = Baselines(self._lab.state_dir)
        baseline = baselines.read(key.name)
        image = next(built_images(prepared.jobs.desired[key], prepared.jobs.desired), None)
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
        lab = self._lab
        # A lab with a fault is not brought up to date.
        if not self._has_seen_a_plan and not self._ignores_edits and not lab.is_attached:
            self.check_plan(up.plan(lab, lambda _: None, command=TEST), will_apply=False)
        observed = observe_services(lab, is_quick=True).live
        edited = self._edited({name: one for name, one in observed.items() if self._uses(name)})
        if not self._ignores_edits:
            self._refuse(OldCode(edited.files))
            if self._only is None:
                _require_current_builds(lab)
        doubts = edited.all_files()
        return WarningNote(edit_warning(doubts)) if doubts else ""

    def _refuse(self, old: OldCode) -> None:
        if old.servers or old.jobs or old.scripts or old.volumes:
            services = {one.name: one for one in self._lab.load().environment.spec.services}
            for service, files in chain(old.servers.items(), old.jobs.items(), old.scripts.items()):
                names = set(files) - {f"the settings of {service}", f"the sources of {service}"}
                old.gone |= {name for name in names if not os.path.lexists(self._lab.root / name)}
            sources = {name: self._sources(services[name], files) for name, files in old.servers.items()}
            raise old.error({name: sorted(set(paths)) for name, paths in sources.items()})

    def _sources(self, service: Service, edited: Collection[str]) -> Iterator[str]:
        """Yield paths for a service's `restartOnChange` that cover all of its code."""
        root = self._lab.root
        tops = [folder.top if folder.mount else root for folder in code_folders(service, root)]
        files = [(root / name).resolve() for name in edited]
        for path, role in named_files(service, root).items():
            if role not in (FileRole.OUTPUT, FileRole.UNKNOWN) and os.path.isfile(path):  # noqa: PTH113
                files.append(path)
        for path in (*tops, *(file for file in files if not any(map(file.is_relative_to, tops)))):
            yield os.path.relpath(path, root) if path.is_relative_to(root) else str(path)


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
