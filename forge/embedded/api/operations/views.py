"""Convert stored objects to the requested API version, with caching.

CRD versions use conversion strategy None: every read sets apiVersion, then prunes and defaults with that
version's schema. Events are converted between their two groups.
"""

from forge.embedded.api.machinery.values import Json, Record, encode
from forge.embedded.api.operations import documents, events
from forge.embedded.api.resources import Resource


def view(record: Record, resource: Resource) -> Record:
    """Return *record* as it is served in the API version of *resource*.

    A custom resource is also pruned and defaulted with that version's schema. If nothing changes, *record*
    itself is returned.
    """
    if resource.custom is None and resource.storage_group is None:
        return record
    kept = record.views.get(resource.api_version) if record.views else None
    # Editing a CRD creates a new Resource whose schema may have other defaults, so a cached conversion is
    # valid only for the Resource that produced it.
    if kept is not None and kept[0] is resource:
        return kept[1]
    result = _make(record, resource)
    if record.views is None:
        record.views = {}
    record.views[resource.api_version] = (resource, result)
    return result


def _make(record: Record, resource: Resource) -> Record:
    document = record.copy()
    converted = convert(document, resource)
    if converted == record.object:
        return record
    return Record(record.key, record.version, encode(converted), converted)


def convert(document: Json, resource: Resource) -> Json:
    """Convert a stored *document* to the API version of *resource*. The argument may be modified.

    A custom resource is also pruned and defaulted with that version's schema.
    """
    if resource.storage_group is not None:
        return events.to_events_group(document)
    document["apiVersion"] = resource.api_version
    if resource.custom is not None:
        document, _ = documents.prune_and_default(document, resource.custom.schema)
    return document


def stored_form(document: Json, resource: Resource) -> Json:
    """Convert *document* to its storage version. May modify it."""
    if resource.storage_group is not None:
        return events.to_core(document)
    if resource.custom is not None:
        group = resource.group
        document["apiVersion"] = f"{group}/{resource.custom.storage_version}"
    return document
