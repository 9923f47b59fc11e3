"""`praxis-forge test` on KIND. The runs that pass and fail share the cluster of the one that is cancelled."""

import pytest

from tests.forge.kit.compose import HEAD, write_files
from tests.forge.kit.forked_forge import ForkedForge
from tests.forge.kit.praxis_forge import read_until
from tests.kit.docker_engine import new_name

pytestmark = [pytest.mark.kind, pytest.mark.long]

SPEC = """
spec:
  runtime: {provider: docker, clusterPrefix: %s}
  clusters: [{name: dev, nodeImage: "%s", stacks: [app]}]
  stacks: {app: {steps: [{type: configmap, name: app, data: {a: b}}]}}
"""


def test_a_pass_a_failure_and_a_sigterm(kind, docker, tmp_path):
    name = new_name()
    lab = ForkedForge(tmp_path / name, {**kind.env, "XDG_STATE_HOME": str(tmp_path / "xdg")}, timeout_s=500)
    write_files(lab.folder, {"forge.yaml": HEAD % name + SPEC % (name, kind.node_image)})
    try:
        with lab.running("test", "--", "sh", "-c", "echo began; sleep 900") as creator:
            read_until(creator.stdout, "began")
            assert lab("test", "--", "kubectl", "get", "cm/app", "-ojsonpath={.data.a}").stdout == "b"
            assert not (lab.folder / "lab-logs").exists()
            lab("test", "--", "kubectl", "get", "cm/missing", check=1)
            assert list(lab.folder.glob("lab-logs/*/clusters/dev/objects.json"))
            assert docker.container(f"{name}-dev-control-plane") is not None

            creator.terminate()
            assert creator.wait() == 143
        assert docker.container(f"{name}-dev-control-plane") is None
        assert sorted(path.name for path in lab.folder.iterdir()) == ["forge.yaml", "lab-logs"]
    finally:
        lab("down")
