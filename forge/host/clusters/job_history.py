"""Store the last seen status of a cluster's self-deleting Jobs, in jobs.json beside its kubeconfig.

A missing or damaged file counts as empty. The outcome of its Jobs is then unknown, and never a success.
"""

import json
import threading
import time
from pathlib import Path

from forge.host.clusters.state_files import ClusterDirectory
from forge.plan.interfaces.jobs import SeenJob
from forge.plan.objects import Object, ObjectRef, has_ttl
from forge.stack.readiness.jobs import has_finished

_FILE = "jobs.json"
_METADATA = ("name", "namespace", "uid", "creationTimestamp", "labels", "ownerReferences")


class StoredJobHistory:
    """Records the last seen status of a cluster's Jobs that have `ttlSecondsAfterFinished`.

    Kubernetes deletes such Jobs, so their status is saved in jobs.json. The Jobs of a CronJob are left out.
    """

    def __init__(self, state_dir: Path, cluster: str) -> None:
        self._folder = ClusterDirectory(state_dir, cluster)
        self._noted: dict[ObjectRef, SeenJob] = {}
        self._is_saved = True
        self._lock = threading.Lock()

    def note(self, job: Object) -> None:
        owners = job["metadata"].get("ownerReferences") or ()
        if not has_ttl(job) or any(owner["kind"] == "CronJob" for owner in owners):
            return
        ref = ObjectRef.of(job)
        summary = _summary(job)
        with self._lock:
            before = self._noted.get(ref) or self._read().get(ref)
            if before is None or before.job["metadata"]["uid"] != job["metadata"]["uid"]:
                self._noted[ref] = SeenJob(summary, time.time(), is_new=True)
            elif before.job != summary and not has_finished(before.job):
                self._noted[ref] = SeenJob(summary, time.time(), before.is_new)
            else:
                return
            self._is_saved = False

    def all(self) -> list[SeenJob]:
        with self._lock:
            return list((self._read() | self._noted).values())

    def save(self) -> None:
        with self._lock:
            if self._is_saved:
                return
            jobs = self._read() | self._noted
            entries = [{"job": one.job, "seenAt": one.seen_at} for one in jobs.values()]
            self._folder.write_file(_FILE, json.dumps(entries).encode())
            self._is_saved = True

    def end_run(self) -> None:
        with self._lock:
            self._noted.clear()

    def _read(self) -> dict[ObjectRef, SeenJob]:
        found = {}
        try:
            for entry in json.loads((self._folder.path / _FILE).read_bytes()):
                job = _summary(entry["job"])
                found[ObjectRef.of(job)] = SeenJob(job, float(entry["seenAt"]))
        except OSError, ValueError, TypeError, KeyError, RecursionError:
            return {}
        return found


def _summary(job: Object) -> Object:
    """Return the parts of a Job that are safe to store: its identifying metadata and its status.

    The pod template and the annotations are left out, because they may hold secrets.
    """
    metadata = {name: job["metadata"][name] for name in _METADATA if name in job["metadata"]}
    return {
        "apiVersion": "batch/v1",
        "kind": "Job",
        "metadata": metadata | {"uid": job["metadata"]["uid"]},
        "spec": {},
        "status": dict(job.get("status") or {}),
    }
