"""Rewrite an archive from `docker save` without the layers that a KIND node already has.

containerd accepts an OCI archive without the blobs that are in its content store, but needs every layer of an
archive in Docker's older format. That format, which Podman and Docker before 25 write, is converted.
"""

import hashlib
import io
import json
import tarfile
from collections.abc import Callable, Collection, Iterable
from typing import IO, Any, TypedDict

from forge.spec.images import qualify

_MANIFEST = "application/vnd.docker.distribution.manifest.v2+json"
_CONFIG = "application/vnd.docker.container.image.v1+json"
_LAYER = "application/vnd.docker.image.rootfs.diff.tar"
_BLOBS = "blobs/sha256/"

type _Files = dict[str, tarfile.TarInfo | bytes]
"""The files of an OCI archive by path. Each is a member of the `docker save` archive, or new bytes."""


class Descriptor(TypedDict):
    """An OCI descriptor: the media type, digest and size by which a manifest refers to a blob."""

    mediaType: str
    digest: str
    size: int


class SavedImage:
    """The archive from `docker save`, which can be rewritten without the layers that a KIND node has.

    *new_file* opens a temporary file for each rewritten archive. The class is not thread-safe.
    """

    def __init__(self, whole: IO[bytes], new_file: Callable[[], IO[bytes]]) -> None:
        self.whole = whole
        self._new_file = new_file
        self._parts: dict[frozenset[str], IO[bytes]] = {}

    def without(self, digests: Collection[str]) -> IO[bytes]:
        """Return the image's archive without the blobs that have these *digests*.

        The whole archive is returned if it has none of them, or if its format is not understood.
        """
        self.whole.seek(0)
        try:
            with tarfile.open(fileobj=self.whole, mode="r:") as saved:
                files = _oci_files(saved)
                omitted = frozenset(files.keys() & map(blob_path, digests))
                if omitted and omitted not in self._parts:
                    self._parts[omitted] = self._write(saved, files, sorted(files.keys() - omitted))
        except tarfile.TarError, LookupError, ValueError, TypeError:
            return self.whole
        return self._parts.get(omitted, self.whole)

    def layers(self) -> dict[str, Descriptor]:
        """Return the OCI descriptor of each layer in the archive, by the layer's diff id.

        A diff id is the digest of a layer's uncompressed content. The result is empty if the archive's format
        is not understood.
        """
        self.whole.seek(0)
        try:
            with tarfile.open(fileobj=self.whole, mode="r:") as saved:
                return _layers(saved, _oci_files(saved), "index.json")
        except tarfile.TarError, LookupError, ValueError, TypeError:
            return {}

    def _write(self, saved: tarfile.TarFile, files: _Files, paths: Iterable[str]) -> IO[bytes]:
        file = self._new_file()
        with tarfile.open(fileobj=file, mode="w") as out:
            for path in paths:
                content, entry = files[path], tarfile.TarInfo(path)
                entry.size = _size(content)
                out.addfile(
                    entry, io.BytesIO(content) if isinstance(content, bytes) else _open(saved, content)
                )
        file.flush()
        return file


def _oci_files(saved: tarfile.TarFile) -> _Files:
    members: _Files = {member.name: member for member in saved if member.isfile()}
    if "oci-layout" in members:
        return members
    (image,) = json.load(_open(saved, "manifest.json"))
    config = _open(saved, image["Config"]).read()
    files: _Files = {blob_path(_digest(config)): config}
    digests = json.loads(config)["rootfs"]["diff_ids"]  # saved layers are not compressed
    for digest, name in zip(digests, image["Layers"], strict=True):
        if name in members:  # a repeated layer is a link to the first
            files[blob_path(digest)] = members[name]

    def describe(media_type: str, digest: str) -> dict[str, Any]:
        return {"mediaType": media_type, "digest": digest, "size": _size(files[blob_path(digest)])}

    layers = [describe(_LAYER, digest) for digest in digests]
    manifest = _json(mediaType=_MANIFEST, config=describe(_CONFIG, _digest(config)), layers=layers)
    files[blob_path(_digest(manifest))] = manifest
    named = [
        describe(_MANIFEST, _digest(manifest)) | {"annotations": {"io.containerd.image.name": qualify(tag)}}
        for tag in image["RepoTags"]
    ]
    return files | {"oci-layout": b'{"imageLayoutVersion":"1.0.0"}', "index.json": _json(manifests=named)}


def _layers(saved: tarfile.TarFile, files: _Files, path: str) -> dict[str, Descriptor]:
    """Return the OCI descriptors, by diff id, of the layers of the manifest or index at *path*.

    For an index, the manifests that the archive lacks are skipped.
    """
    document = _document(saved, files[path])
    found: dict[str, Descriptor] = {}
    if "config" in document:
        config = _document(saved, files[blob_path(document["config"]["digest"])])
        for diff_id, layer in zip(config["rootfs"]["diff_ids"], document["layers"], strict=True):
            found[diff_id] = Descriptor(
                mediaType=layer["mediaType"], digest=layer["digest"], size=layer["size"]
            )
    for manifest in document.get("manifests", ()):
        if blob_path(manifest["digest"]) in files:
            found |= _layers(saved, files, blob_path(manifest["digest"]))
    return found


def _document(saved: tarfile.TarFile, content: tarfile.TarInfo | bytes) -> Any:
    return json.loads(content if isinstance(content, bytes) else _open(saved, content).read())


def _open(saved: tarfile.TarFile, member: tarfile.TarInfo | str) -> IO[bytes]:
    if (file := saved.extractfile(member)) is None:
        raise KeyError(member)
    return file


def _json(**fields: object) -> bytes:
    """Encode a manifest or index with `schemaVersion` 2 as compact JSON.

    Compact JSON gives a manifest the same digest as containerd's own conversion does.
    """
    return json.dumps({"schemaVersion": 2, **fields}, separators=(",", ":")).encode()


def _size(content: tarfile.TarInfo | bytes) -> int:
    return len(content) if isinstance(content, bytes) else content.size


def _digest(content: bytes) -> str:
    return f"sha256:{hashlib.sha256(content).hexdigest()}"


def blob_path(digest: str) -> str:
    return _BLOBS + digest.removeprefix("sha256:")
