"""The labels that mark a Kubernetes object as belonging to a lab."""

from forge.plan.objects import Object
from forge.plan.values import Owner

MANAGED = "dev.praxis.forge/managed"
ENVIRONMENT = "dev.praxis.forge/environment"
ENVIRONMENT_ID = "dev.praxis.forge/environment-id"
APPLIED_BY = "dev.praxis.forge/resource"
"""The annotation with the key of the step that last applied an object. Only that step may delete it."""
CRD_OF = "dev.praxis.forge/crd-of"
"""Annotation with the `namespace/name` of the Helm release whose `crds/` an object came from."""


def owner_labels(owner: Owner) -> dict[str, str]:
    return {MANAGED: "true", ENVIRONMENT: owner.environment, ENVIRONMENT_ID: owner.environment_id}


def is_owned(manifest: Object, owner: Owner) -> bool:
    """Return whether the object carries this environment's ownership labels."""
    found = (manifest.get("metadata") or {}).get("labels") or {}
    return bool(found.get(MANAGED) == "true" and found.get(ENVIRONMENT_ID) == owner.environment_id)


def annotation(manifest: Object, name: str) -> str:
    return str(((manifest.get("metadata") or {}).get("annotations") or {}).get(name, ""))
