"""Interface to the Kubernetes API of one cluster."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from typing import Protocol, TypeAlias

from forge.plan.interfaces.progress import Cancel, Progress
from forge.plan.objects import Object, ObjectRef
from forge.plan.values import Owner

IntentCallback: TypeAlias = Callable[[tuple[ObjectRef, ...]], None]
"""Told of objects that are about to be made. What it raises ends the call before it sends them."""


class Kube(Protocol):
    """The API of one cluster. Raises OperationFailed naming object, verb and the server's words;
    `may_pass` is set for what time may heal (unreachable, 429, 5xx, a webhook that does not answer)."""

    def identity(self) -> str:
        """uid of the kube-system namespace: which cluster this is, whatever its name or address."""
        ...

    def apply(
        self,
        objects: Sequence[Object],
        *,
        owner: Owner,
        places: Sequence[str] = (),
        intend: IntentCallback = lambda _: None,
        progress: Progress,
        cancel: Cancel,
    ) -> tuple[ObjectRef, ...]:
        """Applies them server-side as `praxis-forge`, conflicts forced, labelled as owner's; gives them
        in the order given. Sent by rank: CRDs and namespaces, then what others need (accounts, roles,
        configuration, Services), then what runs, then custom objects, each once its CRD is established,
        and webhooks last; in the order given within a rank, a few at a time. places: where each comes
        from (`base/crds.yaml, document 3`), for errors. intend: told of the objects of a rank (without uid)
        before the first of them is sent, so that none is forgotten when a later one fails. What time may
        heal is tried again, for two minutes. Raises one OperationFailed for all that failed of a rank; later
        ranks are not sent."""
        ...

    def get(self, api_version: str, kind: str, namespace: str, name: str) -> Object | None:
        """The object; None where it, or its kind, does not exist (yet)."""
        ...

    def find(self, resource: str, namespace: str | None, *, selector: str = "") -> tuple[Object, ...]:
        """Objects by what a user types: `deployment/web`, `deploy/web`, `widgets.example.org/x`,
        `pods`. namespace: None is `default`. Empty where there are none, or not even the kind yet."""
        ...

    def observe(self, refs: Collection[ObjectRef]) -> Mapping[ObjectRef, ObjectRef]:
        """Those that still exist, with uid and generation as they are now. Key: as it was given."""
        ...

    def delete(
        self,
        refs: Collection[ObjectRef],
        *,
        owner: Owner | None = None,
        grace_s: int | None = None,
        cancel: Cancel,
    ) -> tuple[ObjectRef, ...]:
        """Deletes them with what they own and waits until they are gone; gives those that were there.
        One that is gone, or whose kind is, is a success. owner: what does not carry its labels stays.
        A ref with a uid is that very object: another one of its name stays. grace_s: of a pod's ending;
        None: its own, 0: its object is gone at once."""
        ...

    def watch(
        self, api_version: str, kind: str, namespace: str, name: str, *, cancel: Cancel, timeout_s: float
    ) -> Iterator[Object | None]:
        """The object now, and at every change of it, None while it does not exist; reconnects. Ends at
        timeout_s or when cancel is set."""
        ...

    def namespace_contents(self, namespace: str) -> tuple[ObjectRef, ...]:
        """What stands in a namespace beside what a cluster itself puts into every one, of every kind that
        is served; without what is on its way out. Raises OperationFailed where a kind cannot be listed:
        then nobody knows."""
        ...

    def events(self, namespace: str, kind: str, name: str) -> tuple[str, ...]:
        """The latest events about an object, oldest first, one line each."""
        ...

    def pod_log(self, namespace: str, name: str, *, container: str = "", tail: int = 20) -> tuple[str, ...]:
        """Last log lines of a pod."""
        ...

    def patch(
        self, api_version: str, kind: str, namespace: str, name: str, change: Object, *, sub: str = ""
    ) -> Object:
        """A merge patch (to a subresource such as `scale`); gives the object after it."""
        ...

    def token(self, namespace: str, service_account: str, lifetime_s: float) -> str:
        """A token of the ServiceAccount, valid that long (or as long as the cluster allows)."""
        ...


KubeOpener: TypeAlias = Callable[[str], Kube]
"""cluster -> its API, connected when first used."""
