"""Run helm to install or upgrade a step's release, and retry after the failures that Forge can handle."""

import shlex
from collections.abc import Callable, Collection, Sequence
from functools import partial

from forge import delete
from forge.errors import OperationFailed
from forge.plan.data_safety.ownership import ENVIRONMENT, ENVIRONMENT_ID
from forge.plan.interfaces.kube import FORBIDDEN, Kube
from forge.plan.interfaces.tools import CommandResult
from forge.plan.objects import HelmRelease, Object, ObjectRef
from forge.plan.reports.run import VERBOSE_ONLY
from forge.stack.exec.commands import command_failed, kube_contexts
from forge.stack.helm import kept_data, passwords, reinstall
from forge.stack.helm.chart import ChartOptions, chart_arguments, render
from forge.stack.helm.client import HelmClient
from forge.stack.helm.handover import ReleaseObjects, reset_adopted, take_into_chart
from forge.stack.helm.history import failed_attempts, hook_objects, is_undeployed, ordinary_objects, record_of
from forge.stack.helm.watch import ReleaseWatch
from forge.stack.helm.webhooks import (
    KEEP_HISTORY,
    WEBHOOK_DOWN,
    WEBHOOK_HINT,
    is_webhook_down,
    outlast_webhooks,
)
from forge.stack.objects.inventory import identities
from forge.stack.objects.other_labs import revisions
from forge.stack.objects.string_data import without_quoted_secrets
from forge.stack.task import StepTask

_INSTALL = ("helm", "install", "--replace")
_UPGRADE = ("helm", "upgrade", "--install")
_CONFLICT = "Apply failed with"
_NOT_ADOPTED = "cannot be imported"
_NOT_PATCHED = "cannot patch"
_STATEFUL_SET_FAILED = "resource StatefulSet/"
_REPAIRED = (_CONFLICT, _NOT_ADOPTED, _NOT_PATCHED, WEBHOOK_DOWN, "error occurred:", "errors occurred:")


def check_dropped_data(task: StepTask, options: ChartOptions, objects: ReleaseObjects) -> None:
    """Check with the deletion policy before helm deletes objects with data that its chart has dropped.

    Raises an error if the policy does not allow that.
    """
    holding = delete.with_data(objects.strays(()), task.kube)
    if holding and objects.release in task.view.releases_after(task.resource):
        # The view has the chart with the values of the release's last step.
        chart = render(options, objects.release, task.sources)
        kept = identities(map(ObjectRef.of, chart.objects))
        dropped = [ref for ref in holding if ref.identity not in kept]
    else:
        dropped = [ref for ref in holding if task.view.has_left(ref, objects.release)]
    delete.before_helm(dropped, task.cluster, task.context)


