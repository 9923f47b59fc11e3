"""What planning and scheduling need to know about each kind of resource.

The traits are here and not in the kinds' modules because a key alone must answer them: `down` has no
forge.yaml, and the public `diff` and `order` take no catalog.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Literal


@dataclass(frozen=True, slots=True)
class KindTraits:
    """How the resources of one kind relate to others.

    Attributes:
        place: Where they are observed. One in a `cluster` has that cluster's name first, and goes with it.
        is_cluster: It contains such resources.
        in_sequence: Those of one cluster are applied in a row, and may take over each other's objects.
        used_by: Kinds that are removed before it.
        adopted_by: Kinds that may take over its objects, and so are applied before it is removed.
        is_storage: Only `down` deletes it, and a later lab may reuse it.
        data_loss: What its deletion loses, as a phrase.
        has_gates: Its dependents wait for a condition after it is applied.
        keyed_field: The hash that may cover a secret, and so is keyed with the lab's key.
    """

    place: Literal["host", "disk", "cluster", "process", "network"] | None = None
    is_cluster: bool = False
    in_sequence: bool = False
    used_by: tuple[str, ...] = ()
    adopted_by: tuple[str, ...] = ()
    is_storage: bool = False
    data_loss: str = ""
    has_gates: bool = False
    keyed_field: Literal["fingerprint", "id"] | None = None


TRAITS: Mapping[str, KindTraits] = {
    "network": KindTraits("host", used_by=("service", "cluster")),
    "image": KindTraits("host", keyed_field="fingerprint"),
    "volume": KindTraits("host", used_by=("service",), is_storage=True, data_loss="deletes its data"),
    "authority": KindTraits("disk", data_loss="deletes its key"),
    "certificate": KindTraits("disk"),
    "secret": KindTraits("disk", data_loss="deletes its generated value", keyed_field="id"),
    "cluster": KindTraits(
        is_cluster=True,
        used_by=("service", "forward", "link"),
        data_loss="deletes all data in the cluster",
        keyed_field="fingerprint",
    ),
    # Steps may edit the same Corefile, so the removal waits for them.
    "routes": KindTraits("cluster", adopted_by=("step",)),
    "mirrors": KindTraits("cluster"),
    "balancer": KindTraits("cluster"),
    "load": KindTraits("cluster"),
    # Others may start using the namespace that was created for the Secret.
    "certificate-secret": KindTraits("cluster", adopted_by=("step", "certificate-secret")),
    # Steps are keyed by position, so inserting one shifts objects to later keys.
    "step": KindTraits("cluster", in_sequence=True, adopted_by=("step",), keyed_field="fingerprint"),
    "service": KindTraits("host", used_by=("link",), has_gates=True, keyed_field="fingerprint"),
    "forward": KindTraits("process"),
    "link": KindTraits("network"),
}
"""By kind, in the order that plans list them."""

NO_TRAITS = KindTraits()
"""Of a fault, and of a kind that this release does not know."""
