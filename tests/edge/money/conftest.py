from contextlib import closing

import pytest

from tests.edge.kit.books_in_memory import MemoryConnection


@pytest.fixture(scope="module")
def memory_connection():
    with closing(MemoryConnection()) as connection:
        yield connection


@pytest.fixture
def tables(memory_connection):
    """An empty usage file in memory."""
    memory_connection.clear()
    return memory_connection.database
