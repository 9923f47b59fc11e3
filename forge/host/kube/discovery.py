"""Look up API resources with the library's discovery, fetching only the groups that a lookup needs."""

import re
import threading
from collections.abc import Callable

from kubernetes.dynamic.client import DynamicClient
from kubernetes.dynamic.resource import ResourceList

from forge.host.kube import errors
from forge.host.kube.api_resources import BUILTIN, ApiResource, ResourceIndex
from forge.host.kube.session import ApiSession
from forge.threads import parallel_map

_ACTION = "discover API resources"
_WORKERS = 8
_API_VERSION = re.compile(r"v1|[a-z0-9][a-z0-9.-]*/[a-z0-9-]+")


class ResourceDiscovery:
    """Looks up the API resources that a cluster serves.

    Successful lookups are cached per client, because a new client may lead to a recreated cluster.
    """

    def __init__(self, session: ApiSession) -> None:
        self._session = session
        self._by_version: dict[tuple[DynamicClient, str], ResourceIndex] = {}
        self._version_locks: dict[str, threading.Lock] = {}
        self._by_name: dict[tuple[DynamicClient, str], ApiResource | None] = {}

    def clear(self) -> None:
        self._by_version.clear()
        self._by_name.clear()

    def kind(self, api_version: str, kind: str) -> ApiResource | None:
        """Return the API resource for a manifest's apiVersion and kind, or None if the cluster lacks it."""
        if builtin := BUILTIN.kind(api_version, kind):
            return builtin
        if not _API_VERSION.fullmatch(api_version):  # it becomes part of a path
            return None
        key = self._session.client(), api_version
        with self._version_locks.setdefault(api_version, threading.Lock()):  # one lookup serves all who wait
            index = self._by_version.get(key)
            if index is None or index.kind(api_version, kind) is None:
                index = ResourceIndex(self._fetch_version(api_version))
                self._by_version[key] = index
        return index.kind(api_version, kind)

    def resolve(self, name: str) -> ApiResource | None:
        """Return the resource for a kubectl-style type name, such as `deploy` or `widgets.example.org`."""
        key, suffix = (self._session.client(), name), name.lower().partition(".")[2]
        resource = self._by_name[key] = (
            BUILTIN.resolve(name)
            or self._by_name.get(key)
            or self.fetch(lambda served: not suffix or suffix.endswith(served.partition("/")[0])).resolve(
                name
            )
        )
        return resource

    def fetch(self, include: Callable[[str], bool] = lambda _: True) -> ResourceIndex:
        """Ask the cluster for its resource types, in those API versions for which *include* returns True.

        Like kubectl, it skips API groups whose server is down.
        """
        versions = ["v1"]
        for group in (self._session.request("GET", "/apis", _ACTION) or {}).get("groups") or ():
            preferred_first = (group.get("preferredVersion"), *(group.get("versions") or ()))
            versions += dict.fromkeys(version["groupVersion"] for version in preferred_first if version)
        results = parallel_map(self._fetch_version, list(filter(include, versions)), _WORKERS)
        return ResourceIndex(resource for resources in results for resource in resources)

    def _fetch_version(self, api_version: str) -> list[ApiResource]:
        group, _, version = api_version.rpartition("/")
        prefix = "apis" if group else "api"
        try:
            by_kind = self._session.call(
                _ACTION,
                lambda client: client.resources.get_resources_for_api_version(prefix, group, version, None),
                ignore=(404,),
            )
        except AttributeError, KeyError, TypeError, ValueError:
            why = f"the discovery document of {api_version} is malformed"
            raise errors.unreachable(self._session.cluster, why) from None
        return [
            ApiResource(
                group,
                version,
                resource.kind,
                resource.name,
                resource.singular_name,
                tuple(resource.short_names or ()),
                namespaced=bool(resource.namespaced),
                listable="list" in (resource.verbs or ()),
            )
            for resources in (by_kind or {}).values()
            for resource in resources
            if not isinstance(resource, ResourceList)
        ]
