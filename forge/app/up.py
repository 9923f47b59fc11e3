"""`plan` and `up`: compare the desired and observed state, then apply the changes."""

from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from functools import partial

from forge.app import contested_ports, contested_tags, kept_volumes, kubeconfig_files
from forge.app import lab as labs
from forge.app.compose_project import reject_project_variable
from forge.app.compose_volumes import meant_names, volume_under_second_name
from forge.app.faults.ending import restore_fault
from forge.app.journal import Journal
from forge.app.lab import LocatedLab
from forge.app.reconcile import suspension, volumes_for_tests
from forge.app.reconcile.apply_plan import apply_plan
from forge.app.reconcile.doubtful_inputs import doubtful_inputs
from forge.app.reconcile.failure_log import save_failures
from forge.app.reconcile.held_ports import held_ports
from forge.app.reconcile.inotify import inotify_warning
from forge.app.reconcile.link_sync import unsupported_link
from forge.app.reconcile.preflight import preflight
from forge.app.reconcile.prepare import PreparedPlan, prepare
from forge.app.reconcile.second_pass import as_one_run, never_settles, outdated_steps
from forge.app.reconcile.subnet import with_reserved_subnet
from forge.app.run_options import DEFAULTS, RunListener, RunOptions
from forge.app.same_command import up_command
from forge.app.user_folders import folder_in_use
from forge.errors import ForgeError, Unhealthy
from forge.notes import WarningNote
from forge.plan.data_safety.deletion_policy import FLAG, TEST, UP, UP_SERVICES, DeletionPolicy
from forge.plan.images.layers import expendable_layers
from forge.plan.interfaces.progress import Cancel
from forge.plan.reports.run import RunOutcome
from forge.plan.restarts.planning import JobRepeats
from forge.plan.runtimes import traits_of
from forge.plan.unsettled import ran_a_step, unsettled_steps
from forge.plan.values import Key, Owner, Plan, Verb
from forge.render.causes import unsettled_text
from forge.state.model import State
from forge.state.overrides import restore_after_tests, save_before_tests
from forge.state.tested import is_used_by_tests
from forge.threads import IMPORT_LOCK

_MAX_REPAIRS = 2
RUN = "run"
_PARTIAL_UP = "a partial up"
_TAKES_PORTS = (Verb.CREATE, Verb.START, Verb.REPLACE)


def plan(
    lab: LocatedLab, note: Callable[[str], None], request: RunOptions = DEFAULTS, command: str = UP
) -> PreparedPlan:
    """Compute what `up` would do, without locking or changing anything."""
    request = _for_command(lab, request, command)
    state = lab.store.read()
    if state is not None and state.suspension is not None:
        note("the lab is suspended, so it looks stopped to this plan; `up` resumes it and plans again")
    if state is None and request.is_test:
        state = lab.store.read_or_new(_lock_name(lab))
    if state is not None:
        is_up = command == UP_SERVICES or not request.only
        state = volumes_for_tests.marked(lab, state, note, is_test=request.is_test, is_up=is_up)
    prepared = _prepare_command(lab, state, note, request)
    policy = _policy(prepared, request, UP)
    missing = _rejection(prepared, note, request, policy)
    if missing is not None:
        note(WarningNote(f"{missing.what}: {missing.why}; `up` will refuse to start"))
    elif not prepared.partial:
        for path in kubeconfig_files.missing(lab, prepared.desired_state.spec.spec):
            note(f"`up` will link the kubeconfig {path}")
    if refused := policy.refused_changes(prepared.plan):
        keys = ", ".join(str(change.key) for change in refused)
        note(WarningNote(f"this deletes data of {keys}, so it needs `{policy.up_command} {FLAG}`"))
    _preflight(prepared, note)
    for warning in prepared.restarts.outdated(state.resources if state else {}, prepared.plan.actions):
        note(WarningNote(warning))
    return prepared


def _for_command(lab: LocatedLab, request: RunOptions, command: str) -> RunOptions:
    """Return the options with the rule by which this command repeats finished jobs."""
    is_restore = request.trust_builds
    if command == TEST or is_restore:
        return replace(request, job_repeats=JobRepeats.NEVER)
    # Tests rebuild an image without repeating its job. The next `restart web` must not do that for them.
    is_in_a_test = command == UP and not request.repeats_one_offs and is_used_by_tests(lab.state_dir)
    if is_in_a_test or (request.only and command != UP_SERVICES):
        return replace(request, job_repeats=JobRepeats.FOR_ITS_OWN_FILES)
    return request


def _policy(prepared: PreparedPlan, request: RunOptions, command: str) -> DeletionPolicy:
    is_up = DeletionPolicy(command).is_up
    return DeletionPolicy(
        command,
        deletes_data=is_up and request.deletes_data,
        replaced=request.replace if is_up else (),
        up_command=up_command(prepared.lab, prepared.desired_state.loaded, request if is_up else None),
    )


