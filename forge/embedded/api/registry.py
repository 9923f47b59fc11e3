"""The registry of served resources, both built-in and defined by CRDs."""

from collections.abc import Iterable, Iterator

from forge.embedded.api.resources import BUILTIN, GROUP_ORDER, Resource


class ResourceRegistry:
    """The API resources that a cluster serves, built-in and custom, by group, version and plural name.

    `generation` increases on every change, to invalidate caches.
    """

    def __init__(self, builtin: Iterable[Resource] = BUILTIN) -> None:
        self._builtin = {(r.group, r.version, r.plural): r for r in builtin}
        self._versions = {(r.group, r.version) for r in self._builtin.values()}
        self._custom: dict[str, tuple[Resource, ...]] = {}
        self._lookup = dict(self._builtin)
        self.generation = 0

    def find(self, group: str, version: str, plural: str) -> Resource | None:
        return self._lookup.get((group, version, plural))

    def is_builtin_version(self, group: str, version: str) -> bool:
        """Return whether an API group version is built in, as opposed to defined by a CRD or unknown.

        An unknown resource in a built-in group version gets its 404 as a Status object instead of plain text.
        """
        return (group, version) in self._versions

    def by_kind(self, api_version: str, kind: str) -> Resource | None:
        """Find the resource for an owner reference's apiVersion and kind."""
        group, _, version = api_version.rpartition("/")
        for resource in self._lookup.values():
            if (resource.group, resource.version, resource.kind) == (group, version, kind):
                return resource
        return None

    def stored(self, storage: str) -> Resource | None:
        """Find the served resource with a storage name such as `deployments.apps`, or return None.

        Of a CRD's versions, the storage version is preferred.
        """
        found = [r for r in self._lookup.values() if r.storage == storage]
        for resource in found:
            if resource.custom is None or resource.custom.storage_version == resource.version:
                return resource
        return found[0] if found else None

    def put_custom(self, name: str, versions: Iterable[Resource]) -> None:
        """Replace the served versions of the CRD *name*. An empty list unregisters it."""
        self._custom.pop(name, None)
        served = tuple(versions)
        if served:
            self._custom[name] = served
        self._lookup = dict(self._builtin)
        self._lookup.update({(r.group, r.version, r.plural): r for rs in self._custom.values() for r in rs})
        self.generation += 1

    def custom(self, name: str) -> tuple[Resource, ...]:
        return self._custom.get(name, ())

    def __iter__(self) -> Iterator[Resource]:
        return iter(self._lookup.values())

    def groups(self) -> list[str]:
        """List named API groups in discovery order: built-in first, then custom groups by name."""
        present = {r.group for r in self._lookup.values()}
        known = [g for g in GROUP_ORDER if g in present and g]
        return known + sorted(present - set(GROUP_ORDER))

    def versions(self, group: str) -> list[str]:
        """List the versions of *group*, preferred version first."""
        found = {r.version for r in self._lookup.values() if r.group == group}
        return sorted(found, key=version_rank, reverse=True)

    def resources(self, group: str, version: str) -> list[Resource]:
        """List resources in discovery order: built-in by name, custom by registration."""
        found = [r for r in self._lookup.values() if (r.group, r.version) == (group, version)]
        return found if found and found[0].custom else sorted(found, key=lambda r: r.plural)


def version_rank(version: str) -> tuple[int, int, int, str]:
    """Return a sort key for Kubernetes version priority: v2 > v1 > v1beta2 > v1beta1 > v1alpha1 > others."""
    stage, rest = 3, version[1:]
    for name, rank in (("beta", 2), ("alpha", 1)):
        if name in rest:
            stage = rank
            major, _, minor = rest.partition(name)
            break
    else:
        major, minor = rest, "0"
    if not version.startswith("v") or not major.isdigit() or not minor.isdigit():
        return 0, 0, 0, "".join(chr(0x10FFFF - ord(c)) for c in version)
    return stage, int(major), int(minor), ""
