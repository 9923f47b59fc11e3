"""The embedded runtime's stand-in for building and loading images."""

from collections.abc import Collection, Mapping, Sequence

from forge.host.images import node_image
from forge.plan.interfaces.progress import Cancel, Progress
from forge.plan.resources import ClusterResource, ImageResource, RegistryRoute
from forge.plan.restarts.live_update import ImageHistory
from forge.plan.restarts.patch_layer import LayerEntry, NeedsBuild
from forge.plan.values import Owner


class EmbeddedImages:
    """The image adapter of the embedded runtime, which has nothing to build or load.

    That runtime maps images to local programs.
    """

    def build(self, wanted: ImageResource, owner: Owner, progress: Progress, cancel: Cancel) -> str:  # noqa: ARG002 - part of the interface
        return ""

    def next_layer(self, wanted: ImageResource, owner: Owner) -> Sequence[LayerEntry]:  # noqa: ARG002
        raise NeedsBuild("the embedded runtime has no images")

    def changed_inputs(self, wanted: ImageResource) -> Sequence[str]:  # noqa: ARG002
        return ()

    def digest_below(self, image_id: str, path: str, owner: Owner) -> str:  # noqa: ARG002
        return ""

    def has_new_parent(self, wanted: ImageResource) -> bool:  # noqa: ARG002
        return False

    def note_parents(self, wanted: ImageResource) -> None:
        """Do nothing, because the embedded runtime builds no images."""

    def history(self, reference: str) -> ImageHistory | None:  # noqa: ARG002
        return None

    def on_nodes(self, cluster: ClusterResource, references: Collection[str]) -> Mapping[str, str]:
        return {r: r for r in references if r in cluster.images}

    def load(
        self,
        reference: str,
        clusters: Sequence[ClusterResource],  # noqa: ARG002 - part of the interface
        progress: Progress,  # noqa: ARG002
        cancel: Cancel,  # noqa: ARG002
        via: RegistryRoute | None = None,  # noqa: ARG002
    ) -> str:
        return reference

    def begin_load(self, reference: str, cluster: ClusterResource, cancel: Cancel) -> None:
        """Do nothing, because embedded clusters load no images."""

    def push(self, reference: str, destination: str, progress: Progress, cancel: Cancel) -> str:  # noqa: ARG002
        return reference

    def set_mirrors(self, cluster: ClusterResource, hosts: Mapping[str, str], progress: Progress) -> None:
        """Do nothing, because embedded clusters pull no images."""

    def cache_node_image(self, cluster: ClusterResource, progress: Progress, cancel: Cancel) -> str:  # noqa: ARG002
        raise node_image.cannot_cache("the embedded runtime has no node images")
