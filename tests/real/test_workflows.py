"""actionlint accepts this repository's workflows and those in the guides."""

import subprocess

import pytest

from tests.kind import fetch
from tests.kit.guides import ROOT, blocks

pytestmark = pytest.mark.apiserver  # the stage that has the downloaded tools


def lint(text):
    return subprocess.run([fetch.actionlint(), "-"], input=text, capture_output=True, text=True, check=False)


def test_workflows_are_valid():
    ours = [path.read_text() for path in (ROOT / ".github/workflows").iterdir()]
    assert ours
    (guide,) = (block for block in blocks("docs/guides/grid/labs.md", "yaml") if "runs-on" in block)
    (job,) = blocks("docs/guides/forge/ci.md", "yaml")
    for text in (*ours, guide, job):
        assert (done := lint(text)).returncode == 0, done.stdout
        assert lint(text.replace("jobs:", "job:")).returncode == 1