def upgrade(
    task: StepTask,
    options: ChartOptions,
    client: HelmClient,
    watch: ReleaseWatch,
    step_flags: Sequence[str],
    *,
    owned: bool,
    may_regenerate: Collection[str],
) -> None:
    """Run helm to install or upgrade the release, and retry after the failures that Forge can handle.

    It waits for a webhook that does not answer. For a release that is *owned* by the lab, it also retries
    once after handing existing objects to the release, after resetting objects that helm could not patch,
    with `--force-conflicts`, and after deleting a StatefulSet's broken old pods. Raises OperationFailed
    FG0740 if helm still fails, or FG0768 if a second installation would lose data, and UsageError FG0880
    if helm would replace a password that is not among the keys in *may_regenerate*.
    """
    release = client.release
    arguments, owner = chart_arguments(options, release, task.sources), task.context.owner
    argv = [*arguments.argv, *step_flags]
    if owned:
        argv.append(f"--labels={ENVIRONMENT}={owner.environment},{ENVIRONMENT_ID}={owner.environment_id}")

    def report(line: str) -> None:
        # These errors are not shown as progress. Either Forge repairs the cause below, or the step's own
        # error quotes them.
        if not any(text in line for text in _REPAIRED):
            task.context.progress(VERBOSE_ONLY + without_quoted_secrets(line))

    helm = partial(
        task.context.tools.run,
        files=arguments.files,
        in_scratch=arguments.in_scratch,
        contexts=kube_contexts(task.resource, task.context.lab),
        secrets=task.context.secrets(),
    )

    def dry_run(action: Sequence[str]) -> CommandResult:
        command = [*action, *argv, *reinstall.DRY_RUN]
        return helm(command, hide_stdout=True, progress=lambda _: None, cancel=task.deadline)

    def check_passwords() -> CommandResult | None:
        action = (*_UPGRADE, "--reset-values") if owned else _UPGRADE
        return _check_passwords(task, release, partial(dry_run, action), may_regenerate)

    def run_once(*flags: str) -> CommandResult:
        given = [*argv, *flags]
        if not owned or not is_undeployed(revisions(release, task.kube)):
            if instead := check_passwords():
                return instead
            command = _prepare_upgrade(task, release, given) if owned else [*_UPGRADE, *given]
        elif (preview := dry_run(_INSTALL)).exit_code:
            return preview
        elif reinstall.needs_install(release, wanted := reinstall.dry_run_record(preview), task.kube):
            _prepare_reinstall(task, options, release, wanted, dry_run, may_regenerate)
            command = [*_INSTALL, *(one for one in given if one != KEEP_HISTORY)]
        elif instead := check_passwords():
            return instead
        else:
            check_dropped_data(task, options, ReleaseObjects(release, task.kube))
            # Only the first revision records that the install hooks have succeeded.
            command = _prepare_upgrade(task, release, [*given, KEEP_HISTORY])
        # Forge's own deadline passes first, so that the error can say what helm was waiting for.
        command += ["--timeout", f"{task.deadline.left_of_all + 2:.0f}s"]
        with watch.while_helm_runs(owned=owned):
            return helm(command, progress=report, cancel=watch)

    run = partial(outlast_webhooks, task, client, run_once)
    result = _run_with_repairs(task, release, watch, run) if owned else run()
    if result.exit_code:
        error = _helm_failed(task, release, result)
        watch.explain_failure(error)
        raise error


def _check_passwords(
    task: StepTask,
    release: HelmRelease,
    dry_run: Callable[[], CommandResult],
    may_regenerate: Collection[str],
) -> CommandResult | None:
    """Check that helm would replace no password that a volume still needs. Returns None if helm may run.

    Otherwise a dry run is returned in place of helm's result: one that has failed, or a successful one if the
    upgrade is skipped because nothing in its stack has changed. Raises FG0880 if something has.
    """
    history = revisions(release, task.kube)
    storage = kept_data.storage_of(release, task.kube)
    may_have_data = bool(storage) if history else _has_claims(release.namespace, task.kube)
    if not may_have_data:
        return None
    preview = dry_run()
    if preview.exit_code:
        return preview if history else None

    def manifests(result: CommandResult) -> list[Object]:
        if result.exit_code:
            raise _helm_failed(task, release, result)
        record = reinstall.dry_run_record(result)
        return [*hook_objects(record, "upgrade" if history else "install"), *ordinary_objects(record)]

    wanted = {ObjectRef.of(one): one for one in manifests(preview)}
    earlier: list[Object] = []
    if history:
        earlier += ordinary_objects(record_of(history[0]))
    else:
        storage = kept_data.storage_among(wanted, task.kube)
        if not storage:
            return None
        if kept_data.has_left_claims(wanted, task.kube):
            earlier += wanted.values()
    generated = passwords.regenerated_keys(
        wanted.values(), lambda: manifests(dry_run()), task.kube, may_regenerate, earlier
    )
    if not generated:
        return None
    if history and task.context.is_untouched():
        task.context.progress(f"release {release.name} is unchanged, and an upgrade would replace its Secret")
        return preview
    if passwords.is_accepted(task, generated):
        return None
    what = f"helm release {release.namespace}/{release.name} was not {'upgraded' if history else 'installed'}"
    claims, discard = kept_data.claims_among(storage), kept_data.discard_advice(storage, task.cluster)
    raise passwords.rejection(task, what, generated, claims, "the step's `values`", discard)


