"""A cluster shared by the tests of one module, which may only add objects."""

from collections.abc import Iterator

import pytest

from tests.forge.kit.embedded_cluster import EmbeddedCluster, running


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[EmbeddedCluster]:
    with running(tmp_path_factory.mktemp("cluster")) as started:
        yield started
