"""The in-memory Kubernetes client satisfies the port's contract."""

import pytest

from tests.forge.kit.fake_kube_api import FakeCluster, FakeKube
from tests.forge.kit.kube_contract import KubeContract


class TestFakeKube(KubeContract):
    @pytest.fixture
    def kube(self) -> FakeKube:
        return FakeKube(FakeCluster())
