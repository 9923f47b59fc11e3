"""Read overlay ConfigMaps, so that a new leader can continue from the published overlays."""

from collections.abc import Container, Iterable
from dataclasses import replace

from grid.contract.names import ANNOTATION_REVISION, LABEL_GATEWAY, LABEL_NETWORK, OVERLAY_KEY, OVERLAY_PREFIX
from grid.contract.overlay import Overlay
from grid.contract.parse import parse
from grid.contract.reasons import OverlayRejected
from grid.kube.api import Document
from grid.reconcile.observed_state import StoredOverlay


class StoredOverlayReader:
    """Converts ConfigMaps to StoredOverlays, reusing the previous call's parse results."""

    def __init__(self) -> None:
        self._parsed: dict[str, Overlay | None] = {}

    def read(
        self, configmaps: Iterable[Document], tracked: Container[tuple[str, str]]
    ) -> tuple[StoredOverlay, ...]:
        """Return the overlays among *configmaps*.

        Those whose (namespace, name) is *tracked* are not parsed: the operator only compares their text, and
        parsing each of its own writes would cost more than a reconcile.
        """
        cached, self._parsed = self._parsed, {}
        result = []
        for document in filter(_is_overlay, configmaps):
            stored = _from_configmap(document)
            if (text := stored.text) is not None and (stored.namespace, stored.name) not in tracked:
                self._parsed[text] = cached[text] if text in cached else parse_overlay(text)
                stored = replace(stored, overlay=self._parsed[text])
            result.append(stored)
        return tuple(result)


def parse_overlay(text: str) -> Overlay | None:
    """Parse a stored overlay, or return None if it is invalid and has to be rewritten."""
    try:
        return parse(text.encode())
    except OverlayRejected, UnicodeEncodeError:
        return None


def _is_overlay(document: Document) -> bool:
    """Recognise an overlay ConfigMap by its name prefix and labels."""
    metadata = document["metadata"]
    named = str(metadata["name"]).startswith(OVERLAY_PREFIX)
    return named and metadata.get("labels", {}).keys() >= {LABEL_NETWORK, LABEL_GATEWAY}


def _from_configmap(document: Document) -> StoredOverlay:
    metadata = document["metadata"]
    revision = str(metadata.get("annotations", {}).get(ANNOTATION_REVISION, ""))
    return StoredOverlay(
        namespace=str(metadata["namespace"]),
        name=str(metadata["name"]),
        network=str(metadata["labels"][LABEL_NETWORK]),
        gateway=str(metadata["labels"][LABEL_GATEWAY]),
        text=(document.get("data") or {}).get(OVERLAY_KEY),
        revision=int(revision) if revision.isdecimal() else 0,
        immutable=document.get("immutable") is True,
        resource_version=str(metadata.get("resourceVersion", "")),
    )
