"""A fault is one class, its name and one line of registration, as CONTRIBUTING.md shows."""

import shutil
import subprocess
import sys
from pathlib import Path

import pytest

import forge
from forge.app.faults.kinds import KINDS
from forge.plan.faults.records import FaultMode
from tests.forge.kit.sweeps import embedded_lab, service
from tests.kit.guides import ROOT, blocks

TRIAL = """
import sys
from forge.api import open_lab
from forge.sweep.targets import list_experiments
from forge.ui.offers import offers

with open_lab(sys.argv[1], runtime="embedded") as lab:
    print(lab.fault.active()[0].traffic.impairment, lab.status().ok)
    lab.fault.restore()
    lab.fault.random("a", kinds=["throttle"], rounds=1, hold=0.01, seed=1)
    print([span.text for span in lab.fault.spans()][-1], lab.fault.active())
    print("throttle:a" in map(str, list_experiments(lab)))
    groups = offers(lab.monitor().snapshot(60), "service/a", {})
    print("throttle" in [button.action for group in groups for button in group.offers])
"""


def test_each_stored_name_has_a_final_class():
    assert set(KINDS) == set(FaultMode)
    assert all(vars(type(kind)).get("__final__") for kind in KINDS.values())


@pytest.mark.long
def test_the_documented_fault_works_in_a_copy_of_forge(tmp_path):
    module = blocks(ROOT / "CONTRIBUTING.md", "python")[1]
    name, registration = blocks(ROOT / "CONTRIBUTING.md", "text")[1:]
    copy = shutil.copytree(Path(forge.__file__).parent, tmp_path / "forge")
    (copy / "app/faults/kinds/throttle.py").write_text(module)
    imported, listed = registration.splitlines()
    for file, before, added in (
        ("plan/faults/records.py", '    STOP = "stop"\n', f"    {name}"),
        ("app/faults/kinds/__init__.py", "from forge.plan", f"{imported}\n"),
        ("app/faults/kinds/__init__.py", "    Stop(),", listed),
    ):
        (copy / file).write_text((copy / file).read_text().replace(before, added + before))

    def run(*arguments):
        argv = [sys.executable, *arguments]
        return subprocess.check_output(argv, cwd=tmp_path, env=lab.environ, text=True, timeout=120)

    serve = ("sh", "-c", 'exec python3 -m http.server 8000 --bind "$POD_IP"')
    spec = {
        "images": [{"name": "x", "process": []}],
        "services": [service(n, "x", 8000, *serve) for n in "ab"],
    }
    with embedded_lab(tmp_path / "lab", spec, {"app/empty": ""}) as lab:
        lab("up")
        assert run("-m", "forge", "fault", "throttle", "a", "--config=lab/forge.yaml") == "throttle:a\n"
        printed = run("-c", TRIAL, "lab").splitlines()
    del printed[1]  # the seed
    assert printed == ["0.1Mbit True", "throttle:a (0.1Mbit) ()", "True", "True"]
