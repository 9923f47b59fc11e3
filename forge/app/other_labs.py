"""Keep two labs of one project apart, as in two worktrees or under `--name`: their image tags and ports."""

import json
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from forge.app.lab import LabOptions, LocatedLab
from forge.app.reconcile.held_ports import held_ports
from forge.app.reconcile.prepare import PreparedPlan
from forge.errors import ForgeError, OperationFailed, UsageError
from forge.plan.fingerprint import fingerprint, keyed, keyed_hash
from forge.plan.network.host_ports import host_ports
from forge.plan.resources import ImageResource
from forge.plan.runtimes import traits_of
from forge.plan.values import Desired, Key, Verb
from forge.spec.images import qualify
from forge.spec.services import PortMapping
from forge.state import registry
from forge.state.model import State

_TAKES_PORTS = (Verb.CREATE, Verb.START, Verb.REPLACE, Verb.UPDATE)


def other_labs(lab: LocatedLab) -> Iterator[tuple[LocatedLab, State]]:
    """Yield the user's other labs that are up, stopped or suspended."""
    for entry in registry.entries():
        if Path(entry.state_dir).resolve() != lab.state_dir.resolve():
            other = LocatedLab(Path(entry.config), Path(entry.state_dir), LabOptions())
            with suppress(ForgeError, OSError):  # its folder may be gone, which must not block this lab
                if state := other.store.read():
                    yield other, state


def _contested_images(prepared: PreparedPlan) -> Iterator[tuple[Desired, LocatedLab, State]]:
    """Yield each image that the plan would build under a tag which another lab has built."""
    planned = [prepared.plan.desired.get(action.change.key) for action in prepared.plan.actions]
    built = [one for one in planned if one and isinstance(one.resource, ImageResource) and one.resource.build]
    for other, state in other_labs(prepared.lab) if built else ():
        tags = {qualify(key.name) for key in state.resources if key.kind == "image"}
        for image in built:
            if state.runtime == prepared.plan.runtime and qualify(image.name) in tags:
                yield image, other, state


def images_to_retag(prepared: PreparedPlan) -> tuple[str, ...]:
    """Return the contested images that can get a tag of this lab's own, because only services name them."""
    spec = prepared.desired_state.spec.spec
    named_elsewhere = {one.name for one in spec.images if one.load}
    for desired in prepared.plan.desired.values():
        if desired.key.kind == "image":
            named_elsewhere.update(parent.name for parent in desired.follows)
    contested = {image.name for image, _, _ in _contested_images(prepared)}
    run_by_services = {qualify(service.image) for service in spec.services if service.image}
    return tuple(sorted(name for name in contested - named_elsewhere if qualify(name) in run_by_services))


def taken_tag(prepared: PreparedPlan) -> UsageError | None:
    """Return the error FG0797 if a build would put other files under the tag of another lab's image."""
    renamed = images_to_retag(prepared)
    for image, other, state in _contested_images(prepared):
        if image.name not in renamed and not _is_same_build(image, prepared.lab.root, other.root, state):
            flags = " ".join(other.selecting_flags)
            return UsageError(
                "FG0797",
                f"the lab {state.owner.environment} uses {image.name}, which this build would replace",
                why="a manifest or another image names that tag, so Forge cannot choose another",
                hint=f"run `praxis-forge {flags} down`, or make the tag an input that differs for each lab",
                changed=False,
            )
    return None


def _is_same_build(image: Desired, root: Path, other_root: Path, state: State) -> bool:
    """Whether the other lab has built the image from the same files. Its hashes cover its folder and key."""

    def moved(path: str) -> str:
        return path.replace(str(root.resolve()), str(other_root.resolve()), 1)

    resource, record = image.resource, state.resources.get(image.key)
    if record is None or not isinstance(resource, ImageResource) or resource.build is None:
        return False
    build = resource.build
    contexts = tuple((name, moved(source)) for name, source in build.contexts)
    build = replace(
        build, context=moved(build.context), file=build.file and moved(build.file), contexts=contexts
    )
    if build.live is not None:
        bare = replace(build, live=replace(build.live, files={}, other_inputs="", is_rebuilt=False))
        others = keyed_hash(fingerprint(ImageResource(resource.reference, build=bare)), state.key)
        build = replace(build, live=replace(build.live, other_inputs=others, is_rebuilt=False))
    theirs = replace(image, fingerprint=fingerprint(replace(resource, build=build)))
    return keyed(theirs, state.key).fingerprint == record.fingerprint


def taken_port(prepared: PreparedPlan) -> OperationFailed | None:
    """Return an error if another lab holds a service's host port, before this one builds or migrates."""
    changes = (action.change for action in prepared.plan.actions)
    starting = [one.key for one in changes if one.key.kind == "service" and one.verb in _TAKES_PORTS]
    desired = prepared.desired_state
    ports = {(key, port.host) for key, port in host_ports(desired.spec, {}) if key in starting and port.host}
    if not ports or not any(other_labs(prepared.lab)):
        return None
    holders = held_ports(desired, starting, prepared.state, prepared.factories)
    held = {one.port: one for one in holders if one.owner is not None}
    blocked = [
        one
        for one in desired.spec.spec.services
        if any((Key("service", one.name), port) in ports for port in held)
    ]
    if not blocked:
        return None
    error = OperationFailed(
        "FG0504" if traits_of(prepared.plan.runtime).uses_loopback else "FG0312",
        f"{', '.join(service.name for service in blocked)} cannot start beside another lab",
        why="\n".join(f"port {port} is held by {one.holder}" for port, one in held.items()),
        hint="take that lab down, or let each lab choose its host port with the lines below. "
        "`praxis-forge service port NAME` then prints it. The service must listen on 0.0.0.0",
        changed=False,
    )
    lines = ["", "spec:", "  services:"]
    for service in blocked:
        published = json.dumps([_short_form(port, is_automatic=port.host in held) for port in service.ports])
        lines += [f"    - name: {service.name}", f"      ports: {published}"]
    error.snippet = tuple(lines)
    return error


def _short_form(port: PortMapping, *, is_automatic: bool) -> str:
    address = port.bind_address or "0.0.0.0"  # noqa: S104 - what the file already asks for
    host = "" if is_automatic or not port.host else port.host
    protocol = "" if port.protocol == "tcp" else f"/{port.protocol}"
    return f"{f'[{address}]' if ':' in address else address}:{host}:{port.container}{protocol}"
