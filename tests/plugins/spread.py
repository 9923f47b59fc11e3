"""An xdist scheduler that starts the slowest modules first.

pytest-xdist orders modules by their number of tests. The slowest have few, so they would run last, beside idle workers.
"""

from __future__ import annotations

from typing import Final

import pytest
from xdist.remote import Producer
from xdist.scheduler import LoadScopeScheduling
from xdist.workermanage import WorkerController

SLOWEST_FIRST: Final = (
    "tests/real/one_node/",
    "tests/real/test_forge_",
    "tests/e2e/test_grid_fleet.py",
    "tests/e2e/test_grid_edge.py",
    "tests/edge/proof/test_grid.py",
    "tests/forge/data_safety/",
    "tests/real/convergence/",
    "tests/forge/test_embedded_lab.py",
    "tests/forge/test_two_clusters.py",
    "tests/forge/embedded/node/test_kubectl_session.py",
    "tests/forge/test_cluster_commands.py",
    "tests/grid/reconcile/test_operator.py",
    "tests/grid/test_three_clusters.py",  # by now the fleet has left it some CPU
    "tests/edge/proof/",
    "tests/forge/cli/test_streams.py",
    "tests/grid/test_simulation.py",
    # These start labs or servers for only a few tests.
    "tests/forge/test_tutorial.py",
    "tests/compat/test_compose_takeover.py",
    "tests/compat/test_takeover.py",
    "tests/compat/test_mesh_upgrade.py",
    "tests/compat/test_grants_upgrade.py",
    "tests/real/test_site_chart.py",
    "tests/forge/contract/test_findings.py",
    "tests/forge/sweep/test_compose_shop.py",
    "tests/forge/test_edit_loop.py",
    "tests/forge/test_ordinary_images.py",
    "tests/forge/test_platforms.py",
    "tests/forge/test_watch_loop.py",
    "tests/forge/sweep/test_fresh_rounds.py",
    "tests/forge/sweep/test_command.py",
    "tests/forge/test_not_ready.py",
    "tests/forge/test_pulled_images.py",
    "tests/forge/test_readiness_table.py",
    "tests/forge/test_volumes.py",
    "tests/forge/compose/test_lifecycle.py",
    "tests/compat/test_stored_data.py",
    "tests/compat/test_released_crds.py",
    "tests/edge/simulation/",
    "tests/forge/test_daily_use.py",
    "tests/forge/test_live_update.py",
    "tests/forge/test_registry.py",
    "tests/grid/test_budgets.py",
    "tests/grid/test_deployed_mesh.py",
    "tests/grid/test_whole_path.py",
    "tests/real/test_gateway_llama_cpp.py",
    "tests/real/test_standalone_guide.py",
)
ON_ONE_WORKER: Final = (
    # A lab under traffic takes half a core for as long as it runs, so at most two run at a time.
    ("tests/e2e/test_grid_edge.py", "tests/e2e/test_sabotage.py"),
    ("tests/e2e/test_grid_fleet.py", "tests/e2e/bench/test_command.py", "tests/test_install.py"),
    # Each worker would import the KIND node's image into its own engine.
    ("tests/real/one_node/", "tests/forge/host/clusters/kind/test_driver.py"),
    # Each worker would start its own API server.
    (
        "tests/real/test_forge_",
        "tests/real/test_charts.py",
        "tests/real/test_gateway_service_accounts.py",
        "tests/real/test_grid_manifests.py",
    ),
    ("tests/grid/reconcile/test_operator.py", "tests/grid/reconcile/test_ownership.py"),
)
"""Groups of modules, by the start of their paths. SLOWEST_FIRST names a group by its first entry."""


class Spread(LoadScopeScheduling):
    """Each module runs on one worker. Unlisted modules follow in xdist's order."""

    def _split_scope(self, nodeid: str) -> str:
        without_parameters = nodeid.partition("[")[0]  # xdist would split at the `::` of an IPv6 address
        for prefixes in ON_ONE_WORKER:
            if nodeid.startswith(prefixes):
                return prefixes[0]
        return super()._split_scope(without_parameters)

    def _assign_work_unit(self, node: WorkerController) -> None:
        self.workqueue.move_to_end(min(self.workqueue, key=_priority), last=False)
        super()._assign_work_unit(node)


@pytest.hookimpl(optionalhook=True)
def pytest_xdist_make_scheduler(config: pytest.Config, log: Producer) -> Spread | None:
    return Spread(config, log) if config.getvalue("dist") == "loadscope" else None


def _priority(scope: str) -> int:
    return next(
        (index for index, name in enumerate(SLOWEST_FIRST) if scope.startswith(name)), len(SLOWEST_FIRST)
    )