def admit(prepared: PreparedPlan, policy: DeletionPolicy) -> DeletionPolicy:
    """Check a plan against a command's policy, which also accepts the layers that the command may discard.

    Raises UsageError FG0874.
    """
    plan = prepared.plan
    expendable = expendable_layers(
        plan, prepared.observed, prepared.named, for_edited_code=policy.command in (TEST, RUN)
    )
    others = tuple(action for action in plan.actions if action.change.key not in expendable)
    admitted = policy.admit(replace(plan, actions=others))
    return replace(admitted, accepted=admitted.accepted | {(None, str(key)) for key in expendable})


def require_applicable(prepared: PreparedPlan, note: Callable[[str], None]) -> None:
    """Raise ForgeError if `up` must refuse the plan before it changes anything.

    The reasons are a resource that the host cannot run, a missing tool, or a volume or folder that holds
    other data. Whether the command may delete data is checked separately, by `DeletionPolicy`.
    """
    if rejection := _rejection(prepared, note, DEFAULTS, DeletionPolicy()):
        raise rejection


def _rejection(
    prepared: PreparedPlan, note: Callable[[str], None], request: RunOptions, policy: DeletionPolicy
) -> ForgeError | None:
    return (
        _unsupported(prepared)
        or doubtful_inputs(prepared)
        or _missing_tool(prepared)
        or _risk_to_data(prepared, note)
        or kept_volumes.rejection(prepared, policy, takes_over=request.takes_over)
        or contested_tags.taken_tag(prepared)
        or (
            None
            if prepared.partial
            else kubeconfig_files.rejection(prepared.lab, prepared.desired_state.spec.spec)
        )
    )


def _preflight(prepared: PreparedPlan, note: Callable[[str], None]) -> None:
    spec, adapters = prepared.desired_state.spec, prepared.factories.adapters(prepared.plan.runtime)
    for warning in preflight(spec, prepared.plan, prepared.observed, prepared.state, adapters):
        note(WarningNote(warning))
    _note_renamed_contexts(prepared, note)
    _warn_about_inotify(prepared, note)
    _warn_about_ports(prepared, note)
    _warn_about_sizes(prepared, note)
    if traits_of(prepared.plan.runtime).uses_loopback:
        with IMPORT_LOCK:
            from forge.host.embedded.name_checks import network_warnings

        for warning in () if prepared.partial else network_warnings(spec):
            note(WarningNote(warning))


def _note_renamed_contexts(prepared: PreparedPlan, note: Callable[[str], None]) -> None:
    """Mention a running cluster's new `context`, for which the plan has no action."""
    for key, cluster in prepared.desired_state.clusters.items():
        if cluster.chosen_context is None or key not in prepared.observed:
            continue
        with suppress(ForgeError):  # its creation has not finished
            present = prepared.factories.adapters(prepared.plan.runtime).clusters.access(key.name).context
            if present != cluster.chosen_context:
                note(f"the context of {key} changes from {present} to {cluster.chosen_context}")


def _warn_about_inotify(prepared: PreparedPlan, note: Callable[[str], None]) -> None:
    if prepared.desired_state.clusters and (warning := inotify_warning(prepared)):
        note(WarningNote(warning))


def _warn_about_sizes(prepared: PreparedPlan, note: Callable[[str], None]) -> None:
    if prepared.partial:
        return
    sized = [volume.name for volume in prepared.desired_state.spec.spec.volumes if volume.size]
    why = prepared.host.disks.why_no_size() if sized else ""
    if why:
        note(WarningNote(f"{why}, so `size` does not limit these volumes: {', '.join(sized)}"))


def _warn_about_ports(prepared: PreparedPlan, note: Callable[[str], None]) -> None:
    """Warn about every host port that the plan needs and that another program holds.

    `up` itself would stop at the first such conflict.
    """
    starting = [a.change.key for a in prepared.plan.actions if a.change.verb in _TAKES_PORTS]
    for taken in held_ports(prepared.desired_state, starting, prepared.state, prepared.factories):
        note(WarningNote(f"port {taken.port} is held by {taken.holder}: stop it, or publish another one"))


def _risk_to_data(prepared: PreparedPlan, note: Callable[[str], None]) -> ForgeError | None:
    """Return the error with which `up` refuses a plan that endangers existing data, or None.

    That is so if the Compose files now give an existing volume another name, or if a service would write a
    host folder that holds another running program's data.
    """
    loaded = prepared.desired_state.loaded
    meant = meant_names(loaded, prepared.plan.desired, prepared.state)
    second_name = volume_under_second_name(prepared.lab, loaded, meant, prepared.observed, note)
    return second_name or folder_in_use(prepared, note)


