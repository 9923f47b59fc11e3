"""A cluster with a node, shared by the tests of one module, which may only add objects."""

from collections.abc import Iterator

import pytest

from tests.forge.kit.embedded_node import KUBECTL, EmbeddedNode, running_node
from tests.plugins.skips import not_installed


@pytest.fixture(scope="package")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[EmbeddedNode]:
    if not KUBECTL:
        pytest.skip(not_installed("kubectl"))
    with running_node(tmp_path_factory.mktemp("node")) as started:
        yield started
