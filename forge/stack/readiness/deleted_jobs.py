"""Find out how a Job ended, after `ttlSecondsAfterFinished` has deleted it.

A run watches the Jobs and keeps their last status in the `JobHistory`. For a Job that ended between two runs,
there is the Event of the Job controller, which a cluster usually keeps for an hour. Without either, the
outcome is unknown. Forge does not run such a Job again unasked, because it may load or delete data.
"""

import re
from collections.abc import Mapping

from forge.errors import OperationFailed
from forge.plan.interfaces.jobs import JobHistory
from forge.plan.interfaces.kube import FORBIDDEN, Kube
from forge.plan.objects import Object, ObjectRef
from forge.plan.readiness.states import Cause, Program, Verdict
from forge.plan.values import Key, Recorded
from forge.stack.namespaces import DefaultNamespaces
from forge.stack.objects.cluster_view import ClusterView
from forge.stack.readiness.jobs import has_finished, job_program
from forge.threads import IMPORT_LOCK

_CONDITION_BY_EVENT = {
    "Completed": "Complete",
    "BackoffLimitExceeded": "Failed",
    "DeadlineExceeded": "Failed",
    "PodFailurePolicy": "Failed",
    "FailedIndexes": "Failed",
    "MaxFailedIndexesExceeded": "Failed",
}


def names_jobs(resource: str) -> bool:
    """Whether a kubectl-style name, such as `job/migrate`, is about Jobs."""
    kind = resource.partition("/")[0]
    return re.fullmatch(r"jobs?((\.v1)?\.batch)?", kind, re.IGNORECASE) is not None


def deleted_job_program(kube: Kube, history: JobHistory, ref: ObjectRef, step: Key) -> Program:
    """Return the input for `readiness.judge` of a Job that its TTL has deleted, from its last status."""
    job = finished_job(kube, history, ref)
    if job is not None:
        return job_program(job, ())
    if ref.predates_job_history:
        return Program()
    reason = (
        "it was deleted before Forge saw it end, so its outcome is unknown; "
        f"to run it again: praxis-forge up --wait --replace {step}"
    )
    return Program(controller=Verdict(Cause.HELD, reason))


def finished_job(kube: Kube, history: JobHistory, ref: ObjectRef) -> Object | None:
    """Return a deleted Job with its final status, or None if its outcome is unknown.

    If *ref* has no UID, the last Job of that name is used.
    """
    metadata = {"namespace": ref.namespace, "name": ref.name, "uid": ref.uid}
    for seen in history.all():
        if ObjectRef.of(seen.job).identity == ref.identity and ref.uid in ("", seen.job["metadata"]["uid"]):
            if has_finished(seen.job):
                return seen.job
            metadata = seen.job["metadata"]
    event = _final_event(kube, ref, metadata["uid"])
    if event is None:
        return None
    condition = {
        "type": _CONDITION_BY_EVENT[event["reason"]],
        "status": "True",
        "reason": event["reason"],
        "message": event.get("message", ""),
    }
    job = {
        "apiVersion": ref.api_version,
        "kind": ref.kind,
        "metadata": metadata | {"uid": event["involvedObject"].get("uid", "")},
        "spec": {"ttlSecondsAfterFinished": 0},
        "status": {"conditions": [condition]},
    }
    history.note(job)
    return job


def _final_event(kube: Kube, ref: ObjectRef, uid: str) -> Object | None:
    fields = f"involvedObject.kind=Job,involvedObject.name={ref.name}"
    try:
        events = kube.select("events", ref.namespace, fields=fields)
    except OperationFailed as error:
        # On a shared cluster, the user may lack the right to list Events. The Job's outcome is then unknown,
        # which is no error.
        if error.code != FORBIDDEN:
            raise
        return None
    for event in sorted(events, key=lambda one: one["metadata"]["creationTimestamp"], reverse=True):
        if event.get("reason") in _CONDITION_BY_EVENT and uid in ("", event["involvedObject"].get("uid")):
            return event
    return None


class LookupWithDeletedJobs:
    """An `ObjectLookup` that also finds the Jobs that have finished and were deleted."""

    def __init__(self, view: ClusterView, cluster: str, records: Mapping[Key, Recorded]) -> None:
        self.files = view.files
        self._view = view
        self._cluster = cluster
        self._records = records

    @property
    def namespaces(self) -> DefaultNamespaces:
        return self._view.namespaces

    def resolve(self, resource: str, namespace: str | None) -> list[ObjectRef]:
        return self._view.resolve(resource, namespace)

    def find(self, resource: str, namespace: str | None, selector: str = "") -> tuple[Object, ...]:
        found = self._view.find(resource, namespace, selector)
        if not names_jobs(resource):
            return found
        history = self._view.lab.job_history(self._cluster)
        for live in found:
            history.note(live)
        present = {live["metadata"]["name"] for live in found}
        wanted_name = resource.partition("/")[2]
        known = self._known_jobs(history, self._view.namespace_for(resource, namespace), wanted_name)
        for name, ref in known.items():
            if name in present or wanted_name not in ("", name):
                continue
            job = finished_job(self._view.kube, history, ref)
            if job is not None and _is_selected(job, selector):
                found += (job,)
        return found

    def _known_jobs(self, history: JobHistory, namespace: str, wanted_name: str) -> dict[str, ObjectRef]:
        """Return the Jobs of a namespace that may have deleted themselves, by name.

        These are the lab's recorded Jobs with a TTL, the Jobs that appeared during this run, and any watched
        Job called *wanted_name*.
        """
        refs = []
        for seen in history.all():
            if seen.is_new or seen.job["metadata"]["name"] == wanted_name:
                refs.append(ObjectRef.of(seen.job))
        for key, record in self._records.items():
            if key.cluster == self._cluster:
                refs += [ref for ref in record.objects if ref.is_self_deleting]
        return {ref.name: ref for ref in refs if ref.namespace == namespace}


def _is_selected(job: Object, selector: str) -> bool:
    with IMPORT_LOCK:
        from forge.embedded.api.machinery.selectors import parse_labels

    return parse_labels(selector).matches(job["metadata"].get("labels"))
