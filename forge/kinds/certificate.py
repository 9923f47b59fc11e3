"""Leaf certificates, issued by the lab's CAs and renewed in place before they expire."""

import posixpath
from dataclasses import replace
from ipaddress import ip_address
from typing import Final

from forge import delete
from forge.durations import seconds
from forge.errors import ForgeError, OperationFailed, UsageError
from forge.plan.certificates import destination_conflicts, invalid_names, is_plain_name
from forge.plan.fingerprint import fingerprint
from forge.plan.interfaces.resource_kind import ApplyContext, PlanContext
from forge.plan.resources import LeafResource
from forge.plan.values import Change, Desired, Key, Need, Observed
from forge.spec.certificates import Leaf
from forge.spec.expression import expressions, has_template
from forge.spec.model import Environment
from forge.stack.template import render, scope

KIND: Final = "certificate"


def desire(spec: Environment, context: PlanContext) -> tuple[Desired, ...]:
    """Return the desired state of each leaf certificate that the lab declares.

    Raises UsageError FG0775 for an invalid name in a certificate, and FG0787 if two would be written to the
    same directory.
    """
    leaves = spec.spec.certificates.leaves if spec.spec.certificates else ()
    resources = tuple(_resource(leaf, context) for leaf in leaves)
    problems = [f"certificate {r.name}: {what}" for r in resources for what in invalid_names(_literal(r))]
    if problems:
        raise UsageError(
            "FG0775",
            "a certificate has an invalid name",
            why="; ".join(problems),
            hint="correct spec.certificates.leaves",
            changed=False,
        )
    _reject_shared(spec, resources, context)
    return tuple(_planned(resource, spec, context) for resource in resources)


def _planned(resource: LeafResource, spec: Environment, context: PlanContext) -> Desired:
    """Return a leaf certificate's desired state at plan time.

    If a template in its `sans` cannot be rendered to a valid name yet, the fingerprint is left empty to mark
    the state as unknown. That happens when the template reads a value that a step of this run will capture.
    """
    try:
        return _desired(_rendered(resource, spec, context))
    except ForgeError:
        return replace(_desired(resource), fingerprint="")


def resolve(spec: Environment, context: PlanContext, planned: Desired) -> Desired:
    """Return a leaf certificate's desired state, with the templates in its `sans` rendered.

    Raises OperationFailed FG0131 or FG0775.
    """
    leaves = spec.spec.certificates.leaves if spec.spec.certificates else ()
    leaf = next(leaf for leaf in leaves if leaf.name == planned.key.name)
    return _desired(_rendered(_resource(leaf, context), spec, context))


def _literal(leaf: LeafResource) -> LeafResource:
    dns, uri = (tuple(name for name in names if not has_template(name)) for names in (leaf.dns, leaf.uri))
    return replace(leaf, dns=dns, uri=uri)


def _rendered(leaf: LeafResource, spec: Environment, context: PlanContext) -> LeafResource:
    """Return the leaf with the templates in its alternative names rendered and validated.

    An error quotes the template and not its value, which may be a secret capture.
    """
    values = scope(spec, context.facts)

    def name(kind: str, text: str) -> str:
        value = render(text, values)
        if has_template(text) and not _is_valid(kind, value):
            raise OperationFailed(
                "FG0775",
                f"certificate {leaf.name} has an invalid name",
                why=f"the value of {text} is not valid in sans.{kind}",
                hint="check what the template reads; host names belong in sans.dns",
                changed=False,
            )
        return value

    return replace(
        leaf,
        dns=tuple(name("dns", text) for text in leaf.dns),
        ip=tuple(name("ip", text) for text in leaf.ip),
        uri=tuple(name("uri", text) for text in leaf.uri),
    )


def _is_valid(kind: str, value: str) -> bool:
    if kind != "ip":
        return bool(value) and is_plain_name(value)
    try:
        ip_address(value)
    except ValueError:
        return False
    return True


def _reject_shared(spec: Environment, leaves: tuple[LeafResource, ...], context: PlanContext) -> None:
    authorities = spec.spec.certificates.authorities if spec.spec.certificates else ()
    places = [(f"authority {a.name}", f"{context.state_dir}/runtime/certs/{a.name}") for a in authorities]
    problems = list(
        destination_conflicts([*places, *((f"certificate {leaf.name}", leaf.directory) for leaf in leaves)])
    )
    if problems:
        raise UsageError(
            "FG0787",
            "two certificates would overwrite each other",
            why="; ".join(problems),
            hint="give each its own `directory`",
            changed=False,
        )


def _desired(resource: LeafResource) -> Desired:
    """Return the desired state of a leaf certificate.

    It is applied again whenever its CA changes, so that its ca.crt is refreshed when the CA is reissued.
    """
    authority = Key("authority", resource.authority)
    return Desired(
        key=Key(KIND, resource.name),
        name=resource.directory,
        fingerprint=fingerprint(resource),
        resource=resource,
        needs=(Need(authority),),
        in_place=True,
        follows=(authority,),
        always_runs=True,
    )


def _resource(leaf: Leaf, context: PlanContext) -> LeafResource:
    names = (*leaf.sans.dns, *leaf.sans.ip, *leaf.sans.uri)
    return LeafResource(
        name=leaf.name,
        authority=leaf.authority,
        common_name=leaf.common_name or leaf.name,
        organization=leaf.organization,
        dns=leaf.sans.dns,
        ip=leaf.sans.ip,
        uri=leaf.sans.uri,
        usages=leaf.usages,
        lifetime_s=seconds(leaf.lifetime),
        directory=_directory(leaf, context),
        reads=tuple(expression.words for name in names for expression in expressions(name)),
    )


def _directory(leaf: Leaf, context: PlanContext) -> str:
    """Resolve the leaf's output directory, mapping `.forge/` to the state directory."""
    path = posixpath.normpath(leaf.directory or f".forge/runtime/certs/{leaf.name}")
    first, _, rest = path.partition("/")
    return posixpath.join(context.state_dir, rest) if first == ".forge" else f"{context.root}/{path}"


def apply(change: Change, desired: Desired, observed: Observed | None, context: ApplyContext) -> str:
    resource = desired.resource
    if not isinstance(resource, LeafResource):
        raise TypeError(f"{desired.key} is not a certificate")
    return context.material.make_leaf(resource, desired.fingerprint)


def remove(observed: Observed, context: ApplyContext) -> None:
    delete.key_material(observed, context)
