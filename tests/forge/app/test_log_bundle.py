"""What `export logs` takes from the state directory."""

from dataclasses import replace

import pytest

from forge.app.logs.bundle import export_logs
from forge.plan.values import Key, Recorded, RecordPhase
from tests.forge.kit.fake_lab import FakeLab, file

pytestmark = pytest.mark.usefixtures("brief_uptime")


def test_a_bundle_has_the_output_of_a_failed_tool_and_no_captured_value(tmp_path):
    lab = FakeLab(tmp_path)
    lab.write(
        file("name: a").replace("docker", "embedded").replace("image: 'app:1'", "command: [sleep, '9']")
    )
    lab.up()
    key = Key("step", "dev/app/01-capture")
    record = Recorded(key, RecordPhase.CREATED, captures={"address": "a captured value"})
    lab.lab.store.write(replace(lab.lab.state(), resources={key: record}))
    (lab.lab.state_dir / "logs").mkdir(exist_ok=True)
    (lab.lab.state_dir / "logs/kind-dev.failed.log").write_text("kubeadm refused\n")

    names, _ = export_logs(lab.lab, tmp_path / "bundle", 10)

    files = {name: (tmp_path / "bundle" / name).read_text() for name in names}
    assert files["logs/kind-dev.failed.log"] == "kubeadm refused\n"
    assert key.name in files["state.json"]
    assert "a captured value" not in "".join(files.values())
