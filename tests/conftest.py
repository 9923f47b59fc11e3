"""Fixtures and settings shared by all tests."""

import gc
import os
import signal

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

pytest.register_assert_rewrite(
    "tests.forge.kit.clusters_contract",
    "tests.forge.host.engine_contract",
    "tests.forge.kit.golden",
    "tests.forge.kit.host_contract",
    "tests.forge.kit.material_contract",
)

# These come after the registration, because they import the modules that it names.
from tests.kind.fixtures import kind  # noqa: E402
from tests.kit.docker_engine import docker  # noqa: E402
from tests.kit.podman_engine import podman  # noqa: E402
from tests.plugins.spread import pytest_collection_modifyitems  # noqa: E402
from tests.real.control_plane import control_plane  # noqa: E402
from tests.real.llama_cpp import llama_cpp  # noqa: E402

__all__ = ["control_plane", "docker", "kind", "llama_cpp", "podman", "pytest_collection_modifyitems"]


@pytest.hookimpl(optionalhook=True)
def pytest_xdist_auto_num_workers(config) -> int:
    """More workers than cores, because tests wait for leases, probes and processes. Quick ones wait least."""
    spare = 1 if config.getoption("quick_modules") else 2
    return min(os.cpu_count() or 1, 15) + spare


@pytest.hookimpl(wrapper=True)
def pytest_collection():
    """Exempt the collected tests and their imports from garbage collection, where each pass takes a second."""
    # The first property warns unless it finds the owner of Hypothesis's generator, which freezing would hide.
    given(st.none())(lambda _: None)()
    gc.disable()
    try:
        return (yield)
    finally:
        gc.freeze()
        gc.set_threshold(20_000)  # at the default, collections take a twelfth of the tests' time
        gc.enable()


def pytest_itemcollected(item):
    """A class cannot mark the tests that it inherits. If it names some in `IN_CI`, the others are `long`."""
    in_ci = getattr(item.cls, "IN_CI", None)
    if in_ci is None:
        return
    assert set(in_ci) <= set(dir(item.cls)), f"{item.cls.__name__}.IN_CI names a test that does not exist"
    if item.originalname not in in_ci:
        item.add_marker(pytest.mark.long)


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_logreport(report):
    """Nothing reads the keywords of a pass, and they are a large part of what a worker sends for it."""
    if report.passed:
        report.keywords = {}


@pytest.fixture(scope="session", autouse=True)
def _private_kubectl_cache(tmp_path_factory):
    """kubectl would otherwise leave a folder for each test's API server in ~/.kube."""
    os.environ["KUBECACHEDIR"] = str(tmp_path_factory.mktemp("kubectl-cache"))


# No deadlines, because a busy machine must not fail a test. Examples are seeded, so that results depend only
# on the change. `make test-long` draws more, at random, and a failure prints how to reproduce it.
settings.register_profile("random", deadline=None, print_blob=True, derandomize=False)
settings.register_profile("seeded", deadline=None, print_blob=True, derandomize=True, max_examples=40)
settings.load_profile("seeded")

# A shell's background job ignores SIGINT, and so would every program that the tests interrupt.
if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
    signal.signal(signal.SIGINT, signal.default_int_handler)

# Most tests are about something else than the wait for a program without a probe.
os.environ["FORGE_MIN_UPTIME"] = "0.4"

# `ls`, `gc` and the `auto` runtime ask an engine. Only a test's own may answer, never the machine's.
os.environ["DOCKER_HOST"] = "unix:///nonexistent/docker.sock"