def _unsupported(prepared: PreparedPlan) -> ForgeError | None:
    """Return the error for the first planned resource that the host cannot run."""
    planned = (prepared.desired_state.resources.get(a.change.key) for a in prepared.plan.actions)
    error = next(filter(None, (prepared.host.unsupported(d.resource) for d in planned if d)), None)
    return error or unsupported_link(prepared.plan, prepared.desired_state.spec, prepared.host)


def _missing_tool(prepared: PreparedPlan) -> ForgeError | None:
    """Return an error for the first program that a planned step needs and PATH lacks."""
    spec = prepared.desired_state.spec
    if not spec.spec.clusters:
        return None
    with IMPORT_LOCK:
        from forge.stack import step_kind as step

    making = {a.change.key for a in prepared.plan.actions if a.change.verb is not Verb.REMOVE}
    return step.missing_tool(
        spec, prepared.factories.adapters(prepared.desired_state.runtime).tools.find, making
    )


def up(
    lab: LocatedLab, listener: RunListener, cancel: Cancel, request: RunOptions = DEFAULTS, command: str = UP
) -> tuple[Plan, RunOutcome]:
    """Create or update the lab, record every action in its state, and return the plan and its outcome.

    *command* is the name of the user's command, such as `up` or `start`, which decides what data may be
    deleted. A rejection is raised as ForgeError before the first action, such as FG0874 if the plan would
    delete data that the command may not. Failed actions are not raised, but listed in the outcome. A
    cancelled run saves its state.
    """
    if command in (UP, UP_SERVICES, TEST):
        reject_project_variable(lab)
    if request.only and command == UP:
        command = _PARTIAL_UP
    if command in (UP, UP_SERVICES):
        volumes_for_tests.await_cleanup(lab, listener.note, cancel)
    request = _for_command(lab, request, command)
    name = _lock_name(lab)
    is_whole = not request.only
    with lab.locked(
        name,
        f"praxis-forge {_as_typed(command, request)}",
        listener.note,
        cancel.is_set,
        if_suspended=is_whole,
    ):
        resume_if_suspended(lab, listener.note, cancel, request)
        state = lab.store.read_or_new(name)
        had_own_volumes = bool(state.test_suffix)
        state = volumes_for_tests.marked(
            lab, state, listener.note, is_test=request.is_test, is_up=command in (UP, UP_SERVICES)
        )
        if had_own_volumes and not state.test_suffix:
            restore_after_tests(lab.state_dir)
        prepared = _prepare_command(lab, state, listener.note, request, pull=cancel)
        first = _apply(prepared, listener, cancel, request, command)
        if not is_whole:
            return first
        # The flags were meant for the first plan, which is the one that the user could review.
        request = replace(request, replace=(), rebuild=False, repeats_one_offs=False, deletes_data=False)
        applied, outcome = _repair(prepared, first, listener, cancel, request, command)
        if command in (UP, TEST) and outcome.is_complete and ran_a_step(applied):
            _warn_of_unsettled_steps(prepared.lab, listener.note, request)
        return applied, outcome


def _warn_of_unsettled_steps(lab: LocatedLab, note: Callable[[str], None], request: RunOptions) -> None:
    """Plan once more, and warn of each step that `status` will report.

    Nothing is repaired: whoever has overwritten a file or a field would do so again. And `up` has done its
    work, even if forge.yaml has been saved half-written meanwhile.
    """
    lab = replace(lab, on_read=lambda _: None)  # a watcher must not take a newly saved file for applied
    with suppress(ForgeError):
        plan = _prepare(lab, lab.store.read(), lambda _: None, replace(request, known_state=None)).plan
        for change in unsettled_steps(plan):
            note(WarningNote(unsettled_text(change)))


def _as_typed(command: str, request: RunOptions) -> str:
    """Return a command's name for the page and for other commands that wait for it."""
    if command in (UP_SERVICES, _PARTIAL_UP):
        return " ".join([UP, *(key.name for key in request.only)])
    return command


def _repair(
    prepared: PreparedPlan,
    first: tuple[Plan, RunOutcome],
    listener: RunListener,
    cancel: Cancel,
    request: RunOptions,
    command: str,
) -> tuple[Plan, RunOutcome]:
    """Plan and apply again while the run itself leaves steps outdated, and return all passes as one."""
    whole = last = first
    repairs: Counter[Key] = Counter()
    while last[1].is_complete and (outdated := outdated_steps(prepared, last[0])):
        for key, cause in outdated.items():
            repairs[key] += 1
            if repairs[key] > _MAX_REPAIRS:
                raise never_settles(key, cause)
            listener.note(f"{key}: {cause}, so this run makes another pass")
        prepared = _prepare(prepared.lab, prepared.lab.store.read(), listener.note, request)
        last = _apply(prepared, listener, cancel, request, command)
        whole = as_one_run(whole, last)
    return whole


