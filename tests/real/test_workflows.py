"""actionlint accepts this repository's workflow and the one in the CI guide."""

import subprocess

import pytest

from tests.kind import fetch
from tests.kit.guides import ROOT, blocks

pytestmark = pytest.mark.apiserver  # the stage that has the downloaded tools


def lint(text):
    return subprocess.run([fetch.actionlint(), "-"], input=text, capture_output=True, text=True, check=False)


def test_workflows_are_valid():
    for text in ((ROOT / ".github/workflows/ci.yml").read_text(), *blocks("docs/guides/ci.md", "yaml")):
        assert (done := lint(text)).returncode == 0, done.stdout
        assert lint(text.replace("runs-on", "run-on")).returncode == 1
