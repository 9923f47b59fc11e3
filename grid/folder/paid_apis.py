"""Apply the InferenceProvider's rules for `spending` to a site's folder, as an API server would."""

from collections.abc import Iterator
from typing import Final

from grid.crd.spending_rules import broken_rules
from grid.folder.objects import ObjectKey
from grid.folder.references import Documents
from grid.kube.api import INFERENCE_PROVIDER, Document

CAPS: Final = ("usdPerDay", "usdPerMonth")


def refused_providers(declared: Documents, in_force: Documents) -> Iterator[tuple[ObjectKey, str]]:
    """Yield the key and the problem of each *declared* provider that breaks a rule.

    One that is not *in_force* counts as new.
    """
    for key, provider in declared.items():
        if key.plural != INFERENCE_PROVIDER.plural:
            continue
        stored = _spec(in_force[key]) if key in in_force else None
        for message in broken_rules(_spec(provider), stored):
            yield key, f"InferenceProvider {key.name}: {message}"


def _spec(provider: Document) -> Document:
    spec: Document = provider["spec"]
    spending = spec.get("spending") or {}
    # Unlike an API server, a folder can tell `usdPerMonth: null`, which means no limit, from an empty value.
    if any(name in spending and spending[name] is None for name in CAPS):
        return spec | {"spending": spending | {"unlimited": True}}
    return spec