def _apply(
    prepared: PreparedPlan, listener: RunListener, cancel: Cancel, request: RunOptions, command: str
) -> tuple[Plan, RunOutcome]:
    """Show a plan, and apply it unless the command must refuse it."""
    guard = request.guard
    if guard is not None:
        guard.check_plan(prepared)
    listener.plan(prepared.plan)
    deletions = admit(prepared, _policy(prepared, request, command))
    if rejection := _rejection(prepared, listener.note, request, deletions):
        raise rejection
    if taken := contested_ports.taken_port(prepared):
        raise taken
    _preflight(prepared, listener.note)
    prepared = with_reserved_subnet(prepared, _plan_again(prepared, request))
    prepared = volumes_for_tests.with_older_data(prepared)
    _before_volumes(prepared, request)
    applied, outcome = apply_plan(
        prepared,
        deletions,
        listener.event,
        listener.note,
        cancel,
        title=_as_typed(command, request),
        restore_fault=restore_fault,
        parallel=request.parallel,
        timeout_s=request.timeout_s,
        require_all=request.wait or prepared.desired_state.spec.spec.wait,
        stay_up_s=request.stay_up_s,
        on_applied=listener.applied,
        before_start=partial(guard.check_start, prepared) if guard else lambda _: None,
    )
    save_failures(prepared.lab, outcome)
    if outcome.failed:
        _warn_about_inotify(prepared, listener.note)
    return applied, outcome


def _before_volumes(prepared: PreparedPlan, request: RunOptions) -> None:
    """Save and fetch what belongs to kept volumes, now that nothing refuses the plan."""
    if request.takes_over:
        prepared.lab.store.prepare()
        kept_volumes.take_over_secrets(prepared)
    if prepared.state is not None and prepared.state.test_suffix is not None:
        save_before_tests(prepared.lab.state_dir)


def resume_if_suspended(
    lab: LocatedLab, note: Callable[[str], None], cancel: Cancel, request: RunOptions
) -> None:
    """Resume the lab if it is suspended, and wait until it is healthy.

    If it stays unhealthy, only warn, because the `up` that follows may fix it. The wait is skipped if a
    process ended while the lab was suspended, or if a fault is active.
    """
    state = lab.store.read()
    if state is None or state.suspension is None:
        return
    note("resuming the suspended lab")
    journal = Journal(lab.store, state, labs.now)
    factories = request.factories(lab, state.owner)
    thawed = suspension.thaw(journal, factories)
    if thawed is None or thawed.ended:
        return
    try:
        suspension.await_serving(lab, journal, factories, thawed, note, cancel, request.timeout_s)
    except Unhealthy as error:
        note(WarningNote(f"{error.what}: {error.why}"))


def _lock_name(lab: LocatedLab) -> str:
    """Return the lab name under which to take the lock: the running lab's, or else that in forge.yaml.

    A lab that has resources cannot be renamed.
    """
    state = lab.store.read()
    if state is not None and state.resources:
        return state.owner.environment
    return lab.load().environment.metadata.name


def _prepare_command(
    lab: LocatedLab,
    state: State | None,
    note: Callable[[str], None],
    request: RunOptions,
    pull: Cancel | None = None,
) -> PreparedPlan:
    """Plan a command, on volumes of its own if it starts the lab for tests."""
    prepared = _prepare(lab, state, note, request, pull)
    if retagged := contested_tags.images_to_retag(prepared):
        note(f"another lab uses {', '.join(retagged)}, so this one builds under a tag of its own")
        prepared = _prepare(replace(lab, retagged=retagged), state, lambda _: None, request)
    return volumes_for_tests.with_usual_names(prepared, _plan_again(prepared, request))


def _plan_again(prepared: PreparedPlan, request: RunOptions) -> Callable[[State], PreparedPlan]:
    lab = prepared.lab
    same_runtime = replace(lab, options=replace(lab.options, runtime=prepared.plan.runtime))
    return partial(_prepare, same_runtime, note=lambda _: None, request=request)


def _prepare(
    lab: LocatedLab,
    state: State | None,
    note: Callable[[str], None],
    request: RunOptions,
    pull: Cancel | None = None,
) -> PreparedPlan:
    factories = request.factories(lab, state.owner if state is not None else Owner("", ""))
    return prepare(
        lab,
        state,
        factories,
        note,
        only=request.only,
        replacements=request.replace,
        pull=pull,
        rebuild=request.rebuild,
        trust_builds=request.trust_builds,
        trust_records=state is not None and state == request.known_state,
        reload=request.reload,
        reach=request.reach,
        repeats_one_offs=request.repeats_one_offs,
        repeats_must_succeed=request.wait,
        left_alone=request.left_alone,
        builds=request.builds,
        job_repeats=request.job_repeats,
    )
