"""Copy certificates into clusters as Secrets, with their keys and chains.

The fingerprint includes the certificate's hash, so a stale Secret is detected even if the run that renewed
the certificate was interrupted.
"""

import hashlib
from base64 import b64encode
from collections.abc import Iterable, Sequence
from typing import Final

from forge import delete
from forge.errors import NotOurs, OperationFailed, UsageError
from forge.notes import WarningNote
from forge.plan.certificates import destination_conflicts
from forge.plan.data_safety.ownership import ENVIRONMENT_ID
from forge.plan.facts import RuntimeFacts
from forge.plan.fingerprint import LENGTH, fingerprint
from forge.plan.interfaces.kube import Kube, read_namespace
from forge.plan.interfaces.resource_kind import ApplyContext, ApplyIntent, ApplyResult, PlanContext
from forge.plan.objects import Object, ObjectRef
from forge.plan.resources import LeafSecretResource
from forge.plan.values import Change, Desired, Key, Need, Observed
from forge.spec.certificates import Certificates
from forge.spec.model import Environment

KIND: Final = "certificate-secret"
_APPLIED_BY: Final = "dev.praxis.forge/resource"
"""The name of the annotation that records which part of the lab last applied a Kubernetes object.

Its value is a step's key, or `certificate-secret` on a Namespace that was created for a certificate Secret.
"""


def desire(spec: Environment, context: PlanContext) -> tuple[Desired, ...]:
    """Return the declared Secrets, with an empty fingerprint until their certificate is issued.

    Raises UsageError FG0787 if two certificates target the same Secret.
    """
    declared = spec.spec.certificates or Certificates()
    resources = [
        LeafSecretResource(leaf.name, s.cluster, s.name, s.namespace, metadata=s.object_metadata() or None)
        for leaf in declared.leaves
        for s in leaf.secrets
    ]
    resources += [
        LeafSecretResource(
            authority.name, s.cluster, s.name, s.namespace, s.format, s.object_metadata() or None
        )
        for authority in declared.authorities
        for s in authority.secrets
    ]
    _reject_shared(resources)
    versions = _versions(declared, context.facts)
    return tuple(_desired(resource, versions.get(resource.leaf)) for resource in resources)


def _versions(declared: Certificates, facts: RuntimeFacts) -> dict[str, str]:
    """Map each issued certificate's name to a string that changes when its Secrets must be updated.

    For a CA, the string is its PEM certificate. For a leaf, it is the certificate's hash. The PEM of the
    leaf's CA is appended only if that CA is an intermediate or the parent of one, so that existing Secrets
    without it do not look outdated.
    """
    chained = {name for a in declared.authorities if a.parent for name in (a.name, a.parent)}
    chains = {
        leaf.name: facts.authorities.get(leaf.authority, "")
        for leaf in declared.leaves
        if leaf.authority in chained
    }
    leaves = {name: sha256 + chains.get(name, "") for name, sha256 in facts.fingerprints.items()}
    return leaves | {
        a.name: facts.authorities[a.name] for a in declared.authorities if a.name in facts.authorities
    }


def _reject_shared(resources: Sequence[LeafSecretResource]) -> None:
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


def _desired(resource: LeafSecretResource, known: str | None) -> Desired:
    leaf = Key("authority" if resource.authority_format else "certificate", resource.leaf)
    return Desired(
        key=Key(KIND, f"{resource.cluster}/{resource.leaf}/{resource.namespace}/{resource.secret}"),
        name=f"{resource.namespace}/{resource.secret}",
        fingerprint="" if known is None else _secret_fingerprint(resource, known),
        resource=resource,
        needs=(Need(Key("cluster", resource.cluster)), Need(leaf)),
        in_place=True,
        follows=(leaf,),
        # Renewing the root CA changes ca.crt in the Secret, but not the leaf certificate.
        always_runs=True,
    )


def _secret_fingerprint(resource: LeafSecretResource, certificate: str) -> str:
    return hashlib.sha256(f"{fingerprint(resource)} {certificate}".encode()).hexdigest()[:LENGTH]


