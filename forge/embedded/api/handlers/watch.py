"""The watch handler.

With no resourceVersion, or 0, a watch starts with an ADDED event per object. With a version, it replays later
events. With `sendInitialEvents`, a bookmark ends the initial events. The initial events are queued and the
watcher is registered for new events in one synchronous step, so no event is lost or repeated.
"""

import base64
from collections.abc import Hashable

from forge.embedded.api import status
from forge.embedded.api.encoding.negotiate import ResponseFormat
from forge.embedded.api.handlers.context import RequestContext
from forge.embedded.api.handlers.messages import StreamingResponse
from forge.embedded.api.machinery.values import ADDED, Json, Record, encode
from forge.embedded.api.operations import options, reads, views
from forge.embedded.api.operations.options import ListOptions
from forge.embedded.api.resources import Resource
from forge.embedded.api.storage.watch import EventEncoder, Watcher
from forge.embedded.api.tables import table

# Without a timeout, kube-apiserver ends a watch after 30 to 60 minutes.
_DEFAULT_TIMEOUT_S = 1800.0
BLUEPRINT = "kubernetes.io/initial-events-list-blueprint"
INITIAL_END = "k8s.io/initial-events-end"


class ConvertingEncoder:
    """An event encoder that first converts each object to the version of *resource*."""

    def __init__(self, resource: Resource, inner: EventEncoder) -> None:
        self._resource = resource
        self._inner = inner

    @property
    def key(self) -> Hashable:
        return self._resource.api_version, self._inner.key

    def frame(self, type_: str, record: Record) -> bytes:
        return self._inner.frame(type_, views.view(record, self._resource))


def open_watch(context: RequestContext, form: ResponseFormat, opts: ListOptions) -> StreamingResponse:
    """Start a watch: queue its initial or replayed events, and subscribe it to new ones.

    If the requested resourceVersion is too old, the stream holds only a 410 ERROR event. Raises 400 for a bad
    selector.
    """
    cluster, resource, request = context.cluster, context.resource, context.request
    if opts.send_initial:
        # Like Kubernetes 1.32, ignore Table and metadata transforms for a WatchList.
        form = ResponseFormat(form.media)
    namespace = request.target.namespace if resource.namespaced else ""
    matches = reads.matcher(resource, select_name(opts, request.target.name))
    encoder = _encoder(context, form)
    watcher = Watcher(encoder, matches)
    frame = bookmark(context.resource, cluster.store.version, initial=True)
    if _sends_initial_events(opts):
        _queue_all(context, namespace, watcher, matches, encoder)
        wants_end = opts.bookmarks and (opts.send_initial or opts.send_initial is None)
        if wants_end:
            watcher.push(frame)
    elif opts.version < cluster.history_start(resource.storage):
        start = cluster.history_start(resource.storage)
        watcher.push(expired_event(f"too old resource version: {opts.version} ({start})"))
        watcher.close()
    else:
        for event in cluster.store.since(resource.storage, opts.version):
            if not namespace or event.record.key.namespace == namespace:
                watcher.offer(event)
                event.frames.clear()
        if opts.send_initial:
            watcher.push(frame)
    watcher.skip_until = max(0, opts.version)
    if not watcher.closed:
        cluster.hub.add(resource.storage, namespace, watcher)
    timeout_s = float(opts.timeout_s) or _DEFAULT_TIMEOUT_S
    return StreamingResponse(watcher, resource, namespace, timeout_s, opts.bookmarks)


def select_name(opts: ListOptions, name: str) -> ListOptions:
    """Return list options that also select `metadata.name`, for a watch on a single object.

    The result keeps only the label and field selectors of *opts*. An empty *name* returns *opts* unchanged.
    """
    if not name:
        return opts
    fields = f"{opts.fields},metadata.name={name}" if opts.fields else f"metadata.name={name}"
    return options.ListOptions(opts.labels, fields)


def _sends_initial_events(opts: ListOptions) -> bool:
    if opts.send_initial is not None:
        return opts.send_initial
    return opts.version <= 0


def _queue_all(
    context: RequestContext,
    namespace: str,
    watcher: Watcher,
    matches: reads.Matches | None,
    encoder: EventEncoder,
) -> None:
    for record in context.cluster.store.records(context.resource.storage, namespace):
        if matches is None or matches(views.view(record, context.resource).object):
            watcher.push(encoder.frame(ADDED, record))


def _encoder(context: RequestContext, form: ResponseFormat) -> EventEncoder:
    if form.kind == "Table":
        include = context.request.query.get("includeObject", "")
        table.check_include(include)
        return ConvertingEncoder(
            context.resource,
            table.TableEncoder(context.resource, context.cluster.clock, form.version, include),
        )
    if form.kind:
        return ConvertingEncoder(context.resource, table.MetadataEncoder("", form.version))
    return ConvertingEncoder(context.resource, table.ObjectEncoder(""))


def bookmark(resource: Resource, version: int, *, initial: bool = False) -> bytes:
    """Encode a BOOKMARK event. *initial* marks the end of the initial events."""
    meta: Json = {"resourceVersion": str(version)}
    if resource.custom is None:
        meta["creationTimestamp"] = None
    if initial:
        meta["annotations"] = {INITIAL_END: "true", BLUEPRINT: _blueprint(resource)}
    document: Json = {"kind": resource.kind, "apiVersion": resource.api_version, "metadata": meta}
    return encode({"type": "BOOKMARK", "object": document}) + b"\n"


def _blueprint(resource: Resource) -> str:
    """Return an empty list object of the resource's kind, as base64-encoded JSON.

    It is the value of the `initial-events-list-blueprint` annotation on the bookmark that ends a watch's
    initial events.
    """
    if resource.custom is not None:
        empty: Json = {"apiVersion": resource.api_version, "items": [], "kind": resource.lists}
    else:
        empty = {"kind": resource.lists, "apiVersion": resource.api_version, "metadata": {}, "items": None}
    return base64.b64encode(encode(empty) + b"\n").decode()


def expired_event(message: str) -> bytes:
    """Encode the 410 ERROR event that ends an expired watch."""
    return encode({"type": "ERROR", "object": status.expired(message).status()}) + b"\n"


def overflow_event() -> bytes:
    """Encode the ERROR event for a watcher that fell too far behind."""
    return expired_event("too old resource version: the watcher did not keep up with the events")
