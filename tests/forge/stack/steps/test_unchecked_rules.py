"""Without a CEL engine, a step writes no object that has rules."""

import json

import pytest

from forge.embedded import cel_engines
from forge.errors import OperationFailed
from tests.forge.kit.embedded_cluster import definition


@pytest.mark.parametrize(
    ("has_rules", "is_allowed", "is_written"),
    [(True, False, False), (True, True, True), (False, False, True)],
)
def test_an_object_with_rules_needs_an_engine_or_the_clusters_consent(
    lab, kube, monkeypatch, has_rules, is_allowed, is_written
):
    monkeypatch.setattr(cel_engines, "installed_engine", lambda: None)
    kind = f"Rule{int(has_rules)}{int(is_allowed)}"
    size = {"type": "integer", "x-kubernetes-validations": [{"rule": "self > 0"}] * has_rules}
    crd = definition(f"{kind.lower()}s", kind, {"type": "object", "properties": {"size": size}})
    made = {"apiVersion": "lab.test/v1", "kind": kind, "metadata": {"name": "one"}, "size": 1}
    lab.write("all.yaml", f"---\n{json.dumps(crd)}\n---\n{json.dumps(made)}")
    spec = lab.spec("{type: manifest, path: all.yaml}")
    cluster = spec.spec.clusters[0].model_copy(update={"allow_unchecked_rules": is_allowed})
    spec = spec.model_copy(update={"spec": spec.spec.model_copy(update={"clusters": (cluster,)})})
    if is_written:
        lab.run_spec(spec)
    else:
        with pytest.raises(OperationFailed, match="would not be validated"):
            lab.run_spec(spec)
    assert (kube.get("lab.test/v1", kind, "default", "one") is not None) == is_written
