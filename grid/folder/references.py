"""Check the references between a folder's resources, and that the site's essential ones exist."""

from collections.abc import Iterator, Mapping
from typing import NamedTuple

from grid.contract.names import SITE_SECRET
from grid.folder.objects import ObjectKey
from grid.kube.api import GRID_NETWORK, GRID_SITE, SECRET, Document, ResourceKind

type Documents = Mapping[ObjectKey, Document]


class Reference(NamedTuple):
    """A reference to a resource that one of the files in a site's folder must declare.

    Attributes:
        source: The start of the error message: the field that has the reference, or `this site`.
        data_key: The entry that a referenced Secret must have.
        is_token: True if the Secret holds a provider's token. Deleting such a Secret applies at once, while
            other needed resources are kept.
    """

    source: str
    kind: ResourceKind
    name: str
    namespace: str = ""
    data_key: str = ""
    is_token: bool = False

    @property
    def key(self) -> ObjectKey:
        return ObjectKey(self.kind.plural, self.namespace, self.name)

    def is_met(self, documents: Documents) -> bool:
        found = documents.get(self.key)
        return found is not None and (not self.data_key or bool(found["data"].get(self.data_key)))

    def problem(self) -> str:
        """Return the message for when this reference is unmet.

        It leaves out the name of a token's Secret, in case the token itself was pasted as the name.
        """
        if self.is_token:
            return f"{self.source} names a Secret or a key that no file declares; add it to secrets/"
        entry = f" with the key {self.data_key}" if self.data_key else ""
        return f"{self.source} needs the {self.kind.name} {self.name}{entry}, which no valid file declares"


def essentials(site: str, namespace: str, *, needs_certificate: bool = True) -> tuple[Reference, ...]:
    """Return references to the resources that every site needs: its GridSite and its certificate.

    The GridSite in turn refers to a GridNetwork, which refers to the gossip key.
    """
    needed = [Reference("this site", GRID_SITE, site)]
    if needs_certificate:
        needed += [
            Reference("this site", SECRET, SITE_SECRET, namespace, key) for key in ("tls.crt", "tls.key")
        ]
    return tuple(needed)


def references(document: Document) -> Iterator[Reference]:
    """Yield a valid resource's references to GridNetworks, the gossip key and a provider's token."""
    spec = document.get("spec", {})
    owner = f"{document['kind']} {document['metadata']['name']}"
    if "gridNetworkRef" in spec:
        yield Reference(f"spec.gridNetworkRef of {owner}", GRID_NETWORK, spec["gridNetworkRef"])
    for name in spec.get("additionalNetworkRefs") or ():
        yield Reference(f"spec.additionalNetworkRefs of {owner}", GRID_NETWORK, name)
    gossip_key = (spec.get("tls") or {}).get("swimKeyRef")
    if gossip_key:
        yield _secret(f"spec.tls.swimKeyRef of {owner}", gossip_key, "key")
    auth = spec.get("auth") or {}
    if auth.get("secretRef") and not auth.get("manual"):
        yield _secret(f"spec.auth.secretRef of {owner}", auth["secretRef"], "token")._replace(is_token=True)


def _secret(source: str, given: Document, default_key: str) -> Reference:
    return Reference(source, SECRET, given["name"], given["namespace"], given.get("key") or default_key)


def without_broken_references(
    edited: Documents, before: Documents, needed: tuple[Reference, ...]
) -> tuple[dict[ObjectKey, Document], list[tuple[ObjectKey | None, Reference]]]:
    """Return the resources with the edits that break a reference undone, and the unmet references.

    Each unmet reference comes with the key of the resource that has it, or None for one in *needed*.

    A deleted resource that is still referred to is kept, unless it is a provider's token. A resource that was
    edited to refer to something absent keeps its version from *before*.
    """
    documents = dict(edited)
    unmet = []
    pending: list[tuple[ObjectKey | None, Reference]] = [(None, each) for each in needed]
    for key, document in edited.items():
        pending += [(key, each) for each in references(document)]
    # The list grows during the loop, because a restored resource has references of its own.
    for holder, reference in pending:
        if reference.is_met(documents):
            continue
        unmet.append((holder, reference))
        # A resource that was deleted while it is still needed is restored. A provider's token is the
        # exception, because deleting a credential must take effect at once.
        if reference.is_met(before) and not reference.is_token:
            restored = reference.key
        elif holder is not None and holder in before and reference not in references(before[holder]):
            restored = holder
        else:
            continue
        documents[restored] = before[restored]
        pending += [(restored, each) for each in references(before[restored])]
    return documents, unmet
