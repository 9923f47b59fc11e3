"""`gc` removes only orphaned labs, and of those nothing that holds a user's data."""

from types import SimpleNamespace

import pytest

from forge.app import environments
from forge.host import leftovers
from forge.host.clusters.kind import nodes
from forge.host.engine.labels import DATA_IN, MANAGED, PART_OF, resource_labels
from forge.plan.reports.environments import EnvironmentStatus, EnvironmentSummary
from forge.plan.services.volumes import image_volume_key
from forge.plan.values import Key, Owner
from forge.state import registry
from tests.forge.kit.plans import ME

IMAGE_VOLUME = image_volume_key("db", "/data")
OURS = resource_labels(IMAGE_VOLUME, ME, "")
NAMESAKES = resource_labels(IMAGE_VOLUME, Owner(ME.environment, "another-id"), "")


def engine_with(volumes):
    """Return an engine that has only volumes. It removes them from the given labels by name."""

    def with_label(selector):
        label, _, value = selector.partition("=")
        labelled = {name: labels for name, labels in volumes.items() if label in labels}
        return {name: labels for name, labels in labelled.items() if value in ("", labels[label])}

    def run(*command):
        assert command[:2] == ("volume", "rm")
        del volumes[command[2]]

    return SimpleNamespace(
        containers=lambda _: [], networks=list, volumes=with_label, volume=volumes.get, run=run
    )


@pytest.mark.parametrize("dry_run", [False, True])
@pytest.mark.parametrize("state", EnvironmentStatus)
def test_only_an_orphan_is_removed(monkeypatch, state, dry_run):
    volumes = {"data": OURS}
    registered = {ME.environment_id}
    monkeypatch.setattr(environments, "environments", lambda _: [EnvironmentSummary(ME, state, on_engine=1)])
    monkeypatch.setattr(environments, "Engine", lambda _: engine_with(volumes))
    monkeypatch.setattr(registry, "unregister", registered.remove)

    reported = environments.remove_orphans(print, dry_run=dry_run)

    is_orphan = state is EnvironmentStatus.ORPHAN
    stays = dry_run or not is_orphan
    assert [names for _, names in reported] == ([("volume data",)] if is_orphan else [])
    assert bool(volumes) == stays
    assert bool(registered) == stays


@pytest.mark.parametrize(
    ("before", "removed"),
    [
        pytest.param({"data": OURS}, ["data"], id="an image's volume"),
        pytest.param({"data": OURS, "theirs": NAMESAKES}, ["data"], id="another lab of the same name"),
        pytest.param({"rows": resource_labels(Key("volume", "rows"), ME, "")}, [], id="a named volume"),
        pytest.param(
            {"data": OURS, "rows.1": {MANAGED: "true", PART_OF: "rows", DATA_IN: "data"}},
            [],
            id="a part of a named volume",
        ),
        pytest.param({"data": {}}, [], id="the user's volume"),
    ],
)
def test_which_volumes_go_with_an_orphan(before, removed):
    volumes = dict(before)
    reported = leftovers.remove(engine_with(volumes), ME)
    assert sorted(before.keys() - volumes.keys()) == removed
    assert list(reported) == [f"volume {name}" for name in removed]


@pytest.mark.parametrize(
    ("labels", "expected"),
    [
        pytest.param(OURS, ["web", "node", "net"], id="the orphan's"),
        pytest.param(NAMESAKES, [], id="another lab of the same name"),
        pytest.param({}, [], id="the user's"),
    ],
)
def test_which_containers_clusters_and_networks_go_with_an_orphan(monkeypatch, labels, expected):
    removed = []
    container = SimpleNamespace(
        id="web", name="web", labels=labels, volumes={}, mount_sources={}, image_volumes=()
    )
    node = nodes.Node("node", "dev-node", "dev", "control-plane", "running", ("net",))
    engine = SimpleNamespace(
        containers=lambda _: [container],
        networks=lambda: [SimpleNamespace(id="net", name="net", labels=labels)],
        volumes=lambda _: {},
        run=lambda *command, **_: removed.append(command[-1]),
        remove_container=lambda container, **_: removed.append(container),
        remove_network=removed.append,
        is_podman=False,
    )
    monkeypatch.setattr(nodes, "find", lambda _: {"dev": (node,)})
    reported = leftovers.remove(engine, ME)
    assert removed == expected
    assert len(reported) == len(expected)
