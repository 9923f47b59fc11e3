"""A step type is one module and one line of registration, as CONTRIBUTING.md shows."""

import inspect
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

import forge
from forge.spec.steps import STEP_TYPES, ForEachStep
from forge.stack.task import RunnableStep
from tests.kit.guides import ROOT, blocks

TRIAL = """
from pathlib import Path

from tests.forge.kit.fake_kube_api import FakeCluster, FakeKube
from tests.forge.stack.step_lab import StepLab

cluster = FakeCluster()
lab = StepLab(Path.cwd(), lambda name: FakeKube(cluster, name))
fingerprints = set()
for text in ("hello", "goodbye"):
    lab.write("east.txt", text)
    (made,) = lab.run("{type: banner, path: '{{ cluster.name }}.txt'}")
    fingerprints.add(made.fingerprint)
    print(lab.kube("east").get(*made.objects[0].address)["data"]["text"], len(fingerprints))
lab.remove(*lab.made)
print(lab.kube("east").get(*made.objects[0].address))
"""


@pytest.mark.parametrize("shape", [s for s in STEP_TYPES if s is not ForEachStep], ids=lambda s: s.__name__)
def test_types_are_final_so_that_mypy_finds_missing_methods(shape) -> None:
    assert vars(shape).get("__final__")
    assert not inspect.isabstract(shape)
    assert issubclass(shape, RunnableStep)


@pytest.mark.slow
def test_the_documented_type_works_in_a_copy_of_forge(tmp_path: Path) -> None:
    module = blocks(ROOT / "CONTRIBUTING.md", "python")[0]
    imported, registration = blocks(ROOT / "CONTRIBUTING.md", "text")[0].splitlines()
    copy = shutil.copytree(
        Path(forge.__file__).parent, tmp_path / "forge", ignore=shutil.ignore_patterns("explain")
    )
    (tmp_path / "tests").symlink_to(ROOT / "tests")
    (copy / "stack/steps/banner.py").write_text(module)
    registry = copy / "spec/steps.py"
    source = registry.read_text().replace("__all__", f"{imported}\n__all__")
    registry.write_text(source.replace("    ForEachStep,\n", f"ForEachStep, {registration}"))
    output = subprocess.check_output([sys.executable, "-c", TRIAL], cwd=tmp_path, text=True, timeout=120)
    assert output.splitlines() == ["hello 1", "goodbye 2", "None"]
