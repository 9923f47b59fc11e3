"""Standalone services: containers on an engine, supervised processes on the embedded runtime."""

import posixpath
from dataclasses import replace
from pathlib import PurePosixPath
from typing import Final

from forge import delete
from forge.errors import ForgeError, UsageError
from forge.plan.fingerprint import fingerprint
from forge.plan.images.platforms import platform_of
from forge.plan.images.registries import CacheVolume
from forge.plan.interfaces.resource_kind import ApplyContext, PlanContext
from forge.plan.network.host_ports import port_bindings
from forge.plan.network.no_proxy import lab_hosts
from forge.plan.resources import (
    CopiedFile,
    HealthCheck,
    ImageResource,
    Mount,
    NetworkMode,
    ProbeType,
    PullPolicy,
    RestartPolicy,
    Secret,
    ServiceResource,
)
from forge.plan.runtimes import traits_of
from forge.plan.services.container_flags import container_flags
from forge.plan.services.volumes import volume_location
from forge.plan.shutdown import report_forced_end
from forge.plan.values import Change, Condition, Desired, Key, Need, Observed, Verb
from forge.spec.container_settings import InlineFile
from forge.spec.images import declared_name
from forge.spec.lifetime import Lifetime
from forge.spec.model import Environment
from forge.spec.services import HealthCheck as HealthCheckSpec
from forge.spec.services import Service, Volume
from forge.stack.order.dependencies import reads_runtime_values
from forge.stack.order.service_env import env_sources, service_env
from forge.stack.template import TemplateFailed, render_service

KIND: Final = "service"
_LAB = Key("network", "lab")


def desire(spec: Environment, context: PlanContext) -> tuple[Desired, ...]:
    desired = tuple(_desired_or_pending(service, spec, context) for service in spec.spec.services)
    if not context.traits.runs_images:
        _reject_unmapped(spec)
        _reject_image_checks(spec)
    peers = lab_hosts(spec, context.allocation)
    return tuple(_with_peers(one, peers) for one in desired)


def resolve(spec: Environment, context: PlanContext, planned: Desired) -> Desired:
    """Return a service's desired state with its templates rendered, once their values exist.

    Raises TemplateFailed if a value is missing.
    """
    service = next(s for s in spec.spec.services if s.name == planned.key.name)
    desired = _desired(_render(service, spec, context), spec, context)
    return _with_peers(desired, lab_hosts(spec, context.allocation))


def _with_peers(desired: Desired, peers: tuple[str, ...]) -> Desired:
    if not isinstance(desired.resource, ServiceResource):
        return desired
    return replace(desired, resource=replace(desired.resource, peers=peers))


def _render(service: Service, spec: Environment, context: PlanContext) -> Service:
    rendered = render_service(service, spec, context.facts)
    if context.files is None:
        return rendered
    return rendered.model_copy(update={"env": service_env(rendered, context.files)})


def _desired_or_pending(service: Service, spec: Environment, context: PlanContext) -> Desired:
    """Return a service's desired state with its templates rendered, or a placeholder if that must wait.

    It must wait if a template or env file needs a value that this run will produce. The placeholder has an
    empty fingerprint and no resource.
    """
    generated = [path for path in env_sources(service) if PurePosixPath(path).parts[:1] == (".forge",)]
    try:
        if context.files is None or all(map(context.files.exists, generated)):
            return _desired(_render(service, spec, context), spec, context)
    except TemplateFailed:
        if not reads_runtime_values(service, spec):
            raise
    return replace(_desired(service, spec, context), fingerprint="", resource=None)


def services_with_address(spec: Environment, runtime: str) -> tuple[str, ...]:
    """The services that get an address of their own on the lab network."""
    all_have_one = traits_of(runtime).uses_loopback
    return tuple(s.name for s in spec.spec.services if all_have_one or s.network == "environment")


