"""Merge Forge's clusters into a user's kubeconfig and remove them again.

Forge tags its entries with an extension that holds the environment id, which kubectl preserves. Untagged
entries stay, unless `merge_entries` adds one of the same name; `conflicting_entries` finds those beforehand.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, Final

from forge.plan.values import Owner

type KubeconfigDocument = dict[str, Any]
EXTENSION: Final = "dev.praxis.forge"
_LISTS: Final = (("clusters", "cluster"), ("users", "user"), ("contexts", "context"))


def conflicting_entries(
    document: KubeconfigDocument, new: KubeconfigDocument, owner: Owner
) -> tuple[str, ...]:
    """List the entries of the kubeconfig `new` whose names *document* already uses for something else.

    That is any cluster, user or context that is not tagged as this lab's. An example is `context kind-east`.
    """
    found = []
    for many, one in _LISTS:
        for entry in _entries(new, many):
            taken = [e for e in _entries(document, many) if e.get("name") == entry["name"]]
            if any(not _is_ours(e, one, owner) for e in taken):
                found.append(f"{one} {entry['name']}")
    return tuple(found)


def merge_entries(document: KubeconfigDocument, new: KubeconfigDocument, owner: Owner) -> KubeconfigDocument:
    """Return the kubeconfig *document* with this lab's clusters, users and contexts replaced by `new`.

    Other entries that have the same name as one in `new` are replaced too. The current context is kept if it
    still exists; otherwise it becomes the first one in `new`.
    """
    result = remove_entries(document, owner)
    for many, one in _LISTS:
        entries = [_with_owner(entry, one, owner) for entry in _entries(new, many)]
        names = [entry["name"] for entry in entries]
        result[many] = [e for e in _entries(result, many) if e.get("name") not in names] + entries
    before = document.get("current-context")
    contexts = [str(entry.get("name")) for entry in result["contexts"]]
    first = next((str(entry["name"]) for entry in _entries(new, "contexts")), "")
    result["current-context"] = before if before in contexts else first
    return {"apiVersion": "v1", "kind": "Config", **result}


def remove_entries(document: KubeconfigDocument, owner: Owner) -> KubeconfigDocument:
    """Return a kubeconfig without this lab's clusters, users and contexts.

    `current-context` is cleared if it names no remaining context.
    """
    result = dict(document)
    for many, one in _LISTS:
        result[many] = [e for e in _entries(document, many) if not _is_ours(e, one, owner)]
    names = [entry.get("name") for entry in result["contexts"]]
    if result.get("current-context") and result["current-context"] not in names:
        result["current-context"] = ""
    return result


def is_empty(document: KubeconfigDocument) -> bool:
    """Whether the kubeconfig has no clusters, users or contexts."""
    return not any(_entries(document, many) for many, _ in _LISTS)


def combine_kubeconfigs(documents: Sequence[KubeconfigDocument]) -> KubeconfigDocument:
    """Concatenate kubeconfigs that share no entry names."""
    result: KubeconfigDocument = {"apiVersion": "v1", "kind": "Config"}
    for many, _ in _LISTS:
        result[many] = [entry for document in documents for entry in _entries(document, many)]
    result["current-context"] = next((d.get("current-context", "") for d in documents), "")
    return result


def _entries(document: Mapping[str, Any], many: str) -> list[dict[str, Any]]:
    found = document.get(many)
    return [entry for entry in found if isinstance(entry, dict)] if isinstance(found, list) else []


def _extensions(entry: Mapping[str, Any], one: str) -> Iterator[Mapping[str, Any]]:
    body = entry.get(one)
    found: Iterable[Any] = (body.get("extensions") or ()) if isinstance(body, Mapping) else ()
    yield from (e for e in found if isinstance(e, Mapping))


def _is_ours(entry: Mapping[str, Any], one: str, owner: Owner) -> bool:
    return any(
        extension.get("name") == EXTENSION
        and isinstance(extension.get("extension"), Mapping)
        and extension["extension"].get("environmentId") == owner.environment_id
        for extension in _extensions(entry, one)
    )


def _with_owner(entry: Mapping[str, Any], one: str, owner: Owner) -> dict[str, Any]:
    mark = {"environment": owner.environment, "environmentId": owner.environment_id}
    others = [e for e in _extensions(entry, one) if e.get("name") != EXTENSION]
    body = {**entry[one], "extensions": [*others, {"name": EXTENSION, "extension": mark}]}
    return {**entry, one: body}
