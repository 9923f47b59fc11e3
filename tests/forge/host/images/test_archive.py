"""Saved images without the layers that a node has."""

import hashlib
import io
import json
import tarfile

import pytest

from forge.host.images.archive import SavedImage
from tests.kit.images import tar

BASE, TOP = b"base layer", b"top layer"


def digest(content):
    return f"sha256:{hashlib.sha256(content).hexdigest()}"


def path(content_digest):
    return "blobs/" + content_digest.replace(":", "/")


def files_of(file):
    file.seek(0)
    with tarfile.open(fileobj=file) as archive:
        return {member.name: archive.extractfile(member).read() for member in archive if member.isfile()}


def older_format(tags=("app:1",)):
    """The third layer repeats the first, and has no file of its own."""
    config = json.dumps({"rootfs": {"diff_ids": [digest(BASE), digest(TOP), digest(BASE)]}}).encode()
    image = {"Config": "c.json", "RepoTags": tags, "Layers": ["a/layer.tar", "b/layer.tar", "c/layer.tar"]}
    return tar(
        {
            "manifest.json": json.dumps([image]).encode(),
            "c.json": config,
            "a/layer.tar": BASE,
            "b/layer.tar": TOP,
        }
    )


def saved(content):
    return SavedImage(io.BytesIO(content), io.BytesIO)


def test_the_older_format_is_converted():
    files = files_of(saved(older_format()).without({digest(BASE)}))
    (named,) = json.loads(files["index.json"])["manifests"]
    manifest = json.loads(files[path(named["digest"])])
    assert named["annotations"] == {"io.containerd.image.name": "docker.io/library/app:1"}
    assert [(one["digest"], one["size"]) for one in manifest["layers"]] == [
        (digest(b), len(b)) for b in (BASE, TOP, BASE)
    ]
    assert digest(files[path(manifest["config"]["digest"])]) == manifest["config"]["digest"]
    assert (path(digest(BASE)) in files, files[path(digest(TOP))]) == (False, TOP)


def test_an_oci_archive_only_loses_blobs():
    kept = {"oci-layout": b"{}", "index.json": b"{}", path(digest(TOP)): TOP}
    assert files_of(saved(tar(kept | {path(digest(BASE)): BASE})).without({digest(BASE)})) == kept


def test_nodes_with_the_same_layers_share_an_archive():
    image = saved(older_format())
    assert image.without({digest(BASE)}) is image.without({digest(BASE), digest(b"other")}) is not image.whole


@pytest.mark.parametrize(
    ("content", "held"),
    [
        pytest.param(older_format(), b"other", id="the node has none of it"),
        pytest.param(older_format(tags=None), BASE, id="it has no tag"),
        pytest.param(tar({"manifest.json": b"[]"}), BASE, id="it has no image"),
        pytest.param(b"not an archive", BASE, id="it is not an archive"),
    ],
)
def test_the_whole_archive_is_sent(content, held):
    image = saved(content)
    assert image.without({digest(held)}) is image.whole
