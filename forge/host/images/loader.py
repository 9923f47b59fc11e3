"""Build a lab's images, push them to registries, and load them into KIND nodes.

An image is saved once per command, to an unnamed file that all clusters share and no crash leaves behind.
Each node then imports the layers that it lacks, all in parallel, and the result is verified. With a local
registry, the image is pushed once instead and the nodes pull it.

After a live update, the nodes get the same one-layer archive as the engine, provided that they have the
image's other layers. An image is not saved for nodes that already have the engine's version of it, as from a
cached node image.
"""

import os
import tempfile
import threading
import weakref
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from concurrent.futures import Future, wait
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import IO

from forge.errors import ForgeError, Interrupted, OperationFailed, UsageError
from forge.host import command
from forge.host.clusters.kind import nodes
from forge.host.clusters.kind.nodes import Node
from forge.host.clusters.state_files import ClusterDirectory
from forge.host.clusters.targets import nodes_missing
from forge.host.engine import Engine, EngineError
from forge.host.images import image_files, image_list, kind_nodes, mirrors, node_image
from forge.host.images.append import AppendedImage
from forge.host.images.archive import SavedImage
from forge.host.images.builder import ImageBuilder
from forge.host.images.kind_nodes import NodeStore
from forge.host.images.no_images import EmbeddedImages
from forge.host.images.push import push_image
from forge.host.images.records import ImageRecords
from forge.plan.images.node_images import tag_for
from forge.plan.interfaces.clusters import Images
from forge.plan.interfaces.progress import Cancel, Progress
from forge.plan.resources import ClusterResource, Driver, ImageResource, RegistryRoute
from forge.plan.restarts.live_update import ImageHistory
from forge.plan.restarts.patch_layer import LayerEntry
from forge.plan.values import Owner
from forge.spec.images import qualify
from forge.threads import CANCEL_POLL_S, SharedCalls, all_at_once, in_background, meanwhile


def open_images(runtime: str, state_dir: Path, socket: str | None = None) -> Images:
    """Return the object that builds images and loads them into clusters on the given *runtime*.

    *socket* is the path of a unix socket that overrides DOCKER_HOST.
    """
    if runtime == "embedded":
        return EmbeddedImages()
    return EngineImages(state_dir.absolute(), Engine(runtime, socket))


