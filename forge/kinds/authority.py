"""Certificate authorities. A CA keeps its key until its subject changes."""

from __future__ import annotations

from typing import Final

from forge.errors import UsageError
from forge.plan.certificates import invalid_names
from forge.plan.fingerprint import fingerprint
from forge.plan.interfaces.resource_kind import ApplyContext, PlanContext
from forge.plan.resources import AuthorityResource
from forge.plan.values import Change, Desired, Key, Observed
from forge.spec.certificates import Authority
from forge.spec.fields import seconds
from forge.spec.model import Environment

KIND: Final = "authority"


def desire(spec: Environment, context: PlanContext) -> tuple[Desired, ...]:
    """Return the declared CAs. Raises UsageError FG0775, listing every invalid name."""
    authorities = spec.spec.certificates.authorities if spec.spec.certificates else ()
    resources = tuple(_resource(authority, context) for authority in authorities)
    problems = [f"authority {r.name}: {what}" for r in resources for what in invalid_names(r)]
    if problems:
        raise UsageError(
            "FG0775",
            "a certificate authority has an invalid name",
            why="; ".join(problems),
            hint="correct spec.certificates.authorities",
            changed=False,
        )
    return tuple(Desired(Key(KIND, r.name), r.directory, fingerprint(r), r, in_place=True) for r in resources)


def _resource(authority: Authority, context: PlanContext) -> AuthorityResource:
    return AuthorityResource(
        name=authority.name,
        common_name=authority.common_name or authority.name,
        organization=authority.organization,
        lifetime_s=seconds(authority.lifetime),
        directory=f"{context.state_dir}/runtime/certs/{authority.name}",
    )


def apply(change: Change, desired: Desired, observed: Observed | None, context: ApplyContext) -> str:
    resource = desired.resource
    if not isinstance(resource, AuthorityResource):
        raise TypeError(f"{desired.key} is not an authority")
    return context.material.make_authority(resource, desired.fingerprint)


def remove(observed: Observed, context: ApplyContext) -> None:
    context.material.remove(observed.key)