def apply(change: Change, desired: Desired, observed: Observed | None, context: ApplyContext) -> ApplyResult:
    """Apply the Secret. Raises NotOurs FG0776 if it exists and this lab does not own it."""
    resource = desired.resource
    if not isinstance(resource, LeafSecretResource):
        raise TypeError(f"{desired.key} is not a certificate Secret")
    kube = context.kube(resource.cluster)
    found = kube.get("v1", "Secret", resource.namespace, resource.secret)
    _reject_foreign(resource, found, context)
    identity, secret = kube.identity(), _secret(resource, context)
    # Kubernetes does not allow a Secret's `type` to change, so the Secret must be deleted and created again.
    # That happens when an authority's `format` changes between tls and istio.
    if found is not None and found.get("type", secret["type"]) != secret["type"]:
        delete.own_objects((ObjectRef.of(found),), resource.cluster, context)
    objects = [*_namespace(resource, kube), secret]
    refs = kube.apply(
        objects,
        owner=context.owner,
        intend=lambda refs: context.intend(ApplyIntent(identity, _secrets(refs))),
        progress=context.progress,
        cancel=context.cancel,
    )
    return ApplyResult(identity, desired.fingerprint, objects=_secrets(refs))


def _secrets(refs: Iterable[ObjectRef]) -> tuple[ObjectRef, ...]:
    """Return only the Secrets among the applied objects *refs*, to record them in the lab's state.

    A Namespace created for a Secret is not recorded, because steps may also change it.
    """
    return tuple(ref for ref in refs if ref.kind == "Secret")


def _reject_foreign(resource: LeafSecretResource, found: Object | None, context: ApplyContext) -> None:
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
    read = context.material.read_authority if resource.authority_format else context.material.read_leaf
    chain, key, root = read(resource.leaf)
    kind, data = "kubernetes.io/tls", {"tls.crt": chain, "tls.key": key, "ca.crt": root}
    if resource.authority_format == "istio":
        own = b"".join(chain.partition(b"-----END CERTIFICATE-----\n")[:2])
        whole = chain if chain == root else chain + root
        kind, data = (
            "Opaque",
            {"ca-cert.pem": own, "ca-key.pem": key, "cert-chain.pem": whole, "root-cert.pem": root},
        )
    return {
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": {"name": resource.secret, "namespace": resource.namespace, **(resource.metadata or {})},
        "type": kind,
        "data": {name: b64encode(content).decode() for name, content in data.items()},
    }


def remove(observed: Observed, context: ApplyContext) -> None:
    """Delete the Secret if this lab still owns it, and its namespace if that is left empty.

    Only a namespace that was created for a certificate Secret is deleted.
    """
    cluster, _, namespace, name = observed.key.name.split("/")
    kube = context.kube(cluster)
    made = context.previous or (ObjectRef("v1", "Secret", namespace, name),)
    delete.own_objects(made, cluster, context)
    found = read_namespace(kube, namespace)
    if found is None or not _created_for_certificate(found, context):
        return
    try:
        left = kube.namespace_contents(namespace)
    except OperationFailed as error:
        context.progress(
            WarningNote(
                f"keeping namespace {namespace}: cannot list its contents ({error.why or error.what})"
            )
        )
        return
    if left:
        more = f" and {len(left) - 1} more" if len(left) > 1 else ""
        context.progress(
            WarningNote(f"keeping namespace {namespace}: it contains {left[0].kind} {left[0].name}{more}")
        )
        return
    it = ObjectRef("v1", "Namespace", "", namespace, str(found["metadata"]["uid"]))
    delete.empty_namespace(it, cluster, context)


def _created_for_certificate(namespace: Object, context: ApplyContext) -> bool:
    """Whether the namespace was created for a certificate Secret and no step has applied it since."""
    meta = namespace["metadata"]
    ours = (meta.get("labels") or {}).get(ENVIRONMENT_ID) == context.owner.environment_id
    return ours and (meta.get("annotations") or {}).get(_APPLIED_BY) == KIND
