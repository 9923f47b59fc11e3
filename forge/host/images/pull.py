"""Pull images, with progress and cancellation.

The docker client prints byte counts only to a terminal, so python-on-whales cannot report them. A pull
from a local Docker therefore uses httpx on its socket. That request carries no registry login, so if the
engine reports a failure, the pull is repeated with `docker pull`. Podman and remote engines are always asked
through their command.
"""

import json
from collections.abc import Mapping
from typing import Any

from forge.errors import Interrupted, OperationFailed
from forge.host import command
from forge.host.engine import Engine, EngineError, errors
from forge.plan.interfaces.progress import Cancel, Progress
from forge.plan.resources import ImageResource, PullPolicy
from forge.spec.images import DEFAULT_PLATFORM_VARIABLE, qualify
from forge.threads import IMPORT_LOCK

_REGISTRY_S = 600.0
"""The timeout of the API request that pulls an image, in seconds.

The engine stays silent until the registry responds or the engine gives up on it.
"""

_POLL_S = 0.1
_TRANSIENT = ("timeout", "TLS handshake", "connection reset", "EOF")


def ensure_image(engine: Engine, image: ImageResource, progress: Progress, cancel: Cancel) -> str:
    """Return the image's id, pulling it if it is missing for its platform. Raises OperationFailed FG0307."""
    reference = image.reference
    image_id = engine.image_id(reference)
    if image_id and (image.platform is None or engine.has_platform(reference, image.platform)):
        return image_id
    absent = "it is not on this machine"
    if image.platform:
        absent += f" for {image.platform}"
    if image.pull is PullPolicy.NEVER:
        raise image_missing(engine, reference, f"{absent}, and its pull policy forbids pulling")
    progress("pulling")
    failure = _pull(engine, image, progress, cancel)
    if cancel.is_set():
        raise Interrupted("FG0308", f"the pull of {reference!r} was interrupted", signal_number=2)
    if failure:
        error = image_missing(engine, reference, f"{absent} and cannot be pulled: {failure}")
        error.is_transient = any(text in failure for text in _TRANSIENT)
        raise error
    if image_id := engine.image_id(reference):
        return image_id
    raise image_missing(engine, reference, "the registry returned a different image")


def refresh_image(engine: Engine, image: ImageResource, progress: Progress, cancel: Cancel) -> None:
    """Pull the image even if it is present. Raises OperationFailed FG0307."""
    failure = _pull(engine, image, progress, cancel)
    if cancel.is_set():
        raise Interrupted("FG0308", f"the pull of {image.reference!r} was interrupted", signal_number=2)
    if failure:
        error = image_missing(engine, image.reference, failure)
        error.what = f"cannot pull image {image.reference!r}"
        raise error


def image_missing(engine: Engine, reference: str, why: str) -> OperationFailed:
    registry = qualify(reference).partition("/")[0]
    return OperationFailed(
        "FG0307",
        f"image {reference!r} is missing",
        why=why,
        hint=f"check its name and tag, log in (`{engine.runtime} login {registry}`), "
        f"choose another platform (spec.images[].platform or {DEFAULT_PLATFORM_VARIABLE}), "
        f"load it (`{engine.runtime} load`), or build it with spec.images[].build",
        changed=False,
    )


def split_reference(reference: str) -> tuple[str, str]:
    """Split an image reference into its name and its tag or digest.

    A missing tag becomes `latest`, because Docker's API would otherwise pull all tags.
    """
    if "@" in reference:
        name, _, digest = reference.partition("@")
        return name, digest
    name, colon, tag = reference.rpartition(":")
    return (name, tag) if colon and "/" not in tag else (reference, "latest")


class PullProgress:
    """Sums the engine's per-layer download events into one progress line."""

    def __init__(self, progress: Progress) -> None:
        self._progress = progress
        self._current: dict[str, int] = {}
        self._total: dict[str, int] = {}
        self._last_line = ""

    def update(self, event: Mapping[str, Any]) -> None:
        layer, status, detail = event.get("id", ""), event.get("status"), event.get("progressDetail") or {}
        if status in ("Download complete", "Pull complete") and layer in self._total:
            self._current[layer] = self._total[layer]
        elif status == "Downloading" and detail.get("total"):
            self._current[layer], self._total[layer] = detail.get("current", 0), detail["total"]
            current, total = (sum(sizes.values()) / 1e6 for sizes in (self._current, self._total))
            if (line := f"pulling, {current:.0f} of {total:.0f} MB") != self._last_line:
                self._last_line = line
                self._progress(line)


def _pull(engine: Engine, image: ImageResource, progress: Progress, cancel: Cancel) -> str:
    """Pull an image, and return the engine's error message, or "" if there is none."""
    if not engine.is_podman and engine.endpoint.startswith("unix://"):
        with IMPORT_LOCK:
            import asyncio

        failure = asyncio.run(_pull_until_cancelled(engine.endpoint, image, progress, cancel))
        if not failure:
            return ""
        progress("pulling with the docker command's login")
    flags = [f"--platform={image.platform}"] if image.platform else []
    # Podman would ask which registry a short name means.
    argv = engine.argv("pull", "--quiet", *flags, "--", qualify(image.reference))
    with command.start(argv, engine.client_environ()) as running:
        output = running.output(cancel)
    return (EngineError(output.err).reason or f"exit code {output.code}") if output.code else ""


async def _pull_until_cancelled(
    endpoint: str, image: ImageResource, progress: Progress, cancel: Cancel
) -> str:
    """Pull through Docker's API, and return the error message, or "" on success or cancellation.

    On return, asyncio.run cancels the request, and the closed connection ends the engine's pull.
    """
    with IMPORT_LOCK:  # these are slow, and most commands download nothing
        import asyncio

        import httpx

    request = asyncio.ensure_future(_pull_by_api(endpoint, image, PullProgress(progress)))
    while not request.done() and not cancel.is_set():
        await asyncio.wait([request], timeout=_POLL_S)
    try:
        return request.result() if request.done() else ""
    except (httpx.HTTPError, ValueError) as error:
        raise errors.connection_lost(endpoint, str(error) or type(error).__name__) from error


async def _pull_by_api(endpoint: str, image: ImageResource, progress: PullProgress) -> str:
    import httpx  # slow, and most commands download nothing

    name, tag = split_reference(image.reference)
    params = {"fromImage": name, "tag": tag, "platform": image.platform or ""}
    transport = httpx.AsyncHTTPTransport(uds=endpoint.removeprefix("unix://"), trust_env=False)
    async with (
        httpx.AsyncClient(transport=transport, timeout=_REGISTRY_S, trust_env=False) as client,
        client.stream("POST", "http://docker/images/create", params=params) as response,
    ):
        failure = f"HTTP {response.status_code}" if response.is_error else ""
        async for line in response.aiter_lines():
            event = json.loads(line or "{}")
            failure = event.get("errorDetail", event).get("message") or event.get("error") or failure
            progress.update(event)
    return failure
