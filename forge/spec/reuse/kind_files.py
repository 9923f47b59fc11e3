"""Find the clusters whose `kindConfig` is the path of a file. include.py reads those files."""

from collections.abc import Iterator

from forge.spec.parser.nodes import ListNode, MapNode, Node, ScalarNode, at, child


def kind_config_paths(root: Node) -> Iterator[tuple[MapNode, ScalarNode]]:
    """Yield each cluster whose `kindConfig` is a path, with that path."""
    clusters = at(root, ("spec", "clusters"))
    for cluster in clusters.items if isinstance(clusters, ListNode) else ():
        path = child(cluster, "kindConfig")
        if isinstance(cluster, MapNode) and isinstance(path, ScalarNode) and isinstance(path.value, str):
            yield cluster, path
