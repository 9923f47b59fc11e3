"""The resource kind for the lab's certificate authorities, which sign its leaf certificates.

A CA keeps its key when it is renewed. It gets a new key if its common name or organization changes.
"""

from typing import Final

from forge import delete
from forge.durations import seconds
from forge.errors import UsageError
from forge.plan.certificates import invalid_names, path_lengths
from forge.plan.fingerprint import fingerprint
from forge.plan.interfaces.resource_kind import ApplyContext, PlanContext
from forge.plan.resources import AuthorityResource
from forge.plan.values import Change, Desired, Key, Need, Observed
from forge.spec.certificates import Authority
from forge.spec.model import Environment

KIND: Final = "authority"


def desire(spec: Environment, context: PlanContext) -> tuple[Desired, ...]:
    """Return the declared CAs. Raises UsageError FG0775, listing every invalid name."""
    authorities = spec.spec.certificates.authorities if spec.spec.certificates else ()
    lengths = path_lengths({authority.name: authority.parent for authority in authorities})
    resources = tuple(_resource(authority, lengths[authority.name], context) for authority in authorities)
    problems = [f"authority {r.name}: {what}" for r in resources for what in invalid_names(r)]
    if problems:
        raise UsageError(
            "FG0775",
            "a certificate authority has an invalid name",
            why="; ".join(problems),
            hint="correct spec.certificates.authorities",
            changed=False,
        )
    return tuple(map(_desired, resources))


def _desired(resource: AuthorityResource) -> Desired:
    """Return the desired state of a CA.

    An intermediate CA is applied again whenever its parent changes, because the parent's certificate is part
    of its chain.
    """
    parents = (Key(KIND, resource.parent),) if resource.parent else ()
    return Desired(
        key=Key(KIND, resource.name),
        name=resource.directory,
        fingerprint=fingerprint(resource),
        resource=resource,
        needs=tuple(map(Need, parents)),
        in_place=True,
        follows=parents,
        always_runs=bool(parents),
    )


def _resource(authority: Authority, path_length: int, context: PlanContext) -> AuthorityResource:
    return AuthorityResource(
        name=authority.name,
        common_name=authority.common_name or authority.name,
        organization=authority.organization,
        lifetime_s=seconds(authority.lifetime),
        directory=f"{context.state_dir}/runtime/certs/{authority.name}",
        parent=authority.parent,
        path_length=path_length,
    )


def apply(change: Change, desired: Desired, observed: Observed | None, context: ApplyContext) -> str:
    resource = desired.resource
    if not isinstance(resource, AuthorityResource):
        raise TypeError(f"{desired.key} is not an authority")
    delete.before_new_key(desired.key, resource, context)
    return context.material.make_authority(resource, desired.fingerprint)


def remove(observed: Observed, context: ApplyContext) -> None:
    delete.key_material(observed, context)