def _has_claims(namespace: str, kube: Kube) -> bool:
    try:
        return bool(kube.find("persistentvolumeclaims", namespace))
    except OperationFailed as error:
        if error.code != FORBIDDEN:
            raise
        return False


def _run_with_repairs(
    task: StepTask, release: HelmRelease, watch: ReleaseWatch, run: Callable[..., CommandResult]
) -> CommandResult:
    """Run helm on one of the lab's releases, and once more after each failure that Forge has repaired."""
    result = run()
    if _failed_with(result, _NOT_ADOPTED) and take_into_chart(task, release):
        result = run()
    if _failed_with(result, _NOT_PATCHED) and reset_adopted(task, release, "\n".join(result.lines)):
        result = run()
    # Only a release that uses server-side apply has conflicts, and only it accepts the flag.
    forcing = ["--force-conflicts"] if _failed_with(result, _CONFLICT) else []
    if forcing:
        task.context.progress("reverting fields that were changed outside helm")
        result = run(*forcing)
    # helm 4 gives up as soon as it sees a crashing pod, even an old one that its upgrade is about to replace.
    if _failed_with(result, _STATEFUL_SET_FAILED) and watch.unblock_after_failure():
        result = run(*forcing)
    return result


def _prepare_upgrade(task: StepTask, release: HelmRelease, arguments: Sequence[str]) -> list[str]:
    """Delete the hooks left by failed upgrades of the lab's release, and return helm's command line."""
    reinstall.delete_leftover_hooks(task, release, "upgrade")
    # With empty values, helm would reuse the previous ones.
    return [*_UPGRADE, *arguments, "--reset-values"]


def _prepare_reinstall(
    task: StepTask,
    options: ChartOptions,
    release: HelmRelease,
    wanted: Object,
    dry_run: Callable[[Sequence[str]], CommandResult],
    may_regenerate: Collection[str],
) -> None:
    """Check that a second installation is safe, and clear away what would make it fail.

    *wanted* is helm's record of that installation, from *dry_run*. Raises OperationFailed FG0768.
    """

    def render_again() -> list[Object]:
        result = dry_run(_INSTALL)
        if result.exit_code:
            raise _helm_failed(task, release, result)
        return ordinary_objects(reinstall.dry_run_record(result))

    def find_generated() -> Collection[ObjectRef]:
        return passwords.regenerated_keys(ordinary_objects(wanted), render_again, task.kube, may_regenerate)

    def render_upgrade() -> Object | None:
        if not failed_attempts(revisions(release, task.kube)):
            return None  # It was uninstalled.
        result = dry_run((*_UPGRADE, "--reset-values"))
        return None if result.exit_code else reinstall.dry_run_record(result)

    by_hand = _manual_upgrade(options, release)
    kept_data.reject_loss_of_hook_data(task, release, wanted)
    kept_data.reject_new_passwords(task, release, wanted, find_generated, render_upgrade, by_hand)
    task.context.progress(f"release {release.name} is not deployed; installing it again, with its hooks")
    reinstall.delete_leftover_hooks(task, release, "install")
    reinstall.delete_unfinished_jobs(task, release)
    reinstall.apply_edits(task, release, ordinary_objects(wanted))


def _manual_upgrade(options: ChartOptions, release: HelmRelease) -> str:
    """Return the helm command with which a user upgrades the release. Inline values may be secret."""
    argv = ["helm", "upgrade", release.name, options.chart, "--namespace", release.namespace]
    if options.repo:
        argv += ["--repo", options.repo]
    if options.version:
        argv += ["--version", options.version]
    for path in options.values_files:
        argv += ["--values", path]
    for key, path in options.set_file.items():
        argv += ["--set-file", f"{key}={path}"]
    return shlex.join(argv)


def _helm_failed(task: StepTask, release: HelmRelease, result: CommandResult) -> OperationFailed:
    lines = tuple(map(without_quoted_secrets, result.lines))
    error = command_failed(task.name, f"helm upgrade {release.name}", result.exit_code, lines)
    error.hint = WEBHOOK_HINT if is_webhook_down(result) else error.hint
    return error


def _failed_with(result: CommandResult, text: str) -> bool:
    return bool(result.exit_code) and any(text in line for line in result.lines)
