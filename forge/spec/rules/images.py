"""Check images against the runtime, and registries against the rest of the lab."""

from collections.abc import Iterator

from forge.spec.model import Environment
from forge.spec.problems import Problem
from forge.spec.registry import LOCAL
from forge.spec.source import Source


def images_have_a_process_without_an_engine(environment: Environment, source: Source) -> Iterator[Problem]:
    """Report services that need a container, in a lab that must run on the embedded runtime.

    A service needs a container if its image has no `process` in spec.images. That is an error if another
    service has no image, since only the embedded runtime can run such a service. Otherwise, with `provider:
    embedded`, a service that `up` starts gets a warning, since --runtime may still choose a container engine.
    """
    spec = environment.spec
    if source.is_damaged(("spec", "images")):
        return
    has_broken_image = any(
        source.is_damaged(("spec", "services", i, "image")) for i in range(len(spec.services))
    )
    imageless = [] if has_broken_image else spec.imageless
    for index, service in enumerate(spec.services):
        if spec.process_of(service) is not None:
            continue
        path = ("spec", "services", index, "image")
        if imageless:
            message = (
                f'"{service.name}" is a container and "{imageless[0]}" is a process on this machine, '
                "and the two cannot share a network"
            )
            help_ = f"give {', '.join(imageless)} an image, or give {service.name} a command and no image"
            yield source.problem("FG0128", message, path, help=help_)
        elif service.auto_start and spec.runtime.provider == "embedded":
            message = f'the image of "{service.name}" has no `process` for the embedded runtime'
            help_ = "add it to spec.images with a process; [] runs the arguments of the service"
            yield source.warning("FG0128", message, path, help=help_)


def pushes_have_a_cluster(environment: Environment, source: Source) -> Iterator[Problem]:
    existing = [c.name for c in environment.spec.clusters if c.driver == "existing"]
    for index, image in enumerate(environment.spec.images):
        if image.push is not None and not any(map(image.is_loaded_into, existing)):
            message = f'"{image.name}" is not pushed, because `load` has no existing cluster'
            help_ = "add the cluster to load, or remove push"
            yield source.warning("FG0850", message, ("spec", "images", index, "push"), help=help_)


def registries_are_distinct(environment: Environment, source: Source) -> Iterator[Problem]:
    """Report a registry whose service name or host port is already taken."""
    spec = environment.spec
    if (registry := spec.registry) is None:
        return
    names = {service.name for service in spec.services}
    if registry.local and LOCAL in names:
        message = f'the local registry runs as the service "{LOCAL}", and that name is taken'
        yield source.problem("FG0851", message, ("spec", "registry", "local"), help="rename the service")
    for index, cache in enumerate(registry.caches):
        if cache.service in names:
            message = (
                f'the cache of {cache.host} runs as the service "{cache.service}", and that name is taken'
            )
            help_ = "list each registry once, or rename the service"
            yield source.problem("FG0851", message, ("spec", "registry", "caches", index, "host"), help=help_)
        names.add(cache.service)
    published = [*(p for s in spec.services for p in s.ports), *(p for c in spec.clusters for p in c.ports)]
    if registry.port and any((p.host, p.protocol) == (registry.port, "tcp") for p in published):
        message = f"host port {registry.port} is already published by a service or cluster"
        yield source.problem("FG0851", message, ("spec", "registry", "port"), help="choose another port")
