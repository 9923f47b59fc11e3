"""Copy certificates into clusters as kubernetes.io/tls Secrets that include ca.crt.

The fingerprint includes the certificate's hash, so a stale Secret is detected even if the run that renewed
the certificate was interrupted.
"""

from __future__ import annotations

import hashlib
from base64 import b64encode
from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from forge.errors import NotOurs, OperationFailed, UsageError
from forge.plan.certificates import destination_conflicts
from forge.plan.fingerprint import LENGTH, fingerprint
from forge.plan.interfaces.kube import Kube, read_namespace
from forge.plan.interfaces.resource_kind import ApplyContext, ApplyIntent, ApplyResult, PlanContext
from forge.plan.objects import Object, ObjectRef
from forge.plan.ownership import ENVIRONMENT_ID
from forge.plan.resources import LeafSecretResource
from forge.plan.values import Change, Desired, Key, Need, Observed
from forge.spec.model import Environment

KIND: Final = "certificate-secret"
_APPLIED_BY: Final = "dev.praxis.forge/resource"
"""Annotation that names the last applier of an object: a step's key, or this kind."""


def desire(spec: Environment, context: PlanContext) -> tuple[Desired, ...]:
    """Return the declared Secrets, with an empty fingerprint until their certificate is issued.

    Raises UsageError FG0787 if two certificates target the same Secret.
    """
    leaves = spec.spec.certificates.leaves if spec.spec.certificates else ()
    resources = [
        LeafSecretResource(leaf.name, s.cluster, s.name, s.namespace) for leaf in leaves for s in leaf.secrets
    ]
    _refuse_shared(resources)
    return tuple(_desired(resource, context.facts.fingerprints) for resource in resources)


def _refuse_shared(resources: Sequence[LeafSecretResource]) -> None:
    problems = list(
        destination_conflicts(
            (f"certificate {r.leaf}", f"Secret {r.namespace}/{r.secret} of cluster {r.cluster}")
            for r in resources
        )
    )
    if problems:
        raise UsageError(
            "FG0787",
            "two certificates would overwrite each other",
            why="; ".join(problems),
            hint="give each its own Secret",
            changed=False,
        )


def resolve(spec: Environment, context: PlanContext, planned: Desired) -> Desired:
    """Recompute the Secret's desired state from the certificate now on disk."""
    return next(d for d in desire(spec, context) if d.key == planned.key)


def _desired(resource: LeafSecretResource, issued: Mapping[str, str]) -> Desired:
    leaf = Key("certificate", resource.leaf)
    known = issued.get(resource.leaf)
    return Desired(
        key=Key(KIND, f"{resource.cluster}/{resource.leaf}/{resource.namespace}/{resource.secret}"),
        name=f"{resource.namespace}/{resource.secret}",
        fingerprint="" if known is None else _secret_fingerprint(resource, known),
        resource=resource,
        needs=(Need(Key("cluster", resource.cluster)), Need(leaf)),
        in_place=True,
        follows=(leaf,),
    )


def _secret_fingerprint(resource: LeafSecretResource, certificate: str) -> str:
    return hashlib.sha256(f"{fingerprint(resource)} {certificate}".encode()).hexdigest()[:LENGTH]


def apply(change: Change, desired: Desired, observed: Observed | None, context: ApplyContext) -> ApplyResult:
    """Apply the Secret. Raises NotOurs FG0776 if it exists and this lab does not own it."""
    resource = desired.resource
    if not isinstance(resource, LeafSecretResource):
        raise TypeError(f"{desired.key} is not a certificate Secret")
    kube = context.kube(resource.cluster)
    _refuse_foreign(resource, kube, context)
    issued = context.facts().fingerprints[resource.leaf]
    identity = kube.identity()
    objects = [*_namespace(resource, kube), _secret(resource, context)]
    refs = kube.apply(
        objects,
        owner=context.owner,
        intend=lambda refs: context.intend(ApplyIntent(identity, _secrets(refs))),
        progress=context.progress,
        cancel=context.cancel,
    )
    return ApplyResult(identity, _secret_fingerprint(resource, issued), objects=_secrets(refs))


def _secrets(refs: Iterable[ObjectRef]) -> tuple[ObjectRef, ...]:
    """Keep only the Secrets. Steps may also apply and change the namespace, so it is not tracked."""
    return tuple(ref for ref in refs if ref.kind == "Secret")


def _refuse_foreign(resource: LeafSecretResource, kube: Kube, context: ApplyContext) -> None:
    found = kube.get("v1", "Secret", resource.namespace, resource.secret)
    if found is None:
        return
    labels = (found.get("metadata") or {}).get("labels") or {}
    if labels.get(ENVIRONMENT_ID) != context.owner.environment_id:
        raise NotOurs(
            "FG0776",
            (
                f"Secret {resource.namespace}/{resource.secret} in cluster {resource.cluster} does not "
                "belong to this lab"
            ),
            why="it exists, and does not carry this environment's label",
            hint=f"name another Secret for certificate {resource.leaf}, or remove that one yourself",
            changed=False,
        )


def _namespace(resource: LeafSecretResource, kube: Kube) -> list[Object]:
    """Return the Namespace to create, annotated for later cleanup, if it is missing."""
    if read_namespace(kube, resource.namespace) is not None:
        return []
    metadata = {"name": resource.namespace, "annotations": {_APPLIED_BY: KIND}}
    return [{"apiVersion": "v1", "kind": "Namespace", "metadata": metadata}]


def _secret(resource: LeafSecretResource, context: ApplyContext) -> Object:
    certificate, key, ca = context.material.read_leaf(resource.leaf)
    data = {"tls.crt": certificate, "tls.key": key, "ca.crt": ca}
    return {
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": {"name": resource.secret, "namespace": resource.namespace},
        "type": "kubernetes.io/tls",
        "data": {name: b64encode(content).decode() for name, content in data.items()},
    }


def remove(observed: Observed, context: ApplyContext) -> None:
    """Delete the Secret if this lab still owns it, and the namespace created for it once that is empty."""
    cluster, _, namespace, name = observed.key.name.split("/")
    kube = context.kube(cluster)
    made = context.previous or (ObjectRef("v1", "Secret", namespace, name),)
    kube.delete(made, owner=context.owner, cancel=context.cancel)
    found = read_namespace(kube, namespace)
    if found is None or not _created_for_certificate(found, context):
        return
    try:
        left = kube.namespace_contents(namespace)
    except OperationFailed as error:
        context.progress(
            f"keeping namespace {namespace}: cannot list its contents ({error.why or error.what})"
        )
        return
    if left:
        more = f" and {len(left) - 1} more" if len(left) > 1 else ""
        context.progress(f"keeping namespace {namespace}: it contains {left[0].kind} {left[0].name}{more}")
        return
    it = ObjectRef("v1", "Namespace", "", namespace, str(found["metadata"]["uid"]))
    kube.delete((it,), owner=context.owner, cancel=context.cancel)


def _created_for_certificate(namespace: Object, context: ApplyContext) -> bool:
    """Whether the namespace was created for a certificate Secret and no step has applied it since."""
    meta = namespace["metadata"]
    ours = (meta.get("labels") or {}).get(ENVIRONMENT_ID) == context.owner.environment_id
    return ours and (meta.get("annotations") or {}).get(_APPLIED_BY) == KIND
