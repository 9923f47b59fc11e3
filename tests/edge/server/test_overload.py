"""Overload thresholds and their metric labels."""

import contextlib
import resource
from pathlib import Path

import pytest

from edge.config.model import Runtime
from edge.server.overload import ResourceLimits, ResourceUsage, exceeded_limit, measure, resource_limits

MOST = ResourceLimits(memory=100, descriptors=10, connections=5)


@pytest.mark.parametrize(
    ("load", "reason"),
    [
        pytest.param(ResourceUsage(100, 10, 5), None, id="all at their ceiling"),
        pytest.param(ResourceUsage(101, 99, 99), "memory", id="memory first"),
        pytest.param(ResourceUsage(1, 11, 1), "file_descriptors", id="descriptors"),
        pytest.param(ResourceUsage(1, 1, 6), "global_connections", id="connections"),
    ],
)
def test_verdicts(load: ResourceUsage, reason: str | None) -> None:
    assert exceeded_limit(load, MOST) == reason


def test_nothing_is_shed_without_limits() -> None:
    assert exceeded_limit(ResourceUsage(1 << 60, 1 << 30, 1 << 30), ResourceLimits(None, None, None)) is None


def test_descriptors_keep_a_reserve() -> None:
    assert resource_limits(Runtime(max_open_files=1000)).descriptors == 950
    assert resource_limits(Runtime(max_open_files=64)).descriptors == 32
    assert resource_limits(Runtime(max_open_files=64, shed_on_fd_pressure=False)).descriptors is None


def test_the_process_can_be_measured() -> None:
    load = measure(7)
    assert load.memory > 1 << 20
    assert load.descriptors > 2
    with contextlib.ExitStack() as opened:
        for _ in range(20):
            opened.enter_context(Path("/dev/null").open())
        assert measure(7).descriptors >= load.descriptors + 20
    assert load.connections == 7


def test_a_process_out_of_descriptors_knows_that_it_is() -> None:
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    with contextlib.ExitStack() as opened:
        resource.setrlimit(resource.RLIMIT_NOFILE, (measure(0).descriptors + 20, hard))
        opened.callback(resource.setrlimit, resource.RLIMIT_NOFILE, (soft, hard))
        with contextlib.suppress(OSError):
            while True:
                opened.enter_context(Path("/dev/null").open())
        load, most = measure(7), resource_limits(Runtime(max_open_files=1 << 20))
    assert exceeded_limit(load, most) == "file_descriptors"
