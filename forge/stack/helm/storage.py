"""Read the objects of a Helm release, and edit the release record that helm keeps in a Secret."""

import gzip
import json
import re
from base64 import b64decode, b64encode
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress

from forge.errors import OperationFailed
from forge.plan.objects import Chart, HelmRelease, Object, ObjectRef
from forge.stack.manifests import read

_DOCUMENT_START = re.compile(r"^(?=---\s*$)", re.MULTILINE)
_FILE_START = re.compile(r"^(?=---\n# Source: )", re.MULTILINE)
_CRD_FILE = re.compile(r"---\n# Source: [^/\n]+(/charts/[^/\n]+)*/crds/")
_RECORD_NAME = re.compile(r"sh\.helm\.release\.v1\.(.+)\.v\d+")


def record_ref(release: Object) -> ObjectRef:
    """Return a reference to the Secret in which helm stores a release's revision.

    *release* is the parsed output of `helm status -o json`.
    """
    name = f"sh.helm.release.v1.{release['name']}.v{release['version']}"
    return ObjectRef("v1", "Secret", release["namespace"], name)


def last_revisions(refs: Sequence[ObjectRef]) -> dict[HelmRelease, list[ObjectRef]]:
    """Split a step's recorded objects by Helm release. Each list starts with the release's own Secret.

    A step records the Secret of a release's revision, and then that revision's objects.
    """
    revisions: dict[HelmRelease, list[ObjectRef]] = {}
    revision: list[ObjectRef] = []
    for ref in refs:
        record = _RECORD_NAME.fullmatch(ref.name)
        if record and ref.kind == "Secret":
            revision = []
            revisions[HelmRelease(ref.namespace, record[1])] = revision
        revision.append(ref)
    return revisions


def release_objects(release: Object) -> Iterator[ObjectRef]:
    """Yield the release's objects, except hooks. Cluster-scoped ones get the release's namespace too."""
    yield from _refs(release.get("manifest") or "", release.get("namespace", ""))


def chart_objects(manifest: str) -> Iterator[Object]:
    """Yield the objects in helm's output, except those that cannot be tracked, as with generateName."""
    for text in _DOCUMENT_START.split(manifest):
        with suppress(OperationFailed):
            yield from (document.object for document in read([("release", text.encode())]))


def split_crds(output: str, namespace: str) -> Chart:
    """Parse the output of `helm template --include-crds`."""
    chart = Chart([], [])
    for text in _FILE_START.split(output):
        (chart.crds if _CRD_FILE.match(text) else chart.objects).extend(located_objects(text, namespace))
    return chart


def located_objects(manifest: str, namespace: str) -> Iterator[Object]:
    """Yield the objects in helm's YAML output, giving *namespace* to those that have none."""
    for one in chart_objects(manifest):
        yield {
            **one,
            "metadata": {**one["metadata"], "namespace": one["metadata"].get("namespace") or namespace},
        }


def decode(record: str) -> Object:
    """Decode a Helm release record, which is the `release` entry of the Secret that stores a revision."""
    return dict(json.loads(gzip.decompress(b64decode(b64decode(record)))))


def hook_programs(record: str, events: tuple[str, ...] = ("-upgrade",)) -> list[Object]:
    """Return a Helm release's hook Jobs and Pods whose events end with one of *events*, such as `-upgrade`.

    *record* is the encoded `release` entry of the Secret that stores a revision.
    """
    objects: list[Object] = []
    for hook in decode(record).get("hooks") or ():
        runs_then = any(event.endswith(events) for event in hook.get("events") or ())
        if runs_then and hook.get("kind") in ("Job", "Pod"):
            objects.extend(chart_objects(hook["manifest"]))
    return objects


def without_objects(record: str, refs: Collection[ObjectRef]) -> str:
    """Return an encoded Helm release record without these objects, so that helm does not delete them."""
    release = decode(record)
    texts = _DOCUMENT_START.split(release.get("manifest") or "")
    release["manifest"] = "".join(t for t in texts if set(refs).isdisjoint(_refs(t, release["namespace"])))
    return _encode(release)


def with_status(record: str, status: str) -> str:
    release = decode(record)
    return _encode({**release, "info": {**release["info"], "status": status}})


def _encode(release: Object) -> str:
    return b64encode(b64encode(gzip.compress(json.dumps(release).encode()))).decode()


def _refs(text: str, namespace: str) -> list[ObjectRef]:
    return [ObjectRef.of(one, namespace) for one in chart_objects(text)]