def _desired(service: Service, spec: Environment, context: PlanContext) -> Desired:
    lifetime = spec.spec.lifetimes[service.name]
    resource = replace(_resource(service, spec, context), is_job=lifetime is Lifetime.JOB)
    attached = context.traits.uses_loopback or resource.network is NetworkMode.ENVIRONMENT
    volumes = [Key("volume", volume.name) for volume in service.volumes if volume.name]
    bases = tuple(dict.fromkeys([_LAB, *volumes] if attached else volumes))
    return Desired(
        key=Key(KIND, service.name),
        name=resource.container,
        fingerprint=fingerprint(resource),
        resource=resource,
        needs=_needs(service, spec, context, bases),
        start=service.auto_start,
        gated=service.health_check is not None and service.health_gate,
        lifetime=lifetime,
        depends_on=tuple(Key(KIND, dependency.name) for dependency in service.depends_on),
        replaces_with=bases,
        watched=tuple(_mount(v, spec, context).source for v in service.volumes if v.restart_on_change),
        sources=tuple(
            posixpath.normpath(posixpath.join(context.root, path)) for path in service.restart_on_change or ()
        ),
    )


def _needs(
    service: Service, spec: Environment, context: PlanContext, bases: tuple[Key, ...]
) -> tuple[Need, ...]:
    needs = list(map(Need, bases))
    if context.traits.runs_images:
        needs.append(Need(Key("image", declared_name(spec.spec.images, service.image))))
    services = {s.name: s for s in spec.spec.services}
    for dependency in service.depends_on:
        condition = service.condition_for(dependency, services[dependency.name])
        needs.append(Need(Key(KIND, dependency.name), Condition(condition)))
    return tuple(sorted(needs))


def _resource(service: Service, spec: Environment, context: PlanContext) -> ServiceResource:
    name = spec.metadata.name
    image = next((i for i in spec.spec.images if i.name == service.image), None)
    mode = NetworkMode(service.network)
    flags = container_flags(service)
    declared = {one.name: one for one in spec.spec.images}.get(declared_name(spec.spec.images, service.image))
    if platform := platform_of(declared, context):
        flags += (f"--platform={platform}",)
    # In Compose, a service's `healthcheck` replaces the image's HEALTHCHECK. Forge runs the service's check
    # itself, so the engine must not go on running the image's.
    if service.compose_defaults and service.health_check and service.health_check.type != "image":
        flags += ("--no-healthcheck",)
    return ServiceResource(
        name=service.name,
        container=f"{name}-{service.name}",
        image=service.image,
        process=spec.spec.process_of(service),
        pull=PullPolicy.MISSING if image is None else PullPolicy(image.pull),
        args=service.arguments,
        env={key: Secret(value) for key, value in service.env.items()},
        mounts=tuple(_mount(volume, spec, context) for volume in service.volumes),
        ports=port_bindings(service, context.allocation.ports),
        network=mode,
        network_name=f"{name}-net" if mode is NetworkMode.ENVIRONMENT else None,
        address=context.allocation.addresses.get(service.name),
        restart=RestartPolicy(service.restart),
        health=None if service.health_check is None else _health(service.health_check),
        inherit_host_group=service.inherit_host_group,
        entrypoint=service.entrypoint,
        user=service.user,
        working_dir=service.working_dir,
        folder=None if service.image else context.root,
        shm_bytes=service.shm_size,
        hostname=service.hostname,
        aliases=service.aliases or (),
        max_restarts=service.max_restarts,
        tmpfs=service.tmpfs or (),
        anonymous_volumes=service.anonymous_volumes or (),
        files=tuple(map(_copied_file, service.files or ())),
        flags=flags,
        compose_defaults=service.compose_defaults,
        unset_env=service.unset_env,
    )


def _copied_file(file: InlineFile) -> CopiedFile:
    return CopiedFile(file.target, Secret(file.content), int(file.mode, 8), file.uid, file.gid)


