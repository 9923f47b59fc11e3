"""Execute one stack step: expand for-each, apply retries and timeouts, and prune dropped objects."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from functools import partial
from typing import Any

from forge.errors import ForgeError, OperationFailed, Unhealthy
from forge.kinds.steps import dns, helm, manifests, objects, wait
from forge.kinds.steps.exec import exec_
from forge.kinds.steps.files import kubeconfig, template_file
from forge.kinds.steps.task import APPLIED_BY, StepDeadline, StepResult, StepTask, is_applied_by
from forge.plan.interfaces.files import Files
from forge.plan.interfaces.resource_kind import ApplyContext, ApplyIntent
from forge.plan.objects import HelmRelease, ObjectRef
from forge.plan.ownership import is_owned
from forge.plan.resources import StepResource
from forge.spec import steps
from forge.spec.fields import seconds
from forge.stack.expand import RenderedStep, expand_step
from forge.stack.template import Scope

_LONGEST_PAUSE_S = 10.0


def run(key: str, resource: StepResource, context: ApplyContext, files: Files, identity: str) -> StepResult:
    """Run the step, then prune objects and releases it no longer declares. `identity` is the cluster id."""
    context = _tracking_releases(context)
    captured: dict[str, str] = {}
    done = StepResult()
    deadline = StepDeadline(
        context.cancel, _timeout_s(resource.step) if isinstance(resource.step, steps.ForEachStep) else None
    )
    for rendered in expand_step(resource.step, lambda: _scope(resource, captured)):
        whole = partial(StepTask, rendered, resource, key, context, files, identity)
        result = _run_with_retries(rendered, whole, deadline)
        captured.update(result.captures)
        done += result
    refs, releases = _prune(key, done, resource, context, files)
    return replace(done, objects=refs, releases=releases)


def _tracking_releases(context: ApplyContext) -> ApplyContext:
    """Keep `known` current, so a retry does not mistake its first attempt's release for a foreign one."""
    known = set(context.known)

    def intend(intent: ApplyIntent) -> None:
        context.intend(intent)
        known.update(intent.releases)

    return replace(context, known=known, intend=intend)


def _scope(resource: StepResource, captured: Mapping[str, str]) -> Scope:
    """Return the step's template scope plus the values that it has captured so far."""
    if not captured:
        return resource.scope
    known = resource.scope.get("captures")
    captures = dict(known) if isinstance(known, Mapping) else {}
    captures[resource.cluster] = {**captures.get(resource.cluster, {}), **captured}
    return {**resource.scope, "captures": captures}


def _timeout_s(step: steps.BaseStep) -> float | None:
    return None if step.timeout is None else seconds(step.timeout)


def _run_with_retries(
    rendered: RenderedStep, task: Callable[[StepDeadline], StepTask], outer: StepDeadline
) -> StepResult:
    """Run a rendered step, retrying up to `retries` times.

    Attempts share one timeout. It restarts only when an attempt fails after using it up, as a wait does.
    """
    attempt = 0
    deadline = StepDeadline(outer, _timeout_s(rendered.step))
    while True:
        attempt += 1
        now = task(deadline)
        try:
            return _dispatch(now)
        except (OperationFailed, Unhealthy) as error:
            if attempt > rendered.step.retries or outer.is_set():
                raise
            now.context.progress(
                f"{error.why or error.what}; trying again ({attempt} of {rendered.step.retries})"
            )
        except ForgeError as error:
            if deadline.is_late or outer.is_late:
                raise _timeout_error(now, error) from error
            raise
        if outer.wait(min(0.5 * 2 ** (attempt - 1), _LONGEST_PAUSE_S)):
            raise now.stopped()
        if deadline.is_set():
            deadline = StepDeadline(outer, _timeout_s(rendered.step))


def _timeout_error(task: StepTask, error: ForgeError) -> Unhealthy:
    return Unhealthy(
        "FG0758",
        f"{task.name} timed out",
        why=f"it was stopped after its timeout of {task.step.timeout or 'the for-each'}: {error.what}",
        hint="give the step a longer timeout",
        changed=True,
    )


def _dispatch(task: StepTask) -> StepResult:
    return HANDLERS[type(task.step)](task, task.step)


HANDLERS: Mapping[type[steps.BaseStep], Callable[[StepTask, Any], StepResult]] = {
    steps.ManifestStep: manifests.manifest,
    steps.TemplateManifestStep: manifests.template_manifest,
    steps.KustomizeStep: manifests.kustomize,
    steps.UrlStep: manifests.url,
    steps.DeleteStep: manifests.delete,
    steps.DeploymentStep: objects.deployment,
    steps.ServiceStep: objects.service,
    steps.ConfigMapStep: objects.config_map,
    steps.SecretStep: objects.secret,
    steps.MetallbAutoPoolStep: objects.metallb_pool,
    steps.WaitStep: wait.wait,
    steps.CaptureStep: wait.capture,
    steps.HttpWaitStep: wait.http_wait,
    steps.ExecStep: exec_,
    steps.HelmStep: helm.helm,
    steps.TemplateFileStep: template_file,
    steps.KubeconfigStep: kubeconfig,
    steps.CoreDnsForwardStep: dns.core_dns_forward,
}
"""Handler for each step type. A for-each is expanded beforehand (forge/stack/expand.py)."""


def _prune(
    key: str, done: StepResult, resource: StepResource, context: ApplyContext, files: Files
) -> tuple[tuple[ObjectRef, ...], tuple[HelmRelease, ...]]:
    """Delete what the step no longer declares, unless another step of the cluster now declares it.

    Returns the objects and releases to record. Dropped ones stay recorded while another step of the same
    type cannot be rendered yet, since that step may adopt them.
    """
    wanted = {ref.identity for ref in done.objects}
    dropped = [ref for ref in context.previous if ref.identity not in wanted]
    releases = tuple(r for r in context.installed if r not in done.releases)
    if not (dropped or releases):
        return done.objects, done.releases
    elsewhere = manifests.other_steps_inventory(resource, context, files)
    left = [ref for ref in dropped if not elsewhere.has(ref)]
    if resource.step.type in elsewhere.unknown:
        return (*done.objects, *left), (*done.releases, *releases)
    delete_applied(key, left, resource.cluster, context)
    kept = tuple(r for r in releases if r in elsewhere.releases)
    helm.uninstall([r for r in releases if r not in kept], resource.cluster, context, elsewhere)
    return done.objects, (*done.releases, *kept)


def delete_applied(key: str, refs: Iterable[ObjectRef], cluster: str, context: ApplyContext) -> None:
    """Delete the objects that this step was the last to apply. Foreign ones only lose its annotation."""
    owned = []
    for ref in refs:
        found = context.kube(cluster).get(ref.api_version, ref.kind, ref.namespace, ref.name)
        if found is not None and is_applied_by(found, key):
            if is_owned(found, context.owner):
                owned.append(ref)
            else:
                context.kube(cluster).patch(*ref.address, {"metadata": {"annotations": {APPLIED_BY: None}}})
    if owned:
        count = "an object that is" if len(owned) == 1 else f"{len(owned)} objects that are"
        context.progress(f"removing {count} no longer declared")
        context.kube(cluster).delete(owned, owner=context.owner, cancel=context.cancel)
