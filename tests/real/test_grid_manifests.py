"""A real API server accepts the manifests that install Grid."""

from pathlib import Path

import pytest

pytestmark = pytest.mark.apiserver

DEPLOY = Path(__file__).parents[2] / "grid" / "deploy"


def test_the_kustomize_base_installs_and_its_pod_is_admitted(control_plane):
    control_plane.run("kubectl", "apply", "--server-side", "--validate=strict", "-k", str(DEPLOY))
    control_plane.run("kubectl", "wait", "--for=condition=Established", "-f", str(DEPLOY / "crds"))
    in_grid = ("kubectl", "--namespace=grid-system")
    control_plane.run(*in_grid, "wait", "--for=jsonpath={.status.replicas}", "deployment/grid-operator")
    assert "pod/grid-operator-" in control_plane.run(*in_grid, "get", "pods", "-o", "name")
