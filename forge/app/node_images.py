"""`cache nodes`: save kind node images with the lab's images preloaded, to speed up the next `up`."""

from collections.abc import Callable

from forge.app.lab import LocatedLab
from forge.app.reconcile.desired import load_desired_state
from forge.app.run_options import DEFAULTS, RunOptions
from forge.plan.images.node_images import why_not_cached
from forge.plan.interfaces.progress import Cancel
from praxis_frozen import Frozen


class CachedCluster(Frozen):
    """The result of caching one cluster's node image.

    Attributes:
        image: The cached node image, or None.
        reason: Why this cluster cannot use a cached image, if `image` is None.
    """

    cluster: str
    image: str | None
    reason: str = ""


def cache_nodes(
    lab: LocatedLab, note: Callable[[str], None], cancel: Cancel, request: RunOptions = DEFAULTS
) -> list[CachedCluster]:
    """Cache a node image for each cluster that can use one. Raises UsageError FG0401 if the lab is not up."""
    environment = lab.state().owner.environment
    with lab.locked(environment, "praxis-forge cache nodes", note, cancel.is_set):
        state = lab.state()
        factories = request.factories(lab, state.owner)
        desired_state, _ = load_desired_state(lab, state, factories, note)
        images = factories.adapters(state.runtime).images
        results = []
        for cluster in desired_state.clusters.values():
            if reason := why_not_cached(cluster):
                results.append(CachedCluster(cluster.name, None, reason))
            else:
                results.append(CachedCluster(cluster.name, images.cache_node_image(cluster, note, cancel)))
        return results
