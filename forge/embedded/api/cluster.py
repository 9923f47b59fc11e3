"""The shared state of one cluster.

API operations get the clock, random names and addresses only from here, so that tests can replace them.
"""

import random
import time
import uuid
from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import UTC, datetime

from forge.embedded.api.machinery.values import DELETED, Event, Json
from forge.embedded.api.registry import ResourceRegistry
from forge.embedded.api.storage.store import ObjectStore
from forge.embedded.api.storage.watch import WatchHub
from praxis_frozen import Frozen

_MAX_DELETED_UIDS = 10_000
_SUFFIX_LETTERS = "bcdfghjklmnpqrstvwxz2456789"


class User(Frozen):
    """A user's name and groups, as RBAC sees them.

    A User is built from a client certificate, a token, impersonation headers or the subject of an access
    review.
    """

    name: str
    groups: tuple[str, ...] = ()
    uid: str = ""
    extra: tuple[tuple[str, tuple[str, ...]], ...] = ()

    @property
    def is_admin(self) -> bool:
        return "system:masters" in self.groups


ANONYMOUS = User("system:anonymous", ("system:unauthenticated",))
SYSTEM = User("system:apiserver", ("system:masters", "system:authenticated"))


def wall_clock() -> datetime:
    return datetime.fromtimestamp(time.time(), UTC)


@dataclass(slots=True)
class Cluster:
    """The state of one embedded API server: its object store, resource registry and open watches.

    `address` is the server's `host:port`.
    """

    store: ObjectStore
    registry: ResourceRegistry = field(default_factory=ResourceRegistry)
    hub: WatchHub = field(default_factory=WatchHub)
    clock: Callable[[], datetime] = wall_clock
    seed: random.Random = field(default_factory=random.SystemRandom)
    name: str = "embedded"
    address: str = "127.0.0.1:6443"
    service_cidr: str = "127.96.0.0/16"
    ca_pem: str = ""
    # Storage name -> the version at which it was first served. A custom resource has no earlier history.
    first_served: dict[str, int] = field(default_factory=dict)
    # Recently deleted UIDs, oldest first.
    gone: dict[str, None] = field(default_factory=dict)
    # CRD name -> the inputs from which its registered resources were built.
    definition_marks: dict[str, object] = field(default_factory=dict)

    def __post_init__(self) -> None:
        self.store.subscribe(self.hub.publish)
        self.store.subscribe(self._remember)

    def history_start(self, storage: str) -> int:
        """Return the oldest resourceVersion from which a watch can start.

        *storage* is the resource's name in the store, such as `deployments.apps`.
        """
        return max(self.store.compacted, self.first_served.get(storage, 0))

    def owner_was_deleted(self, document: Json) -> bool:
        """Return whether an owner of *document* was recently deleted."""
        owners = document["metadata"].get("ownerReferences") or []
        return any(owner.get("uid") in self.gone for owner in owners)

    def _remember(self, event: Event) -> None:
        if event.type == DELETED:
            self.gone[str(event.record.object["metadata"].get("uid", ""))] = None
            while len(self.gone) > _MAX_DELETED_UIDS:
                self.gone.pop(next(iter(self.gone)))

    def now(self) -> str:
        """Return the current time in RFC 3339 format, to the second."""
        return self.clock().strftime("%Y-%m-%dT%H:%M:%SZ")

    def uid(self) -> str:
        return str(uuid.UUID(int=self.seed.getrandbits(128), version=4))

    def suffix(self) -> str:
        """Return a generateName suffix: five characters without vowels or look-alikes."""
        return "".join(self.seed.choice(_SUFFIX_LETTERS) for _ in range(5))
