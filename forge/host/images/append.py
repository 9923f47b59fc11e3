"""Write the archive of an image that is another image plus one layer.

It holds only the new layer, configuration and manifest. Docker and containerd both accept that when they
have the other layers already.
"""

import gzip
import hashlib
import io
import json
import tarfile
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from typing import Any, NamedTuple

from forge.host.images.archive import Descriptor, blob_path
from forge.plan.restarts.patch_layer import LayerEntry
from forge.spec.images import qualify
from praxis_frozen import Frozen


class _MediaTypes(NamedTuple):
    manifest: str
    config: str
    layer: str


_OCI = _MediaTypes(
    "application/vnd.oci.image.manifest.v1+json",
    "application/vnd.oci.image.config.v1+json",
    "application/vnd.oci.image.layer.v1.tar+gzip",
)
_DOCKER = _MediaTypes(
    "application/vnd.docker.distribution.manifest.v2+json",
    "application/vnd.docker.container.image.v1+json",
    "application/vnd.docker.image.rootfs.diff.tar.gzip",
)


class AppendedImage(Frozen):
    """An image made by adding one layer to another, without a build.

    Attributes:
        archive: The input for `docker load` and `ctr images import`.
        node_id: The image id under which KIND nodes will list the image.
        diff_id, layer: The digest of the new layer's uncompressed content, and the descriptor of its blob.
        needs: The digests of the base image's blobs, which the archive omits and its receiver must have.
    """

    archive: bytes
    node_id: str
    diff_id: str
    layer: Descriptor
    needs: frozenset[str]


def append_layer(
    reference: str,
    inspected: Mapping[str, Any],
    base: Sequence[Descriptor],
    entries: Sequence[LayerEntry],
    now: float,
) -> AppendedImage:
    """Return a new image that consists of an existing one plus a layer with *entries*.

    Args:
        inspected: The existing image, as `docker image inspect` prints it.
        base: The OCI descriptors of the existing image's layers.
    """
    types = _OCI if base[0]["mediaType"].startswith("application/vnd.oci.") else _DOCKER
    content = layer_archive(entries, now)
    diff_id = _digest(content)
    layer = gzip.compress(content, 1, mtime=0)
    config = _config(inspected, diff_id, now)
    layers = [*base, _describe(types.layer, layer)]
    manifest = _json(
        {
            "schemaVersion": 2,
            "mediaType": types.manifest,
            "config": _describe(types.config, config),
            "layers": layers,
        }
    )
    name = qualify(reference)
    named = {**_describe(types.manifest, manifest), "annotations": {"io.containerd.image.name": name}}
    for_classic_store = {
        "Config": blob_path(_digest(config)),
        "RepoTags": [name],
        "Layers": [blob_path(one["digest"]) for one in layers],
    }
    files = {blob_path(_digest(blob)): blob for blob in (layer, config, manifest)}
    files["oci-layout"] = _json({"imageLayoutVersion": "1.0.0"})
    files["index.json"] = _json({"schemaVersion": 2, "manifests": [named]})
    files["manifest.json"] = _json([for_classic_store])
    needs = frozenset(one["digest"] for one in base)
    return AppendedImage(_archive(files), _digest(config), diff_id, layers[-1], needs)


def _config(inspected: Mapping[str, Any], diff_id: str, now: float) -> bytes:
    config = {
        "architecture": inspected["Architecture"],
        "os": inspected["Os"],
        "created": datetime.fromtimestamp(now, UTC).isoformat(),
        "config": inspected["Config"],
        "rootfs": {"type": "layers", "diff_ids": [*inspected["RootFS"]["Layers"], diff_id]},
    }
    if inspected.get("Variant"):
        config["variant"] = inspected["Variant"]
    return _json(config)


def layer_archive(entries: Sequence[LayerEntry], now: float) -> bytes:
    out = io.BytesIO()
    with tarfile.open(fileobj=out, mode="w") as archive:
        for entry in entries:
            member = tarfile.TarInfo(entry.path.lstrip("/"))
            member.type = tarfile.DIRTYPE if entry.file.is_directory else tarfile.REGTYPE
            member.mode = entry.file.mode
            member.uid = entry.file.uid
            member.gid = entry.file.gid
            member.mtime = int(now)
            member.size = len(entry.content)
            archive.addfile(member, io.BytesIO(entry.content))
    return out.getvalue()


def _archive(files: Mapping[str, bytes]) -> bytes:
    out = io.BytesIO()
    with tarfile.open(fileobj=out, mode="w") as archive:
        for name, content in files.items():
            member = tarfile.TarInfo(name)
            member.size = len(content)
            archive.addfile(member, io.BytesIO(content))
    return out.getvalue()


def _describe(media_type: str, blob: bytes) -> Descriptor:
    return {"mediaType": media_type, "digest": _digest(blob), "size": len(blob)}


def _json(value: object) -> bytes:
    return json.dumps(value, separators=(",", ":")).encode()


def _digest(content: bytes) -> str:
    return f"sha256:{hashlib.sha256(content).hexdigest()}"
