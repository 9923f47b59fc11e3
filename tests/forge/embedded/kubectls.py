"""The kubectl versions on this machine, as pytest parameters. Only the long suite runs more than the first."""

import pytest

from tests.kind import fetch
from tests.plugins.skips import not_installed

KUBECTLS = [
    pytest.param(binary, id=version, marks=[pytest.mark.long] if index else [])
    for index, (version, binary) in enumerate(fetch.kubectls().items())
] or [pytest.param("", id="none", marks=pytest.mark.skip(not_installed("kubectl")))]
