"""Record Kubernetes Events.

A repeated event increments the existing count, so a crash loop is one line in `kubectl describe`.
"""

import hashlib
import logging

from forge.embedded.api.cluster import Cluster
from forge.embedded.api.machinery.values import Json
from forge.embedded.api.status import ApiError
from forge.embedded.node.objects import ObjectClient, name_of, namespace_of, uid_of
from praxis_frozen import Frozen

log = logging.getLogger(__name__)
_STORAGE = "events"


class EventRecorder(Frozen):
    """Record events from one component, such as `kubelet`. `host` is the optional node name."""

    cluster: Cluster
    component: str
    host: str = ""

    def note(self, about: Json, reason: str, message: str, *, path: str = "") -> None:
        """Record a Normal event. *path* is the involved object's fieldPath."""
        self._record(about, "Normal", reason, message, path)

    def warn(self, about: Json, reason: str, message: str, *, path: str = "") -> None:
        self._record(about, "Warning", reason, message, path)

    def _record(self, about: Json, kind: str, reason: str, message: str, path: str) -> None:
        objects = ObjectClient(self.cluster, self.component)
        namespace = namespace_of(about) or "default"
        whole = "\0".join((uid_of(about), kind, reason, message, path, self.component))
        name = f"{name_of(about)}.{hashlib.sha256(whole.encode()).hexdigest()[:16]}"
        found = objects.get(_STORAGE, name, namespace)
        try:
            if found is not None:
                again = {"count": int(found.get("count") or 1) + 1, "lastTimestamp": self.cluster.now()}
                objects.patch(_STORAGE, found, again)
            else:
                event = self._event(about, namespace, path)
                event["metadata"] = {"name": name, "namespace": namespace}
                objects.create(
                    _STORAGE, event | {"type": kind, "reason": reason, "message": message}, namespace
                )
        except ApiError as error:
            # A terminating namespace rejects events, but the involved object is being deleted anyway.
            log.debug("event refused", extra={"reason": error.message})

    def _event(self, about: Json, namespace: str, path: str) -> Json:
        now = self.cluster.now()
        involved: Json = {
            "kind": about["kind"],
            "namespace": namespace,
            "name": name_of(about),
            "uid": uid_of(about),
            "apiVersion": about["apiVersion"],
            "resourceVersion": about["metadata"].get("resourceVersion", ""),
        }
        if path:
            involved["fieldPath"] = path
        source = {"component": self.component} | ({"host": self.host} if self.host else {})
        return {
            "kind": "Event",
            "apiVersion": "v1",
            "involvedObject": involved,
            "source": source,
            "firstTimestamp": now,
            "lastTimestamp": now,
            "count": 1,
            "eventTime": None,
            "reportingComponent": self.component,
            "reportingInstance": self.host,
        }
