"""Choose the namespace of an object or release whose step does not specify one."""

from collections.abc import Iterable
from dataclasses import replace

from forge.plan.objects import HelmRelease, Object, ObjectRef
from forge.plan.values import Recorded


class DefaultNamespaces:
    """Chooses the namespace of objects and Helm releases whose step specifies none.

    An object or release that the lab has applied before keeps the namespace recorded in the lab's state. A
    new one gets the namespace of the kubeconfig context.
    """

    def __init__(self, current: str = "default", records: Iterable[Recorded] = ()) -> None:
        self.current = current
        self._objects: dict[tuple[str, ...], str] = {}
        self._releases: dict[str, str] = {}
        self.releases: set[HelmRelease] = set()
        for record in records:
            self.releases.update(map(self.recorded, record.releases))
            for ref in record.objects:
                if ref.defaulted and ref.namespace:
                    self._objects[replace(ref, namespace="").identity] = ref.namespace
            self._releases |= {r.name: r.namespace for r in record.releases if r.defaulted}
        self.in_use = tuple(dict.fromkeys((current, *self._objects.values(), *self._releases.values())))

    def ref(self, ref: ObjectRef) -> ObjectRef:
        """Fill in a missing namespace. API calls ignore it if the kind is cluster-scoped."""
        if ref.namespace:
            return ref
        return replace(ref, namespace=self._objects.get(ref.identity, self.current), defaulted=True)

    def manifest(self, manifest: Object) -> Object:
        namespace = self.ref(ObjectRef.of(manifest)).namespace
        return {**manifest, "metadata": {**manifest["metadata"], "namespace": namespace}}

    def release(self, release: HelmRelease) -> HelmRelease:
        namespace = release.namespace or self._releases.get(release.name, self.current)
        return HelmRelease(namespace, release.name, defaulted=not release.namespace)

    def recorded(self, release: HelmRelease) -> HelmRelease:
        """Return a recorded Helm release, with the context's namespace if the record has none."""
        return replace(release, namespace=release.namespace or self.current)