def _mount(volume: Volume, spec: Environment, context: PlanContext) -> Mount:
    """Convert an entry of a service's `volumes` to a Mount of a cache, a named volume or a host path.

    A relative path is resolved against the lab's root directory, except that `.forge/` maps to the state
    directory.
    """
    if isinstance(volume, CacheVolume):
        return Mount(volume.engine_name, volume.target, volume=True)
    if volume.source is None:
        named = next(one for one in spec.spec.volumes if one.name == volume.name)
        place = volume_location(named, spec.metadata.name, context)
        return Mount(
            place, volume.target, volume.read_only, volume=context.traits.has_volumes, options=volume.options
        )
    path = PurePosixPath(volume.source)
    inside = path.parts[:1] == (".forge",)
    source = (
        PurePosixPath(context.state_dir, *path.parts[1:]) if inside else PurePosixPath(context.root) / path
    )
    return Mount(
        str(source),
        volume.target,
        volume.read_only,
        create=inside,
        is_foreign=path.is_absolute(),
        engine_creates=volume.create_source,
        options=volume.options,
    )


def _health(check: HealthCheckSpec) -> HealthCheck:
    return HealthCheck(
        type=ProbeType(check.type),
        port=check.port or 0,
        path=check.path,
        command=check.command,
        interval_s=check.interval_s,
        timeout_s=check.timeout_s,
        retries=check.retries,
        start_period_s=check.start_period_s,
    )


def _reject_unmapped(spec: Environment) -> None:
    """Raise UsageError FG0501, listing every service that has no command for the embedded runtime.

    Services with `autoStart: false` are not checked.
    """
    idle = [s for s in spec.spec.services if s.auto_start and not spec.spec.argv_of(s)]
    unmapped = [s for s in spec.spec.services if s.auto_start and spec.spec.process_of(s) is None]
    if not (idle or unmapped):
        return
    lines = [f"image {s.image!r} of service {s.name!r} has no process" for s in unmapped]
    lines += [
        f"service {s.name!r} has no args, and its image's process is empty" for s in idle if s not in unmapped
    ]
    example = f'{{name: "{(unmapped or idle)[0].image}", process: [program, argument]}}'
    raise UsageError(
        "FG0501",
        "not every service can run on the embedded runtime",
        why="\n".join(lines),
        hint="to run the images, start Docker and use --runtime docker. Without an engine, give the service "
        f"a command and no image, or map the image to a command under spec.images, {example}",
        changed=False,
    )


def _reject_image_checks(spec: Environment) -> None:
    """Raise UsageError FG0501 if a service uses its image's health check (`type: image`)."""
    for service in spec.spec.services:
        if service.health_check is not None and service.health_check.type == "image":
            raise UsageError(
                "FG0501",
                f"the health check of service {service.name!r} cannot run on the embedded runtime",
                why="`type: image` needs the image, and this runtime reads none",
                hint="write the check as type exec, http or tcp, or use --runtime docker",
                changed=False,
            )


def apply(change: Change, desired: Desired, observed: Observed | None, context: ApplyContext) -> str:
    resource = desired.resource
    if not isinstance(resource, ServiceResource):
        raise TypeError(f"{desired.key} is not a service")
    if change.verb is Verb.START and observed is not None:
        context.host.start_service(observed, resource)
        return observed.id
    # The image is pulled before the old container is removed, so that a failed pull leaves that container
    # running.
    _ensure_platform(resource, context)
    if change.verb is Verb.REPLACE and observed is not None:
        delete.service(observed, context, successor=resource)
    try:
        return context.host.create_service(
            desired.key, resource, context.owner, desired.fingerprint, context.cancel
        )
    except ForgeError as error:
        # The old container is already gone, so the error must not say that nothing was changed.
        if change.verb is Verb.REPLACE:
            error.changed = True
        raise


def _ensure_platform(resource: ServiceResource, context: ApplyContext) -> None:
    """Make sure that the service's image is present for its `platform`, if the service sets one.

    The plan counts an image as present if it exists for any platform, because a closer check would have to
    create a container.
    """
    if resource.platform and traits_of(context.host.runtime).runs_images:
        image = ImageResource(resource.image, resource.pull, platform=resource.platform)
        context.host.ensure_image(Key("image", resource.image), image, context.progress, context.cancel)


def stop(observed: Observed, context: ApplyContext) -> None:
    report_forced_end(observed.key, context.host.stop_service(observed), context.note)


def remove(observed: Observed, context: ApplyContext) -> None:
    delete.service(observed, context)
