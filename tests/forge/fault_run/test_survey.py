"""Which services hold data that a kill would delete."""

import pytest

from forge.fault_run.survey import data_in_memory
from forge.spec.services import NamedVolume, Service


@pytest.mark.parametrize(
    ("mount", "path"), [("memory:/data", "/data"), ("memory:/tmp", ""), ("disk:/data", "")]
)
def test_a_named_volume_in_memory_counts_as_a_tmpfs(mount, path):
    volumes = [NamedVolume(name="memory", tmpfs="size=1m"), NamedVolume(name="disk")]
    service = Service.model_validate({"name": "db", "image": "x", "volumes": [mount]})
    assert data_in_memory(service, volumes, ()) == path
