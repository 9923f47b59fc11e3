"""Faults work on a kernel as users have it, with cgroup v2 and netem."""

import faulthandler

import pytest

from tests.kind import fetch
from tests.real import stock_kernel

pytestmark = [pytest.mark.kind, pytest.mark.long]

CONTRACT = "tests/forge/contract/test_sockets.py"
NAMES = "tests/forge/contract/test_names.py"
FAULTS = ("partition a both", "pause a", "loss a", "delay a, kill a")


def passes_in_the_guest(tests, folder, memory_gib, **options):
    if reason := fetch.unsupported():
        pytest.skip(reason)
    if not stock_kernel.kernel().exists():
        pytest.skip("qemu and Debian's kernel are not installed: run `python -m tests.real.stock_kernel`")
    faulthandler.cancel_dump_traceback_later()  # the guest has a longer limit of its own
    console = stock_kernel.run_pytest(tests, folder, memory_gib, **options)
    assert stock_kernel.PASSED in console, console[-20_000:]
    assert f" {len(tests)} passed" in console, console[-20_000:]


@pytest.mark.parametrize("runtime", ["embedded", "docker"])
def test_faults_of_services(runtime, tmp_path):
    tests = [f"test_who_answers_and_which_bytes_arrive[{runtime}-{faults}]" for faults in FAULTS]
    tests += [
        f"test_a_delay_holds_packets_back_and_a_loss_drops_some[{runtime}]",
        f"test_a_suspended_lab_keeps_its_connections[{runtime}]",
    ]
    tests = [f"{CONTRACT}::{test}" for test in tests]
    tests.append(f"{NAMES}::test_a_partition_leaves_the_names_and_localhost[{runtime}]")
    passes_in_the_guest(tests, tmp_path, 3, may_trace=runtime == "docker")
