"""The modules of this package share a cluster with two workers that plain kind has made, as a user's would be."""

import pytest

from tests.kit.docker_engine import new_name
from tests.real.plain_kind.cluster import UsersCluster


@pytest.fixture(scope="package")
def cluster(kind, tmp_path_factory):
    cluster = UsersCluster(new_name(), tmp_path_factory.mktemp("plain-kind"), kind)
    try:
        cluster.create()
        yield cluster
    finally:
        cluster.delete()
