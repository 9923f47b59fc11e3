"""One step from its begin to its end: its rounds, their retries and limits, what is no longer wanted."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from functools import partial
from typing import Any

from forge.errors import ForgeError, OperationFailed, Unhealthy
from forge.kinds.steps import dns, helm, manifests, objects, wait
from forge.kinds.steps.exec import exec_
from forge.kinds.steps.files import kubeconfig, template_file
from forge.kinds.steps.task import StepDeadline, StepResult, StepTask, is_applied_by
from forge.plan.interfaces.files import Files
from forge.plan.interfaces.resource_kind import ApplyContext
from forge.plan.objects import HelmRelease, ObjectRef
from forge.plan.resources import StepResource
from forge.spec import steps
from forge.spec.fields import seconds
from forge.stack.expand import RenderedStep, expand_step
from forge.stack.inventory import build_inventory
from forge.stack.template import Scope

_LONGEST_PAUSE_S = 10.0


def run(key: str, resource: StepResource, site: ApplyContext, files: Files, identity: str) -> StepResult:
    """Does the step. What it made before (site.previous, site.installed) and makes no more is taken away at
    the end. identity: of its cluster."""
    captured: dict[str, str] = {}
    done = StepResult()
    until = StepDeadline(
        site.cancel, _timeout_s(resource.step) if isinstance(resource.step, steps.ForEachStep) else None
    )
    for leaf in expand_step(resource.step, lambda: _scope(resource, captured)):
        whole = partial(StepTask, leaf, resource, key, site, files, identity)
        result = _run_with_retries(leaf, whole, until)
        captured.update(result.captures)
        done += result
    refs, releases = _prune(key, done, resource, site, files)
    return replace(done, objects=refs, releases=releases)


def _scope(resource: StepResource, captured: Mapping[str, str]) -> Scope:
    """The settled scope with what the step has captured itself since."""
    if not captured:
        return resource.scope
    known = resource.scope.get("captures")
    captures = dict(known) if isinstance(known, Mapping) else {}
    captures[resource.cluster] = {**captures.get(resource.cluster, {}), **captured}
    return {**resource.scope, "captures": captures}


def _timeout_s(step: steps.BaseStep) -> float | None:
    return None if step.timeout is None else seconds(step.timeout)


def _run_with_retries(
    leaf: RenderedStep, work: Callable[[StepDeadline], StepTask], outer: StepDeadline
) -> StepResult:
    """The round, again as often as `retries` says. Its time limit is for all tries together, but for steps
    that wait, where it is of each wait."""
    attempt = 0
    until = StepDeadline(outer, _timeout_s(leaf.step))
    while True:
        attempt += 1
        now = work(until)
        try:
            return _dispatch(now)
        except (OperationFailed, Unhealthy) as error:
            if attempt > leaf.step.retries or outer.is_set():
                raise
            now.site.progress(f"{error.why or error.what}; trying again ({attempt} of {leaf.step.retries})")
        except ForgeError as error:
            if until.is_late or outer.is_late:
                raise _timeout_error(now, error) from error
            raise
        if outer.wait(min(0.5 * 2 ** (attempt - 1), _LONGEST_PAUSE_S)):
            raise now.stopped()
        if until.is_set():
            until = StepDeadline(outer, _timeout_s(leaf.step))


def _timeout_error(work: StepTask, error: ForgeError) -> Unhealthy:
    return Unhealthy(
        "FG0758",
        f"{work.name} took too long",
        why=f"it was stopped after its timeout of {work.step.timeout or 'the for-each'}: {error.what}",
        hint="give the step a longer timeout",
        changed=True,
    )


def _dispatch(work: StepTask) -> StepResult:
    """The step, by its type."""
    return HANDLERS[type(work.step)](work, work.step)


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
"""What does each type of step; a for-each is taken apart before (forge/stack/expand.py)."""


def _prune(
    key: str, done: StepResult, resource: StepResource, site: ApplyContext, files: Files
) -> tuple[tuple[ObjectRef, ...], tuple[HelmRelease, ...]]:
    """Takes away what the step made before and makes no more, but for what another step of the cluster
    names. Gives the objects and releases that are the step's now: those it made, and those that a step of
    its type may be about to take over whose names cannot be known now; these go with the step."""
    wanted = {ref.identity for ref in done.objects}
    dropped = [ref for ref in site.previous if ref.identity not in wanted]
    releases = tuple(r for r in site.installed if r not in done.releases)
    if not (dropped or releases):
        return done.objects, done.releases
    elsewhere = build_inventory(
        resource.others(),
        files,
        lambda step: manifests.build_manifest(step, site, files, site.cancel, "another step"),
    )
    left = [ref for ref in dropped if not elsewhere.has(ref)]
    if resource.step.type in elsewhere.unknown:
        return (*done.objects, *left), (*done.releases, *releases)
    delete_applied(key, left, resource.cluster, site)
    kept = tuple(r for r in releases if r in elsewhere.releases)
    helm.uninstall([r for r in releases if r not in kept], resource.cluster, site)
    return done.objects, (*done.releases, *kept)


def delete_applied(key: str, refs: Iterable[ObjectRef], cluster: str, site: ApplyContext) -> None:
    """Deletes those of the objects that this step was the last to apply."""
    mine = []
    for ref in refs:
        found = site.kube(cluster).get(ref.api_version, ref.kind, ref.namespace, ref.name)
        if found is not None and is_applied_by(found, key):
            mine.append(ref)
    if mine:
        count = "an object that is" if len(mine) == 1 else f"{len(mine)} objects that are"
        site.progress(f"removing {count} no longer wanted")
        site.kube(cluster).delete(mine, owner=site.owner, cancel=site.cancel)
