"""Interface to the processes that forward ports of this machine to Services."""

from collections.abc import Mapping
from typing import Protocol

from forge.plan.interfaces.clusters import ClusterAccess
from forge.plan.resources import ForwardResource
from forge.plan.values import Key, Observed, Owner
from forge.probes.result import ProbeResult


class Forwards(Protocol):
    """Manages the background processes that forward local ports to a lab's Kubernetes Services.

    The processes outlive the command that starts them.
    """

    def observe(self) -> Mapping[Key, Observed]:
        """Return each forward as RUNNING or STOPPED, with its local address."""
        ...

    def start(
        self,
        wanted: ForwardResource,
        access: ClusterAccess,
        owner: Owner,
        fingerprint: str,
    ) -> None:
        """Start or replace a forward.

        Raises OperationFailed if the Service or its port is missing, or the local port is taken.
        """
        ...

    def try_connection(self, wanted: ForwardResource, access: ClusterAccess) -> str:
        """Try one connection to a pod of a port forward's Service. Return why it failed, or "" on success.

        Raises OperationFailed for a failure that waiting cannot fix, such as a lack of permission.
        """
        ...

    def probe(self, wanted: ForwardResource, access: ClusterAccess) -> ProbeResult:
        """Whether a ready pod of the Service accepts a connection."""
        ...

    def stop(self, name: str) -> None:
        """End a forward's process and free its port. It is then observed as STOPPED."""
        ...

    def remove(self, name: str) -> None:
        """Stop and forget a forward. Succeeds if it is already gone."""
        ...
