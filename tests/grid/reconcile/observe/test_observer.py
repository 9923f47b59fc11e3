"""ConfigMap watches follow the namespaces that resources reference."""

import asyncio
from pathlib import Path

from grid.kube.api import GRID_NETWORK
from grid.reconcile.observe.gateway_probe import GatewayProber
from grid.reconcile.observe.identity import SiteIdentity
from grid.reconcile.observe.metrics_scraper import ProviderScraper, session
from grid.reconcile.observe.observer import Observer
from tests.grid.kit.fake_kube import FakeKube
from tests.grid.kit.resources import gateway, network
from tests.grid.reconcile.null_mesh import NullMesh
from tests.kit.eventually import soon

SYSTEM = "grid-system"


async def test_a_forbidden_namespace_is_unwatched_once_it_has_no_gateway(
    tmp_path: Path,
) -> None:
    kube, identity = FakeKube(closed={"shut"}), SiteIdentity(tmp_path)
    await kube.apply(GRID_NETWORK, network("production", gateway("a"), gateway("b", namespace="shut")))
    async with session() as http, asyncio.TaskGroup() as group:
        scraper = ProviderScraper(http, lambda: 1.0, lambda: None, lambda: 0.0)
        gateway_prober = GatewayProber(identity, lambda: 1.0, lambda: None, lambda: 0.0)
        observer = Observer(
            *(kube, "here", SYSTEM, NullMesh(), scraper, gateway_prober, identity),
            wake=lambda: None,
            now=lambda: 1.0,
            random=lambda: 0.0,
        )

        def forbidden() -> set[str]:
            observer.sync_targets(group)
            return {name for name, reflector in observer.configmaps.items() if reflector.forbidden}

        observer.start(group)
        await soon(lambda: forbidden() == {"shut"}, "it is not let in")
        await kube.apply(GRID_NETWORK, network("production", gateway("a")))
        await soon(lambda: forbidden() == set(), "it asks no more")
        assert set(observer.configmaps) == {SYSTEM}
        for task in asyncio.all_tasks() - {asyncio.current_task()}:
            task.cancel()
