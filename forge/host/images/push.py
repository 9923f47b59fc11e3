"""Push images with the engine's client, which has the user's registry logins."""

import re
from contextlib import suppress

from forge.errors import Interrupted, OperationFailed
from forge.host import command
from forge.host.engine import Engine, EngineError
from forge.plan.interfaces.progress import Cancel, Progress
from forge.spec.images import qualify

_LOOPBACK = re.compile(r"(localhost|127\.0\.0\.1)(:\d+)?/")


def push_image(engine: Engine, reference: str, destination: str, progress: Progress, cancel: Cancel) -> None:
    """Push an image to a registry as *destination*. Raises OperationFailed FG0852, or Interrupted."""
    progress(f"pushing to {destination}")
    name = qualify(destination)
    # The lab's registry speaks plain HTTP on loopback. Docker allows that by default, but Podman needs this
    # flag.
    flags = ["--tls-verify=false"] if engine.is_podman and _LOOPBACK.match(name) else []
    is_temporary = engine.image_id(name) is None
    try:
        engine.call(lambda docker: docker.image.tag(reference, name))
    except EngineError as error:
        raise _cannot_push(engine, reference, name, error.reason) from None
    try:
        with command.start(engine.argv("push", "--quiet", *flags, "--", name)) as running:
            output = running.output(cancel)
    finally:
        # A tag that was added only for the push would keep this version of the image from being pruned.
        if is_temporary:
            with suppress(EngineError):
                engine.call(lambda docker: docker.image.remove(name))
    if output.code is None:
        raise Interrupted("FG0720", f"pushing image {reference!r} was interrupted", signal_number=2)
    if output.code:
        raise _cannot_push(
            engine, reference, name, EngineError(output.err).reason or f"exit code {output.code}"
        )


def _cannot_push(engine: Engine, reference: str, name: str, why: str) -> OperationFailed:
    registry = name.partition("/")[0]
    hint = (
        f"check that the registry is reachable; if it needs a login, run `{engine.runtime} login {registry}`"
    )
    if "HTTP response to HTTPS client" in why:
        hint = f"the registry has no TLS, so add {registry} to the engine's `insecure-registries`"
    return OperationFailed(
        "FG0852",
        f"cannot push image {reference!r} to {name}",
        why=why,
        hint=hint,
    )
