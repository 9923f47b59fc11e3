"""Stop helm before it generates a Secret anew while its release has a volume claim.

Many charts generate a password each time that they are rendered. A database that has set up its volume keeps
the first one, and then refuses its clients.
"""

import base64
from collections.abc import Callable, Collection, Iterable, Mapping
from contextlib import suppress

from forge.errors import OperationFailed
from forge.plan.data_safety.deletion_policy import FLAG, DeletionRefused
from forge.plan.interfaces.kube import FORBIDDEN, Kube
from forge.plan.objects import Object, ObjectRef
from forge.stack.objects.string_data import with_data_only
from forge.stack.task import StepTask
from forge.threads import IMPORT_LOCK


def is_secret(manifest: Object) -> bool:
    return (manifest["apiVersion"], manifest["kind"]) == ("v1", "Secret")


def secret_data(manifests: Iterable[Object]) -> dict[ObjectRef, Object]:
    """Return the base64 values of each Secret among *manifests*."""
    found = {}
    for secret in filter(is_secret, manifests):
        data = with_data_only(secret).get("data")
        if isinstance(data, dict):
            found[ObjectRef.of(secret)] = data
    return found


def regenerated_keys(
    manifests: Iterable[Object],
    render_again: Callable[[], Iterable[Object]],
    kube: Kube,
    may_change: Collection[str],
    earlier: Iterable[Object] = (),
) -> dict[ObjectRef, list[str]]:
    """Return, for each Secret, the keys whose earlier value helm would replace with a generated one.

    A value is generated if it differs between *manifests* and a second rendering. Certificates and their
    private keys are left out, and so are the keys in *may_change*, written as KEY or SECRET/KEY. A key
    that the cluster lacks counts only if the manifests in *earlier* have it, since it may be a new one.
    """
    first, known = secret_data(manifests), secret_data(earlier)
    changing = []
    for ref, data in first.items():
        present = _present_data(ref, kube)
        for key, value in data.items():
            is_allowed = key in may_change or f"{ref.name}/{key}" in may_change
            is_replaced = value != present[key] if key in present else key in known.get(ref, ())
            if is_replaced and not is_allowed:
                changing.append((ref, key))
    if not changing:
        return {}
    second = secret_data(render_again())
    harmless = _certificates_and_keys([str(value) for data in first.values() for value in data.values()])
    generated: dict[ObjectRef, list[str]] = {}
    for ref, key in changing:
        if second.get(ref, {}).get(key) != first[ref][key] and first[ref][key] not in harmless:
            generated.setdefault(ref, []).append(key)
    return generated


def _present_data(secret: ObjectRef, kube: Kube) -> Object:
    try:
        return (kube.get(*secret.address) or {}).get("data") or {}
    except OperationFailed as error:
        if error.code != FORBIDDEN:  # helm cannot replace a Secret that the user may not read
            raise
        return {}


def _certificates_and_keys(values: Collection[str]) -> set[str]:
    """Return those base64 *values* that are a PEM certificate, or the private key of one among them.

    A private key without a certificate may encrypt data, and so counts as a password.
    """
    with IMPORT_LOCK:
        from cryptography import x509
        from cryptography.exceptions import UnsupportedAlgorithm
        from cryptography.hazmat.primitives.serialization import load_pem_private_key

    found = set()
    public_keys = []
    for value in values:
        with suppress(ValueError, UnsupportedAlgorithm):
            certificates = x509.load_pem_x509_certificates(base64.b64decode(value))
            public_keys += [certificate.public_key() for certificate in certificates]
            found.add(value)
    for value in set(values) - found:
        with suppress(ValueError, TypeError, UnsupportedAlgorithm):
            if load_pem_private_key(base64.b64decode(value), password=None).public_key() in public_keys:
                found.add(value)
    return found


def is_accepted(task: StepTask, generated: Mapping[ObjectRef, list[str]]) -> bool:
    """Whether the user has agreed to replace these values: the plan listed them, or the step is replaced."""
    return task.recreate or task.context.deletions.accepts(task.cluster, _loss_names(generated))


def _loss_names(generated: Mapping[ObjectRef, list[str]]) -> list[str]:
    return [f"the value of {key} in {ref}" for ref, keys in generated.items() for key in keys]


def rejection(
    task: StepTask,
    what: str,
    generated: Mapping[ObjectRef, list[str]],
    claims: Iterable[ObjectRef],
    values: str,
    discard: str,
) -> DeletionRefused:
    """Return the error FG0880, which names the *generated* keys and the ways to go on.

    Args:
        what: What was left undone, such as `helm release db/db was not upgraded`.
        values: Where the user sets the chart's values.
        discard: How to delete the data. It is advised if the old value is gone.
    """
    listed = "; ".join(f"{', '.join(keys)} in {ref}" for ref, keys in generated.items())
    ref, (key, *_) = next(iter(generated.items()))
    template = f"""'go-template={{{{index .data "{key}" | base64decode}}}}'"""
    kubectl = f"praxis-forge cluster kubectl {task.cluster} --"
    show = f"{kubectl} get secret {ref.name} -n {ref.namespace} -o {template}"
    if key in _present_data(ref, task.kube):
        pin = f"pin it: give the chart the present value, which `{show}` prints, in {values}"
    else:
        pin = f"the old value is gone: {discard}; if you know it, give it to the chart in {values}"
    return DeletionRefused(
        _loss_names(generated),
        f"{what}, to keep its data readable",
        why=f"the chart would generate {listed} anew, "
        f"while {', '.join(map(str, claims))} may still need the old value",
        hint=f"{pin}; "
        f"if it may always change, add `mayRegenerate: [{key}]` to the step; "
        f"to replace it once, run `{task.context.deletions.up_command} {FLAG}`",
        code="FG0880",
    )
