"""Get and list, with selectors and pagination.

The continue token carries the first page's resource version, so all pages come from one snapshot.
"""

import base64
import json
from collections.abc import Callable

from forge.embedded.api import status
from forge.embedded.api.cluster import Cluster
from forge.embedded.api.machinery.values import Json, ObjectKey, Record
from forge.embedded.api.operations import documents, views
from forge.embedded.api.operations.options import ListOptions
from forge.embedded.api.resources import Resource
from praxis_frozen import Frozen

type Matches = Callable[[Json], bool]


class ListPage(Frozen):
    """One page of a list at a resource version. `remaining` is None if the count is unknown."""

    records: list[Record]
    version: int
    continue_token: str = ""
    remaining: int | None = None


def get(cluster: Cluster, resource: Resource, key: ObjectKey) -> Record:
    """Get a stored object, converted to the API version of *resource*. Raises 404."""
    found = cluster.store.get(key)
    if found is None:
        raise status.not_found(resource.group, resource.plural, key.name)
    return views.view(found, resource)


def matcher(resource: Resource, opts: ListOptions) -> Matches | None:
    """Combine the label and field selectors into a predicate, or None if both are empty. Raises 400."""
    labels = documents.label_matcher(opts.labels) if opts.labels else None
    fields = documents.field_matcher(resource, opts.fields) if opts.fields else None
    if labels is None or fields is None:
        return labels or fields
    by_label, by_field = labels, fields
    return lambda document: by_label(document) and by_field(document)


def list_page(cluster: Cluster, resource: Resource, namespace: str, opts: ListOptions) -> ListPage:
    """Return one page of the objects that match the list options.

    Raises 400 for a bad selector or continue token. A list at an exact resourceVersion raises 410 if that
    version has been compacted, and 500 if it lies in the future. An expired continue token also raises 410.
    """
    matches = matcher(resource, opts)
    if opts.continue_token:
        return _next_page(cluster, resource, namespace, opts, matches)
    version = cluster.store.version
    if opts.match == "Exact" or (opts.limit and opts.version > 0 and opts.match == ""):
        version = _check_retained(cluster, opts.version)
        records = cluster.store.at(resource.storage, version, namespace)
    else:
        records = cluster.store.records(resource.storage, namespace)
    # kube-apiserver answers `resourceVersion=0` from its watch cache, which ignores `limit`.
    limit = 0 if opts.version == 0 else opts.limit
    return _paginate(resource, records, version, limit, matches)


def _check_retained(cluster: Cluster, version: int) -> int:
    if version > cluster.store.version:
        raise status.internal("etcdserver: mvcc: required revision is a future revision")
    if version < cluster.store.compacted:
        raise status.expired("The provided resource version is too old.")
    return version


def _paginate(
    resource: Resource, records: list[Record], version: int, limit: int, matches: Matches | None
) -> ListPage:
    seen: list[Record] = []
    for index, record in enumerate(records):
        viewed = views.view(record, resource)
        if matches is not None and not matches(viewed.object):
            continue
        seen.append(viewed)
        if len(seen) == limit and index + 1 < len(records):
            # With a selector, the number of remaining matches is unknown.
            remaining = len(records) - limit if matches is None else None
            return ListPage(seen, version, encode_token(version, record.key), remaining)
    return ListPage(seen, version)


def encode_token(version: int, last: ObjectKey) -> str:
    """Encode a continue token that resumes after *last* at *version*."""
    text = json.dumps(
        {"v": "meta.k8s.io/v1", "rv": version, "start": f"{_start_key(last)}\0"}, separators=(",", ":")
    )
    return base64.urlsafe_b64encode(text.encode()).decode().rstrip("=")


def _start_key(key: ObjectKey) -> str:
    return key.path if key.namespace else key.name


def _next_page(
    cluster: Cluster, resource: Resource, namespace: str, opts: ListOptions, matches: Matches | None
) -> ListPage:
    version, start = _decode_token(opts.continue_token)
    if opts.version > 0:
        raise status.bad_request("specifying resource version is not allowed when using continue")
    store = cluster.store
    if version > 0 and version < store.compacted:
        raise status.expired(_TOO_OLD, _token_at(-1, start))
    if version < 0:
        version = store.version
    start = start.rstrip("\0")
    records = [r for r in store.at(resource.storage, version, namespace) if _start_key(r.key) > start]
    return _paginate(resource, records, version, opts.limit, matches)


_TOO_OLD = (
    "The provided continue parameter is too old to display a consistent list result. You can start a new "
    "list without the continue parameter, or use the continue token in this response to retrieve the "
    "remainder of the results. Continuing with the provided token results in an inconsistent list - objects "
    "that were created, modified, or deleted between the time the first chunk was returned and now may show "
    "up in the list."
)


def _token_at(version: int, start: str) -> str:
    text = json.dumps({"v": "meta.k8s.io/v1", "rv": version, "start": start}, separators=(",", ":"))
    return base64.urlsafe_b64encode(text.encode()).decode().rstrip("=")


def _decode_token(text: str) -> tuple[int, str]:
    """Decode a continue token into a version (-1 for the latest) and start key. Raises 400."""
    try:
        raw = base64.urlsafe_b64decode(text + "=" * (-len(text) % 4))
    except ValueError:
        raise status.bad_request(
            "invalid continue token: continue key is not valid: illegal base64 data"
        ) from None
    try:
        found = json.loads(raw)
    except ValueError:
        letter = raw[:1].decode("latin-1")
        message = f"invalid character '{letter}' looking for beginning of value"
        raise status.bad_request(f"invalid continue token: continue key is not valid: {message}") from None
    if not isinstance(found, dict) or found.get("v") != "meta.k8s.io/v1":
        message = "server does not recognize this encoded version"
        raise status.bad_request(f'invalid continue token: continue key is not valid: {message} ""')
    version, start = found.get("rv"), found.get("start")
    if not isinstance(version, int) or version == 0 or not isinstance(start, str) or not start:
        raise status.bad_request("invalid continue token: continue key is not valid: incorrect encoded start")
    return version, start
