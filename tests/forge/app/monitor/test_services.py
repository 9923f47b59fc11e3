"""The monitor judges a service's exit as a plan does."""

from contextlib import closing

import pytest

from forge.api import open_lab
from tests.forge.kit.praxis_forge import Forge
from tests.kit.eventually import eventually

LAB = """\
apiVersion: forge.praxis.dev/v1alpha1
kind: Environment
metadata: {name: exits}
spec:
  runtime: {provider: embedded}
  images: [{name: "app:1", process: []}]
  services:
    - {name: job, image: "app:1", restart: "no", args: ["true"]}
    - name: server
      image: "app:1"
      restart: "no"
      args: [sh, -c, "until [ -e %s ]; do sleep 0.05; done"]
      ports: [{bindAddress: 127.0.0.1, host: 0, container: 8080}]
"""


@pytest.mark.slow
def test_a_clean_exit_is_a_failure_only_for_a_server(tmp_path):
    (tmp_path / "forge.yaml").write_text(LAB % (tmp_path / "quit"))
    forge = Forge(tmp_path)
    expected = {"job": ("healthy", "completed"), "server": ("failing", "exited with 0")}
    try:
        forge("up")
        (tmp_path / "quit").touch()
        with open_lab(tmp_path) as lab, closing(lab.monitor()) as monitor:
            eventually(
                lambda: {item.name: (item.health, item.summary) for item in monitor.snapshot().items},
                lambda verdicts: verdicts == expected,
            )
    finally:
        forge("down")
