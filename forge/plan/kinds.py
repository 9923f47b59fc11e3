"""A table of how each kind of resource, such as a volume or a service, is ordered and deleted.

These traits are here, and not in the kinds' own modules, because they must be known from a resource's key
alone: `down` has no forge.yaml, and the public functions `diff` and `order` get no catalog.
"""

from collections.abc import Mapping
from typing import Literal

from praxis_frozen import Frozen

# fmt: off
type KindName = Literal[
    "network", "image", "volume", "authority", "certificate", "secret", "cluster", "routes", "mirrors",
    "balancer", "load", "certificate-secret", "step", "service", "forward", "link",
    "fault", "run", "machine", "environment",
]
# fmt: on
"""The kind in a resource's key. mypy reports a comparison with any other text.

The last four have no traits, because they are not resources that a lab creates from its file.
"""


class KindTraits(Frozen):
    """How the resources of one kind relate to other resources.

    Attributes:
        place: Where resources of this kind are observed. In a `cluster`, a resource's name begins with the
            cluster's, and it is deleted together with that cluster.
        is_cluster: True if the resources are clusters, which contain the resources whose place is `cluster`.
        in_sequence: True if the resources of one cluster are applied in order, and may take over each other's
            Kubernetes objects.
        used_by: The kinds that must be removed before this one.
        adopted_by: The kinds that may take over a resource's objects, and so are applied before it is
            removed.
        is_storage: True for volumes, which `up` never deletes, and which a later lab may reuse.
        data_loss: A phrase for the data that deleting a resource destroys, such as "deletes its key".
        has_gates: True if dependents may wait for a condition, such as `healthy`, after a resource is
            applied.
        keyed_field: The field whose hash may cover a secret, and so is an HMAC with the lab's random key.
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


_MAY_NEED_KEYS = ("service", "volume", "cluster")
TRAITS: Mapping[KindName, KindTraits] = {
    "network": KindTraits("host", used_by=("service", "cluster")),
    "image": KindTraits("host", keyed_field="fingerprint"),
    "volume": KindTraits("host", used_by=("service",), is_storage=True, data_loss="deletes its data"),
    # Keys go last, so that an interrupted `down -v` leaves no data without its password.
    "authority": KindTraits("disk", used_by=_MAY_NEED_KEYS, data_loss="deletes its key"),
    "certificate": KindTraits("disk"),
    "secret": KindTraits(
        "disk", used_by=_MAY_NEED_KEYS, data_loss="deletes its generated value", keyed_field="id"
    ),
    "cluster": KindTraits(
        is_cluster=True,
        used_by=("service", "forward", "link"),
        data_loss="deletes all data in the cluster",
        keyed_field="fingerprint",
    ),
    # A stack's steps may edit the same CoreDNS Corefile as the routes, so the routes are removed only after
    # the steps have run.
    "routes": KindTraits("cluster", adopted_by=("step",)),
    "mirrors": KindTraits("cluster"),
    "balancer": KindTraits("cluster"),
    "load": KindTraits("cluster"),
    # A step or another Secret may start to use the namespace that was created for this Secret, so they are
    # applied before it is removed.
    "certificate-secret": KindTraits("cluster", adopted_by=("step", "certificate-secret")),
    # Steps are keyed by position, so inserting one shifts objects to later keys.
    "step": KindTraits("cluster", in_sequence=True, adopted_by=("step",), keyed_field="fingerprint"),
    "service": KindTraits("host", used_by=("link",), has_gates=True, keyed_field="fingerprint"),
    "forward": KindTraits("process"),
    "link": KindTraits("network"),
}
"""The traits of each kind, in the order in which plans list the kinds."""

NO_TRAITS = KindTraits()
"""The all-default `KindTraits` for a key whose kind is not in TRAITS, such as a fault's key."""
