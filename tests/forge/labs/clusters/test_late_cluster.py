"""An API server that appears during the run, with labels and waits by label, on embedded clusters."""

import json
import secrets
import shutil

import pytest

from tests.forge.kit.forked_forge import ForkedForge

pytestmark = [pytest.mark.slow, pytest.mark.needs("kubectl")]

HEAD = """\
apiVersion: forge.praxis.dev/v1alpha1
kind: Environment
metadata: {name: NAME}
spec:
  runtime: {provider: embedded}
"""
LAB = """\
  certificates:
    authorities: [{name: ca}]
    leaves: [{name: web, authority: ca, sans: {dns: [web.test]}}]
  clusters:
    - {name: inner, driver: existing, kubeconfig: .forge/runtime/inner.kubeconfig, stacks: [fill]}
    - {name: host, stacks: [install]}
  stacks:
    install:
      steps:
        - type: exec
          command: [cp, server.kubeconfig, .forge/runtime/inner.kubeconfig]
          writes: [.forge/runtime/inner.kubeconfig]
          undo: [sh, -c, 'kubectl --kubeconfig server.kubeconfig get secrets -o name >left']
    fill:
      steps:
        - type: secret
          name: web
          secretType: kubernetes.io/tls
          files: {tls.crt: .forge/runtime/certs/web/tls.crt, tls.key: .forge/runtime/certs/web/tls.key}
          labels: {example.org/from: "{{ cluster.name }}"}
          annotations: {note: any text}
        - {type: wait, resource: secrets, selector: example.org/from=inner, condition: exists, timeout: 30s}
"""


def new_lab(folder, text):
    folder.mkdir()
    (folder / "forge.yaml").write_text(HEAD.replace("NAME", f"late-{secrets.token_hex(4)}") + text)
    return ForkedForge(folder, {"XDG_STATE_HOME": str(folder.parent / "xdg")}, timeout_s=200)


@pytest.mark.long
def test_a_cluster_whose_kubeconfig_a_step_writes(tmp_path):
    servers = new_lab(tmp_path / "servers", "  clusters: [{name: one}, {name: two}]\n")
    lab = new_lab(tmp_path / "lab", LAB)
    try:
        servers("up")
        for name in ("one", "two"):  # the second stands for a server that was installed anew
            shutil.copy(
                servers.folder / f".forge/clusters/{name}/kubeconfig", lab.folder / "server.kubeconfig"
            )
            assert "step/inner/fill/01-secret" in lab("plan", "--diff").stdout
            lab("up")
            found = servers("cluster", "kubectl", name, "--", "get", "secret/web", "-ojson").stdout
            metadata = json.loads(found)["metadata"]
            assert metadata["labels"]["example.org/from"] == "inner"
            assert metadata["annotations"]["note"] == "any text"
            assert lab.data("plan")["changes"] == []
        assert lab.data("status")["ok"]

        config = lab.folder / "forge.yaml"
        config.write_text(config.read_text().replace("from=inner", "from=other").replace("30s", "300ms"))
        assert "no secrets match example.org/from=other yet" in lab("up", check=6).stderr
    finally:
        try:
            lab("down")
        finally:
            servers("down")
    assert "secret/web" not in (lab.folder / "left").read_text()
    assert not (lab.folder / ".forge").exists()
