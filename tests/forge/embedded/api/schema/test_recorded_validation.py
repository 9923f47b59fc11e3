"""Validation, pruning, defaulting and managedFields match recorded responses."""

from collections.abc import Callable

import pytest

from forge.embedded.cel_engines import Engine, installed_engine
from tests.forge.embedded.recorded import different, names, replay, share
from tests.kit.cel import needs_cel

# Exchanges handled by other layers: content negotiation, versions, paths and printing.
ELSEWHERE = {
    "kube-apiserver-1.32-cr-crd-lifecycle": {"migrate-1", "migrate-2", "cr-finalizer"},
    "kube-apiserver-1.32-cr-create-metadata": {"kind-missing", "system-fields-2", "fm-no-agent"},
    "kube-apiserver-1.32-cr-list": {"table-create"},
    "kube-apiserver-1.32-cr-update-patch": {"put-rv-bad"},
}
# The other engine has no type checker, and indents a syntax error differently.
OF_THE_TYPE_CHECKER = {"crd-invalid-cel-type", "crd-invalid-cel-unknown-field", "crd-invalid-cel-syntax"}
LEAST = {
    "kube-apiserver-1.32-cr-validation": 74,
    "kube-apiserver-1.32-cr-cel": 14,
    "kube-apiserver-1.32-cr-server-side-apply": 64,
    "kube-apiserver-1.32-cr-update-patch": 57,
    "kube-apiserver-1.32-cr-crd-lifecycle": 46,
}


@pytest.mark.corpus
@pytest.mark.parametrize(
    "name",
    [
        pytest.param(name, marks=needs_cel if name.endswith(("-cel", "-lifecycle")) else ())
        for name in names()
    ],
)
def test_recorded_pairs_of_custom_resources(
    name: str, record_property: Callable[[str, object], None]
) -> None:
    outcomes = replay(name)
    record_property("recorded pairs equal", share(outcomes))
    excused = set() if installed_engine() is Engine.CPP else OF_THE_TYPE_CHECKER
    assert set(different(outcomes)) - excused <= ELSEWHERE.get(name, set())
    assert sum(o.equal or o.id in excused for o in outcomes) >= LEAST.get(name, 1)
