"""Read the files of an image through a container that never starts, so the image needs no shell."""

import hashlib
import os
import posixpath
import secrets
import tarfile
from collections.abc import Collection

from forge.host import command
from forge.host.engine import Engine, EngineError, containers, errors, labels
from forge.plan.restarts.patch_layer import ImageFile, parents
from forge.plan.values import Key, Owner
from forge.threads import parallel_map

_MISSING = ("Could not find the file", "No such container:path")


def read(engine: Engine, image_id: str, trees: Collection[str], owner: Owner) -> dict[str, ImageFile]:
    """Return the mode, owner and digest of each file below the paths *trees* in an image, by path.

    The directories above those paths are included. Raises EngineError.
    """
    # With the labels of a service, `up` or `down` removes a container that a killed run has left.
    key = Key("service", f"image-reader-{secrets.token_hex(4)}")
    flags = [f"--label={name}={value}" for name, value in labels.resource_labels(key, owner, "").items()]
    container = engine.run("container", "create", *flags, "--network=none", "--entrypoint=none", image_id)
    above = {parent for tree in trees for parent in parents(tree)}
    found: dict[str, ImageFile] = {}
    try:
        copies = [(path, False) for path in above] + [(path, True) for path in trees]
        for part in parallel_map(lambda one: _copy(engine, container, one[0], whole=one[1]), copies):
            found |= part
    finally:
        containers.force_remove(engine, container)
    return found


def digest_below(engine: Engine, image_id: str, path: str, owner: Owner) -> str:
    """Return a digest of the names and contents of an image's files below a path. Raises OperationFailed."""
    try:
        files = read(engine, image_id, [path], owner)
    except EngineError as error:
        raise errors.operation_failed(f"cannot read {path} in the image {image_id}", error) from None
    # Bytecode holds the time of its source, and so differs after each install.
    rows = [(name, file.digest) for name, file in files.items() if file.digest and not name.endswith(".pyc")]
    return hashlib.sha256(ascii(sorted(rows)).encode()).hexdigest()


def _copy(engine: Engine, container: str, path: str, *, whole: bool) -> dict[str, ImageFile]:
    """Return the mode, owner and digest of the files at *path* in a container, by path, using `docker cp`.

    If *whole* is false, only *path* itself is described, and nothing below it. A missing path gives an empty
    dict.
    """
    found: dict[str, ImageFile] = {}
    argv = engine.argv("container", "cp", f"{container}:{path}", "-")
    reader, writer = os.pipe()
    with (
        os.fdopen(reader, "rb") as stream,
        os.fdopen(writer, "wb") as sink,
        command.start(argv, stdout=sink) as running,
    ):
        sink.close()
        if not stream.peek(1):
            error = EngineError(running.output().err)
            if any(words in error.message for words in _MISSING):
                return found
            raise error
        with tarfile.open(fileobj=stream, mode="r|") as archive:
            for member in archive:
                place = posixpath.normpath(posixpath.join(posixpath.dirname(path), member.name))
                found[place] = _describe(archive, member)
                if not whole:
                    break
    return found


def _describe(archive: tarfile.TarFile, member: tarfile.TarInfo) -> ImageFile:
    content = archive.extractfile(member) if member.isfile() else None
    digest = hashlib.sha256()
    while content is not None and (chunk := content.read(2**20)):
        digest.update(chunk)
    hexdigest = "" if content is None else digest.hexdigest()
    return ImageFile(member.isdir(), member.mode, member.uid, member.gid, hexdigest)
