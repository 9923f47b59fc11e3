"""The C extension, built with ASan and UBSan, agrees with llhttp and the Python encoder; see `native_fuzz`.

The long run draws a seed and prints it. EDGE_FUZZ_SEED repeats it.
"""

import os
import random
import subprocess
import sys
import sysconfig
from pathlib import Path

import pytest

import edge.wire
from tests.edge.wire.native_fuzz import CHECKS
from tests.kit.repeats import some_of
from tests.plugins.skips import require

pytestmark = pytest.mark.slow


SOURCE = Path(edge.wire.__file__).with_name("_heads.c")
STRICT = ["-std=c99", "-pedantic", "-Wall", "-Wextra", "-Wshadow", "-Wconversion", "-Werror"]
SANITIZED = ["-O1", "-g", "-fsanitize=address,undefined", "-fno-sanitize-recover=all"]


@pytest.fixture(scope="module")
def fuzz(tmp_path_factory):
    require("gcc")
    runtime = subprocess.check_output(["gcc", "-print-file-name=libasan.so"], text=True).strip()
    headers = Path(sysconfig.get_path("include"))
    if not Path(runtime).is_absolute() or not (headers / "Python.h").exists():
        pytest.skip("GCC's AddressSanitizer or Python's headers are missing: install libasan and python3-dev")
    library = tmp_path_factory.mktemp("native") / "_heads.so"
    subprocess.run(
        ["gcc", *STRICT, *SANITIZED, "-shared", "-fPIC", "-isystem", headers, SOURCE, "-o", library],
        check=True,
    )
    # Python's own allocator would hide overruns. It frees little at exit, so `memory` finds the leaks.
    environ = os.environ | {"LD_PRELOAD": runtime, "PYTHONMALLOC": "malloc", "ASAN_OPTIONS": "detect_leaks=0"}

    def run(check, seed, rounds):
        argv = [sys.executable, "-m", "tests.edge.wire.native_fuzz", library, check, str(seed), str(rounds)]
        return subprocess.run(argv, cwd=SOURCE.parents[2], env=environ, check=False).returncode

    return run


@pytest.mark.parametrize("check", CHECKS)
def test_a_sample_of_inputs(fuzz, check):
    assert fuzz(check, 1, 1000) == 0


@pytest.mark.long
@pytest.mark.parametrize("check", CHECKS)
def test_many_inputs(fuzz, check):
    seed = os.environ.get("EDGE_FUZZ_SEED") or random.randrange(1 << 32)
    print(f"EDGE_FUZZ_SEED={seed}")  # noqa: T201
    assert fuzz(check, seed, len(some_of(range(100_000)))) == 0