class EngineImages:
    def __init__(self, state_dir: Path, engine: Engine) -> None:
        self._state_dir = state_dir
        self._cache = state_dir / "cache"
        self._engine = engine
        self._records = ImageRecords(self._cache)
        self._builder = ImageBuilder(engine, self._records, self._saved)
        self._archives: dict[tuple[str, str], SavedImage] = {}
        self._after_layer: dict[tuple[str, ...], dict[Node, NodeStore]] = {}
        """The image store of each node after the last live update, by image reference and cluster names."""
        self._begun: dict[tuple[str, ...], Future[tuple[object, str]]] = {}
        """The loads of `begin_load`, by the same key. Each gives its `_inputs` and its result."""
        self._cached_nodes: set[str] = set()
        self._pushed: set[tuple[str, str]] = set()
        self._open_files = ExitStack()
        weakref.finalize(self, self._open_files.close)
        self._lock = threading.Lock()
        self._node_locks: dict[str, threading.Lock] = {}
        # A plan observes all clusters at once, and each would ask the engine the same questions.
        self._image_ids = SharedCalls(engine.image_ids)

    def build(self, wanted: ImageResource, owner: Owner, progress: Progress, cancel: Cancel) -> str:
        image_id = self._builder.build(wanted, owner, progress, cancel)
        if wanted.build is not None:
            self._records.set_inputs(wanted.reference, wanted.build.inputs)
        return image_id

    def changed_inputs(self, wanted: ImageResource) -> Sequence[str]:
        return self._records.changed_inputs(wanted.reference, wanted.build.inputs) if wanted.build else ()

    def digest_below(self, image_id: str, path: str, owner: Owner) -> str:
        return image_files.digest_below(self._engine, image_id, path, owner)

    def next_layer(self, wanted: ImageResource, owner: Owner) -> Sequence[LayerEntry]:
        return self._builder.next_layer(wanted, owner)

    def has_new_parent(self, wanted: ImageResource) -> bool:
        return self._builder.has_new_parent(wanted)

    def note_parents(self, wanted: ImageResource) -> None:
        self._builder.note_parents(wanted)

    def history(self, reference: str) -> ImageHistory | None:
        return self._records.history(reference)

    def on_nodes(self, cluster: ClusterResource, references: Collection[str]) -> Mapping[str, str]:
        if cluster.driver is not Driver.KIND or not references:
            return {}
        with meanwhile(lambda: self._image_ids(tuple(references))) as in_engine:
            running = [node for node in self._nodes((cluster,)) if node.running]
            listings = _on_each(running, lambda node: kind_nodes.list_images(self._engine, node)).values()
        current = {}
        for reference in references:
            node_id = kind_nodes.common_id(listings, reference)
            if node_id is not None and self._is_current(node_id, in_engine.result().get(reference)):
                current[reference] = node_id
        return current

    def begin_load(self, reference: str, cluster: ClusterResource, cancel: Cancel) -> None:
        def load() -> tuple[object, str]:
            inputs = self._inputs(reference, [cluster])
            return inputs, self._load(reference, [cluster], lambda _: None, cancel, None)

        self._begun[reference, cluster.full_name] = in_background(load)

    def load(
        self,
        reference: str,
        clusters: Sequence[ClusterResource],
        progress: Progress,
        cancel: Cancel,
        via: RegistryRoute | None = None,
    ) -> str:
        begun = self._begun.pop((reference, *(cluster.full_name for cluster in clusters)), None)
        if begun is not None:
            progress("loading since the nodes started")
            while not wait([begun], CANCEL_POLL_S).done:
                if cancel.is_set():
                    raise _interrupted(reference)
            # A failure is not raised, because the nodes may only have been too busy starting.
            if begun.exception() is None and begun.result()[0] == self._inputs(reference, clusters):
                return begun.result()[1]
        return self._load(reference, clusters, progress, cancel, via)

    def _inputs(self, reference: str, clusters: Sequence[ClusterResource]) -> object:
        """Return the ids of the engine's image and of the nodes, for which a load's result holds."""
        return self._engine.image_id(reference), [node.id for node in self._nodes(clusters)]

    def _load(
        self,
        reference: str,
        clusters: Sequence[ClusterResource],
        progress: Progress,
        cancel: Cancel,
        via: RegistryRoute | None,
    ) -> str:
        engine = self._engine
        image_id = (
            self._require_id(reference) if via is None else self.push(reference, via.push, progress, cancel)
        )
        appended = self._builder.appended.get(image_id)
        place = (reference, *(cluster.full_name for cluster in clusters))
        stores = self._after_layer.pop(place, None)
        if stores is None or appended is None:
            stores = _on_each(self._nodes(clusters), lambda node: kind_nodes.inspect(engine, node))
        if not stores:
            raise _no_nodes(clusters[0])
        listings = {node: store.images for node, store in stores.items()}
        for label in {node.cached_images for node in stores}:
            self._records.add_label(label)
        current = {image_id, self._records.node_id(image_id)}
        if stale := {n: s for n, s in stores.items() if s.images.get(qualify(reference)) not in current}:
            if via is None:
                loaded = self._import(reference, image_id, stale, progress, cancel)
            else:
                progress(f"pulling into {_count(stale)}")
                loaded = self._on_each_alone(
                    stale,
                    lambda n: kind_nodes.pull(engine, n, stale[n].snapshotter, via.pull, reference, cancel),
                )
            listings |= _on_each(
                tuple(stale),
                lambda n: image_list.settled(engine, n, reference, stale[n].images, loaded[n], cancel),
            )
            if cancel.is_set():
                raise _interrupted(reference)
        node_id = self._verify(reference, image_id, listings)
        if appended is not None:
            blobs = appended.needs | {appended.layer["digest"]}
            self._after_layer[place] = {
                node: replace(store, images=listings[node], blobs=blobs) for node, store in stores.items()
            }
        return node_id

    def push(self, reference: str, destination: str, progress: Progress, cancel: Cancel) -> str:
        image_id = self._require_id(reference)
        with self._exclusive(reference, cancel):
            if (destination, image_id) not in self._pushed:
                push_image(self._engine, reference, destination, progress, cancel)
                self._pushed.add((destination, image_id))
        return image_id

    def set_mirrors(self, cluster: ClusterResource, hosts: Mapping[str, str], progress: Progress) -> None:
        _on_each(self._nodes((cluster,)), lambda node: mirrors.configure(self._engine, node, hosts, progress))

    def cache_node_image(self, cluster: ClusterResource, progress: Progress, cancel: Cancel) -> str:
        if self._engine.is_podman:
            raise node_image.cannot_cache("Forge makes them with Docker only")
        base_id = node_image.base_of(self._engine, cluster)
        if base_id is None:
            raise node_image.cannot_cache(f"the node image of cluster {cluster.name!r} is not in the engine")
        tag = tag_for(base_id, cluster.loads)
        if tag in self._cached_nodes:  # for another cluster with the same images
            return tag
        image_ids = []
        archives = {}
        layers = {}
        for reference in cluster.loads:
            image_id = self._engine.image_id(reference)
            if image_id is None:
                raise node_image.cannot_cache(f"the engine does not have {reference} yet; run `up` first")
            progress(f"saving {reference}")
            saved = self._saved(reference, image_id, lambda _: None, cancel)
            image_ids.append(image_id)
            archives[reference] = saved.whole
            layers.update(saved.layers())
        label = self._records.as_label(image_ids, layers)
        node_image.build(self._engine, base_id, archives, label, progress, cancel)
        self._cached_nodes.add(tag)
        return tag

    def _require_id(self, reference: str) -> str:
        if image_id := self._engine.image_id(reference):
            return image_id
        raise _not_in_engine(reference)

    def _import(
        self,
        reference: str,
        image_id: str,
        stale: Mapping[Node, NodeStore],
        progress: Progress,
        cancel: Cancel,
    ) -> dict[Node, dict[str, str]]:
        appended = self._builder.appended.get(image_id)
        if appended is not None and all(appended.needs <= store.blobs for store in stale.values()):
            with suppress(OperationFailed):  # a node may have deleted a layer since it was listed
                return self._import_layer(reference, appended, stale, progress, cancel)
        saved = self._saved(reference, image_id, progress, cancel)
        with self._exclusive(reference, cancel):
            # The rewritten archive names an image by its tags.
            files = {n: saved.without(() if "@" in reference else s.blobs) for n, s in stale.items()}
        size = max(os.fstat(file.fileno()).st_size for file in files.values())
        progress(f"loading {_megabytes(size)} into {_count(stale)}")

        def import_into(node: Node) -> dict[str, str]:
            send = partial(kind_nodes.import_archive, self._engine, node, stale[node].snapshotter, reference)
            if files[node] is not saved.whole:
                with suppress(OperationFailed):  # the node may have deleted a layer since it was listed
                    return send(files[node], cancel)
                progress(f"loading the whole image into {node.name}")
            return send(saved.whole, cancel)

        return self._on_each_alone(stale, import_into)

    def _import_layer(
        self,
        reference: str,
        appended: AppendedImage,
        stale: Mapping[Node, NodeStore],
        progress: Progress,
        cancel: Cancel,
    ) -> dict[Node, dict[str, str]]:
        progress(f"loading one layer into {_count(stale)}")
        file = self._new_file()
        file.write(appended.archive)
        file.flush()

        def import_into(node: Node) -> dict[str, str]:
            snapshotter = stale[node].snapshotter
            return kind_nodes.import_archive(self._engine, node, snapshotter, reference, file, cancel)

        return self._on_each_alone(stale, import_into)

    def _saved(self, reference: str, image_id: str, progress: Progress, cancel: Cancel) -> SavedImage:
        with self._exclusive(reference, cancel):
            if (reference, image_id) not in self._archives:
                for earlier in [key for key in self._archives if key[0] == reference]:
                    self._archives.pop(earlier).whole.close()  # `up --watch` would keep every version
                progress("saving the image")
                saved = SavedImage(self._save(reference, cancel), self._new_file)
                self._archives[reference, image_id] = saved
                if self._records.history(reference) is not None:
                    self._records.add_layers(saved.layers())  # so that a live update need not save it
            return self._archives[reference, image_id]

    def _on_each_alone[T](self, targets: Collection[Node], action: Callable[[Node], T]) -> dict[Node, T]:
        """Run *action* on all nodes in parallel, but only one such action at a time on each node.

        Concurrent imports of one image into a node fail with "already exists".
        """

        def locked(node: Node) -> T:
            with self._node_locks.setdefault(node.id, threading.Lock()):
                return action(node)

        return _on_each(tuple(targets), locked)

    def _is_current(self, node_id: str, image_id: str | None) -> bool:
        """Whether the image that KIND nodes list as *node_id* is the same as the engine's image *image_id*.

        *image_id* is None if the engine does not have the image. The nodes' copy then counts as current.
        """
        return image_id is None or node_id in (image_id, self._records.node_id(image_id))

    def _nodes(self, clusters: Sequence[ClusterResource]) -> list[Node]:
        """Return the node containers of the lab's KIND clusters, without kind's load balancers."""
        found: list[Node] = []
        for cluster in clusters:
            if cluster.driver is Driver.EXISTING:  # only `cluster load-image` names one
                found += nodes.named(self._engine, cluster.full_name)
            else:
                found += nodes.created_in(self._engine, ClusterDirectory(self._state_dir, cluster.name))
        return [node for node in found if node.role != "external-load-balancer"]

    @contextmanager
    def _exclusive(self, reference: str, cancel: Cancel) -> Iterator[None]:
        """Hold the lock that lets only one thread at a time save or push any image.

        *reference* is used only in the Interrupted error, which is raised if the wait is cancelled.
        """
        while not self._lock.acquire(timeout=0.1):
            if cancel.is_set():
                raise _interrupted(reference)
        try:
            yield
        finally:
            self._lock.release()

    def _new_file(self) -> IO[bytes]:
        self._cache.mkdir(mode=0o700, parents=True, exist_ok=True)
        return self._open_files.enter_context(tempfile.TemporaryFile(dir=self._cache))

    def _save(self, reference: str, cancel: Cancel) -> IO[bytes]:
        engine, name = self._engine, qualify(reference)
        if engine.is_podman and "@" not in name:  # nodes would not find an image under localhost/
            engine.ask(f"tag image {reference!r}", lambda docker: docker.image.tag(reference, name))
        file = self._new_file()
        with command.start(engine.argv("save", name), stdout=file) as running:
            output = running.output(cancel)
        if output.code == 0:
            return file
        file.close()
        if output.code is None:
            raise _interrupted(reference)
        error = EngineError(output.err)
        if isinstance(disconnected := engine.classify(error), ForgeError):
            raise disconnected
        raise OperationFailed(
            "FG0712",
            f"image {reference!r} cannot be saved",
            why=error.reason,
            hint=f"check that `{engine.runtime} save` works for it",
            changed=False,
        )

    def _verify(self, reference: str, image_id: str, listings: Mapping[Node, Mapping[str, str]]) -> str:
        """Check that all nodes have the engine's version of an image, and return the id that they list.

        If the engine's ids differ from containerd's by design, the nodes only have to agree with each other,
        and their id is recorded. Raises OperationFailed FG0713.
        """
        first = next(iter(listings))
        node_id = kind_nodes.common_id(listings.values(), reference)
        if node_id is None:
            raise kind_nodes.cannot_load(reference, first, "the nodes have different images under that name")
        if node_id not in (image_id, self._records.node_id(image_id)):
            if not self._ids_may_differ():
                why = f"the node has {node_id}, but the engine has {image_id}"
                raise kind_nodes.cannot_load(reference, first, why)
            self._records.set_node_id(image_id, node_id)
        return node_id

    def _ids_may_differ(self) -> bool:
        """Return whether nodes may list an image under a different id than the engine does.

        Docker's containerd store uses manifest digests as ids, and Podman may convert an image on save.
        """
        return self._engine.is_podman or "io.containerd.snapshotter" in self._engine.info("{{.DriverStatus}}")


def _on_each[T](targets: Sequence[Node], action: Callable[[Node], T]) -> dict[Node, T]:
    return all_at_once(action, targets)


def _megabytes(size: int) -> str:
    return "under 1 MB" if size < 1e6 else f"{size / 1e6:.0f} MB"


def _count(targets: Collection[Node]) -> str:
    return f"{len(targets)} nodes" if len(targets) > 1 else "1 node"


def _no_nodes(cluster: ClusterResource) -> ForgeError:
    if cluster.driver is not Driver.EXISTING:
        return nodes_missing(cluster.name)
    return UsageError(
        "FG0719",
        "cannot load an image into a cluster that Forge did not create",
        why=f"cluster {cluster.name!r} has driver: existing",
        hint="push the image to a registry that it can pull from, or use `kind load docker-image`",
        changed=False,
    )


def _not_in_engine(reference: str) -> OperationFailed:
    return OperationFailed(
        "FG0712",
        f"image {reference!r} cannot be loaded into clusters",
        why="the engine does not have it",
        hint="pull it first, or build it with spec.images[].build",
        changed=False,
    )


def _interrupted(reference: str) -> Interrupted:
    return Interrupted("FG0720", f"loading image {reference!r} was interrupted", signal_number=2)
