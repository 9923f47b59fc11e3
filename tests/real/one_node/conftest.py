"""The modules of this package share one KIND cluster, because its boot takes longer than their tests.

Each module writes its own forge.yaml into the same folder. While the lab's name, its network and the cluster
`dev` stay the same, `up` keeps the cluster and removes what the previous module deployed.
"""

import pytest

from tests.forge.kit.forked_forge import ForkedForge
from tests.kit.docker_engine import new_name


@pytest.fixture(scope="package")
def forge(kind, tmp_path_factory):
    """The command in the shared folder, whose name is the lab's."""
    home = tmp_path_factory.mktemp("one-node")
    forge = ForkedForge(home / new_name(), {**kind.env, "XDG_STATE_HOME": str(home / "xdg")}, timeout_s=500)
    forge.folder.mkdir()
    yield forge
    forge("down")
