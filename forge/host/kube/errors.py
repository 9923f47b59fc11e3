"""Build user-facing errors for failed Kubernetes API calls."""

from pathlib import Path

from forge.errors import OperationFailed
from forge.host.kube.retry import ApiFailure
from forge.plan.objects import Object, ObjectRef


def format_name(kind: str, namespace: str, name: str) -> str:
    """Format a name such as `Deployment shop/web` or `Namespace shop`."""
    return f"{kind} {namespace}/{name}" if namespace else f"{kind} {name}" if name else kind


def describe(target: Object | ObjectRef) -> str:
    """Format an object's kind, namespace and name."""
    if isinstance(target, ObjectRef):
        return format_name(target.kind, target.namespace, target.name)
    meta = target.get("metadata") or {}
    return format_name(str(target.get("kind", "object")), meta.get("namespace", ""), meta.get("name", ""))


def unreachable(cluster: str, why: str) -> OperationFailed:
    error = OperationFailed(
        "FG0730",
        f"the API of cluster {cluster} is unreachable",
        why=why,
        hint="check the cluster with `praxis-forge status`",
    )
    error.is_transient = True
    return error


def unknown_kind(api_version: str, kind: str, source: str = "", served: str = "") -> OperationFailed:
    """Build the error for a kind that the cluster does not serve.

    *source* names the manifest, and *served* is another apiVersion that has the kind.
    """
    hint = (
        f"the cluster serves it as {served}: change the apiVersion"
        if served
        else "apply its CustomResourceDefinition in an earlier step"
    )
    return OperationFailed(
        "FG0733",
        f"{source or 'an object'} needs the kind {kind}, which the cluster does not have",
        why=f"the API server does not serve {kind} in {api_version}",
        hint=hint,
    )


def rejected(
    verb: str, what: str, why: str, *, source: str = "", is_transient: bool = False
) -> OperationFailed:
    """Build the error for a request that the server rejected. *why* is the server's message."""
    no_namespace = 'namespaces "' in why and "not found" in why
    hint = "check its spelling, or create it in an earlier `namespace` step" if no_namespace else ""
    error = OperationFailed(
        "FG0735", f"cannot {verb} {what}" + (f" ({source})" if source else ""), why=why, hint=hint
    )
    error.is_transient = is_transient
    return error


def request_failed(cluster: str, action: str, failure: ApiFailure, source: str = "") -> OperationFailed:
    """Return the Forge error for a failed Kubernetes API request that will not be retried.

    The code is FG0730 if there was no response, and FG0755 for a 401 or for a missing permission. Any other
    rejection gives FG0735, including a 403 from an admission controller.
    """
    if failure.status == 0:
        return unreachable(cluster, failure.message)
    forbidden = failure.status == 403 and not failure.is_transient and "admission" not in failure.message
    if failure.status == 401 or forbidden:
        return OperationFailed(
            "FG0755",
            f"cluster {cluster} does not let Forge {action}",
            why=failure.message,
            hint="run `praxis-forge up` to reload the credentials; "
            "for an existing cluster, first check that kubectl has this access",
        )
    verb, _, target = action.partition(" ")
    return rejected(verb, target, failure.message, source=source, is_transient=failure.is_transient)


def unusable_kubeconfig(path: Path, why: str) -> OperationFailed:
    return OperationFailed(
        "FG0751",
        f"cannot use the kubeconfig {path}",
        why=why,
        hint="run `praxis-forge up` to rewrite it; for an existing cluster, fix your own kubeconfig first",
    )


def still_terminating(what: str, live: Object, after_s: float) -> OperationFailed:
    finalizers = ", ".join(live.get("metadata", {}).get("finalizers") or ()) or "none"
    error = OperationFailed(
        "FG0750",
        f"{what} is still terminating after {after_s:g} s",
        why=f"remaining finalizers: {finalizers}",
        hint="check that the controller for each finalizer is running",
        changed=True,
    )
    error.is_transient = True
    return error


def combine(errors: list[OperationFailed], total: int, changed: bool) -> OperationFailed:
    """Merge the errors of several objects' applies into one error, which has the first one's code.

    The result is transient only if all of them are.
    """
    first = errors[0]
    if len(errors) == 1:
        first.changed = changed
        return first
    shown = tuple(f"{e.what}: {e.why}" for e in errors[:20])
    more = (f"... and {len(errors) - 20} more",) if len(errors) > 20 else ()
    error = OperationFailed(
        first.code,
        f"{len(errors)} of {total} objects could not be applied",
        why=f"the first: {first.what}: {first.why}",
        hint=first.hint,
        detail=(*shown, *more),
        changed=changed,
    )
    error.is_transient = all(e.is_transient for e in errors)
    return error
