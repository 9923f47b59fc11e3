"""Generated secrets: random bytes written once to .forge/secrets/<name>/value.

A value that the user puts there is kept. To rotate a secret, delete the file and run `up`.
"""

from typing import Final

from forge import delete
from forge.plan.fingerprint import fingerprint
from forge.plan.interfaces.resource_kind import ApplyContext, PlanContext
from forge.plan.resources import SecretResource
from forge.plan.values import Change, Desired, Key, Observed
from forge.spec.model import Environment

KIND: Final = "secret"


def desire(spec: Environment, context: PlanContext) -> tuple[Desired, ...]:
    return tuple(
        _desired(SecretResource(s.name, s.bytes, s.encoding, f"{context.state_dir}/secrets/{s.name}/value"))
        for s in spec.spec.secrets
    )


def _desired(resource: SecretResource) -> Desired:
    key = Key(KIND, resource.name)
    return Desired(key, resource.path, fingerprint(resource), resource, in_place=True)


def apply(change: Change, desired: Desired, observed: Observed | None, context: ApplyContext) -> str:
    resource = desired.resource
    if not isinstance(resource, SecretResource):
        raise TypeError(f"{desired.key} is not a secret")
    delete.before_new_key(desired.key, resource, context)
    return context.material.make_secret(resource, desired.fingerprint)


def remove(observed: Observed, context: ApplyContext) -> None:
    delete.key_material(observed, context)
