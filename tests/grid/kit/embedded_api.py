"""A real API to test against: an embedded cluster in this process, with its kubeconfig and Grid's CRDs."""

import asyncio
import contextlib
import functools
from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path

import yaml

from forge.embedded import daemon
from grid.kube.api import Document, ResourceKind
from grid.kube.client import KubeClient, connect

NAMESPACE = ResourceKind("Namespace", "", "v1", "namespaces")
CRD = ResourceKind("CustomResourceDefinition", "apiextensions.k8s.io", "v1", "customresourcedefinitions")
CRDS = Path(__file__).parents[3] / "grid" / "deploy" / "crds"
SYSTEM = "grid-system"


@dataclass(frozen=True)
class EmbeddedApi:
    """A running API server with an admin kubeconfig and a connected client."""

    kubeconfig: Path
    client: KubeClient


@contextlib.asynccontextmanager
async def embedded_api(folder: Path, port: int = 0) -> AsyncIterator[EmbeddedApi]:
    """Run an API server for the duration of the block. A reused folder keeps its data."""
    ready = asyncio.Event()
    settings = daemon.ClusterSettings("edge-control", folder, port=port)
    async with asyncio.TaskGroup() as group:
        serving = group.create_task(daemon.serve(settings, ready=ready))
        await asyncio.wait_for(ready.wait(), 30)
        kubeconfig = folder / "admin.kubeconfig"
        client = await connect("", str(kubeconfig))
        try:
            yield EmbeddedApi(kubeconfig, client)
        finally:
            await client.close()
            serving.cancel()


async def prepare(client: KubeClient) -> None:
    """Create the namespace and the CRDs."""
    await client.apply(NAMESPACE, {"metadata": {"name": SYSTEM}})
    for definition in _definitions():
        await client.apply(CRD, definition)


@functools.cache
def _definitions() -> list[Document]:
    return [yaml.load(file.read_bytes(), yaml.CSafeLoader) for file in sorted(CRDS.glob("*.yaml"))]
