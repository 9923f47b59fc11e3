"""Groups and order for `--dist loadgroup --no-loadscope-reorder`: whole modules, the slowest first.

pytest-xdist orders modules by their number of tests. The slowest have few, so they would run last, beside idle workers.
"""

from collections import Counter
from typing import Final

import pytest

SLOWEST_FIRST: Final = (
    "tests/real/one_node/",
    "tests/real/plain_kind/",
    "tests/real/test_forge_",
    "tests/e2e/test_grid_fleet.py",
    "tests/e2e/test_grid_edge.py",
    "tests/edge/proof/test_grid.py",
    "tests/forge/data_safety/",
    "tests/real/convergence/",
    "tests/forge/labs/runtimes/test_embedded_lab.py",
    "tests/forge/labs/clusters/test_two_clusters.py",
    "tests/forge/embedded/node/test_kubectl_session.py",
    "tests/forge/labs/clusters/test_cluster_commands.py",
    "tests/grid/reconcile/test_operator.py",
    "tests/grid/test_three_clusters.py",  # by now the fleet has left it some CPU
    "tests/edge/proof/",
    "tests/forge/cli/test_streams.py",
    "tests/grid/test_simulation.py",
    # These start labs or servers for only a few tests.
    "tests/forge/labs/commands/test_tutorial.py",
    "tests/compat/test_compose_takeover.py",
    "tests/compat/test_takeover.py",
    "tests/compat/test_mesh_upgrade.py",
    "tests/compat/test_grants_upgrade.py",
    "tests/real/test_site_chart.py",
    "tests/forge/contract/test_findings.py",
    "tests/forge/sweep/test_compose_shop.py",
    "tests/forge/labs/images/test_edit_loop.py",
    "tests/forge/labs/images/test_ordinary_images.py",
    "tests/forge/labs/runtimes/test_platforms.py",
    "tests/forge/labs/images/test_watch_loop.py",
    "tests/forge/sweep/test_fresh_rounds.py",
    "tests/forge/sweep/test_command.py",
    "tests/forge/labs/readiness/test_not_ready.py",
    "tests/forge/labs/images/test_pulled_images.py",
    "tests/forge/labs/readiness/test_readiness_table.py",
    "tests/forge/labs/commands/test_volumes.py",
    "tests/forge/compose/test_lifecycle.py",
    "tests/compat/test_stored_data.py",
    "tests/compat/test_released_crds.py",
    "tests/edge/simulation/",
    "tests/forge/labs/commands/test_daily_use.py",
    "tests/forge/labs/images/test_live_update.py",
    "tests/forge/labs/images/test_registry.py",
    "tests/grid/test_budgets.py",
    "tests/grid/test_deployed_mesh.py",
    "tests/grid/test_whole_path.py",
    "tests/real/test_gateway_llama_cpp.py",
    "tests/real/test_standalone_guide.py",
    # These have one quick test of about a second, which would otherwise run last.
    "tests/edge/test_edge_main.py",
    "tests/forge/host/kube/test_client.py",
    "tests/grid/sync/test_main.py",
)
ON_ONE_WORKER: Final = (
    # A lab under traffic takes half a core for as long as it runs, so at most two run at a time.
    ("tests/e2e/test_grid_edge.py", "tests/e2e/test_sabotage.py"),
    ("tests/e2e/test_grid_fleet.py", "tests/e2e/bench/test_command.py", "tests/test_install.py"),
    # Each worker would import the KIND node's image into its own engine.
    ("tests/real/plain_kind/",),
    ("tests/real/one_node/", "tests/forge/host/clusters/kind/test_driver.py"),
    # Each worker would start its own API server.
    (
        "tests/real/test_forge_",
        "tests/real/test_charts.py",
        "tests/real/test_gateway_service_accounts.py",
        "tests/real/test_grid_manifests.py",
    ),
    ("tests/grid/reconcile/test_operator.py", "tests/grid/reconcile/test_ownership.py"),
    # These quick tests mostly wait. While only one worker does so, the others keep the cores busy.
    (
        "tests/forge/labs/commands/test_daily_use.py",
        "tests/forge/labs/commands/test_every_command.py",
        "tests/forge/embedded/process/relays/test_relay.py",
        "tests/forge/embedded/process/relays/test_shapers.py",
        "tests/forge/app/test_one_judge.py",
        "tests/forge/host/clusters/kind/test_start.py",
        "tests/forge/sweep/test_unused_ports.py",
        "tests/forge/host/forwards/test_tunnel.py",
        "tests/edge/test_overlay_reload.py",
        "tests/edge/wire/test_drain.py",
        "tests/edge/wire/test_failover.py",
        "tests/e2e/runner/test_fleet_traffic.py",
        "tests/e2e/steps/test_rejections.py",
    ),
)
"""Groups of modules, by the start of their paths. SLOWEST_FIRST names a group by its first entry."""


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Put each module or class in a group. Unlisted ones follow the listed, the largest first."""
    if not hasattr(config, "workerinput"):
        return
    groups = {item: _group(item.nodeid) for item in items}
    sizes = Counter(groups.values())
    for item, group in groups.items():
        item.add_marker(pytest.mark.xdist_group(group))
    items.sort(key=lambda item: (_priority(groups[item]), -sizes[groups[item]], groups[item]))


def _group(nodeid: str) -> str:
    for prefixes in ON_ONE_WORKER:
        if nodeid.startswith(prefixes):
            return prefixes[0]
    without_parameters = nodeid.partition("[")[0]  # an IPv6 address has `::` too
    return without_parameters.rpartition("::")[0]


def _priority(scope: str) -> int:
    return next(
        (index for index, name in enumerate(SLOWEST_FIRST) if scope.startswith(name)), len(SLOWEST_FIRST)
    )
