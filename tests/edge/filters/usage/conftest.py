from contextlib import closing

import pytest

from tests.edge.kit.books_in_memory import MemoryConnection
from tests.edge.kit.usage_gateway import Gateway


@pytest.fixture(scope="module")
def usage_file(tmp_path_factory):
    with closing(MemoryConnection()) as connection:
        yield tmp_path_factory.mktemp("books") / "usage.db", connection


@pytest.fixture
def gateway(usage_file):
    file, connection = usage_file
    connection.clear()
    with closing(Gateway(file, connection)) as made:
        yield made
