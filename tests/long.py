"""Run named parts of the long suites, and print the result and the time of each.

    python -m tests.long PART... [-- PYTEST_ARGUMENT...]

`long` stands for all parts that need no root, and `real-long` for the others. Split a part that takes more
than 30 minutes on two cores, and merge one that takes less than five.
"""

import json
import os
import subprocess
import sys
import time
from dataclasses import dataclass

REAL = "(docker or kind or apiserver or llama)"
EMBEDDED = f"long and not {REAL}"
SERVERS = f"long and {REAL} and not kind"
KIND = "long and kind"
QEMU = ("tests.real.vm", "tests.real.stock_kernel")


@dataclass(frozen=True)
class Part:
    """The tests below `paths` that have the `markers`, less the paths of other parts with the same markers.

    Attributes:
        workers: How many modules run at a time.
        installers: The modules that install what only this part needs.
        also: Tests with other markers that run afterwards, because they are too few for a part of their own.
    """

    markers: str
    paths: str
    workers: int = 1
    installers: tuple[str, ...] = ()
    also: "Part | None" = None


INTERPRETED = Part(f"not long and not {REAL}", "tests/edge", 4)
RANDOM_PROPERTIES = Part(f"hypothesis and not long and not {REAL}", "tests", 2)
README_WALK = Part("long", "tests/real/walk_readme.py")
LONG = {
    "gateway": Part(EMBEDDED, "tests/edge", 3, also=INTERPRETED),
    "grid": Part(EMBEDDED, "tests/grid", 3, also=RANDOM_PROPERTIES),
    "scenarios": Part(EMBEDDED, "tests/e2e", 2),
    "sabotage": Part(EMBEDDED, "tests/e2e/test_sabotage.py"),
    "fleet": Part(EMBEDDED, "tests/e2e/test_grid_fleet.py"),
    "fleet-sabotage": Part(EMBEDDED, "tests/e2e/test_fleet_sabotage.py"),
    "faults": Part(
        EMBEDDED,
        "tests/forge/contract tests/forge/sweep tests/forge/drill tests/forge/fault_run tests/forge/data_safety",
        3,
    ),
    "days": Part(EMBEDDED, "tests/forge/days", 2),
    "forge": Part(EMBEDDED, "tests/forge", 3),
    "releases": Part(EMBEDDED, "tests", 3),
}
REAL_LONG = {
    "engines": Part(SERVERS, "tests/forge/host", 2),
    "docker-faults": Part(SERVERS, "tests/forge/contract tests/forge/data_safety", 2),
    "docker-sweeps": Part(SERVERS, "tests/forge/sweep tests/forge/drill tests/forge/fault_run"),
    "docker-projects": Part(SERVERS, "tests/forge/compose tests/forge/labs/images/test_edit_loop.py", 2),
    "docker-days": Part(SERVERS, "tests/forge/days", 2),
    "docker-forge": Part(SERVERS, "tests/forge", 2),
    "convergence": Part(SERVERS, "tests/real/convergence", also=README_WALK),
    "composition": Part(SERVERS, "tests/real/composition"),
    "servers": Part(SERVERS, "tests/real", 2),
    "docker-releases": Part(SERVERS, "tests", 2),
    "kind-labs": Part(
        KIND,
        "tests/forge/labs/clusters/test_two_clusters_kind.py tests/forge/labs/clusters/test_hub_spoke_kind.py",
    ),
    "kind-etcd": Part(KIND, "tests/forge/labs/clusters/test_etcd_regions_kind.py"),
    "kind-driver": Part(KIND, "tests/forge/host"),
    "kind-images": Part(
        KIND, "tests/forge/labs/images/test_edit_loop.py tests/forge/labs/images/test_node_images.py"
    ),
    "kind-forge": Part(KIND, "tests/forge"),
    "kind-grid": Part(KIND, "tests/e2e"),
    "kind-nodes": Part(KIND, "tests/real/test_node_faults.py tests/real/plain_kind/test_nodes.py"),
    "kind-guides": Part(KIND, "tests/real"),
    "kind-releases": Part(KIND, "tests"),
    "kernel": Part(KIND, "tests/real/test_netem.py tests/real/test_stock_kernel.py", installers=QEMU),
    "kernel-kind": Part(KIND, "tests/real/test_stock_kernel_kind.py", installers=QEMU),
}
PARTS = LONG | REAL_LONG
SUITES = {"long": LONG, "real-long": REAL_LONG}


def selection(part):
    """Return the arguments of pytest that select a part."""
    paths = part.paths.split()
    folders = tuple(f"{path}/" for path in paths)
    arguments = ["-m", part.markers, *paths]
    for other in PARTS.values():
        if other.markers == part.markers:
            arguments += [f"--ignore={path}" for path in other.paths.split() if path.startswith(folders)]
    return arguments


def run(part, arguments):
    """Run all of a part's tests, and return the first exit code that is not 0."""
    for module in part.installers:
        subprocess.run([sys.executable, "-m", module], check=True)
    command = [sys.executable, "-m", "tests.run", *selection(part)]
    environ = dict(os.environ)
    if part.workers > 1:
        command += [f"-n{part.workers}", "--dist=loadgroup", "--no-loadscope-reorder"]
    if part.markers in (SERVERS, KIND):
        command = ["tests/real/isolated", *command, "--modules-marked=docker,kind,apiserver,llama"]
        environ["PRAXIS_TEST_SKIPS"] = "fail"
    else:
        command.append("--hypothesis-profile=random")
    code = subprocess.run([*command, *arguments], env=environ, check=False).returncode
    further_code = run(part.also, arguments) if part.also else 0
    return code or further_code


def matrix():
    """Return one job of GitHub's workflow for each part."""
    jobs = []
    for stage, parts in SUITES.items():
        jobs += [{"stage": stage, "part": name} for name in parts]
    return jobs


def main(argv):
    if argv == ["--matrix"]:
        print(json.dumps(matrix()))  # noqa: T201
        return
    split = argv.index("--") if "--" in argv else len(argv)
    names = []
    for name in argv[:split]:
        names += SUITES.get(name, [name])
    if not names or set(names) - PARTS.keys():
        sys.exit(f"name some of these parts: {' '.join([*SUITES, *PARTS])}")
    failed = []
    for name in names:
        started_at = time.monotonic()
        code = run(PARTS[name], argv[split + 1 :])
        print(f"== {name}: exit code {code} after {time.monotonic() - started_at:.0f} s", flush=True)  # noqa: T201
        if code != 0:
            failed.append(name)
    if failed:
        sys.exit(f"these parts failed: {' '.join(failed)}")


if __name__ == "__main__":
    main(sys.argv[1:])
