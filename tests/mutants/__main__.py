"""Check that quick tests guard the modules of decisions.toml, on a seeded sample of cosmic-ray's mutants.

The mutants are made in a copy of the checkout. Each place in the source is drawn at most once, since an
arithmetic operator alone has eleven mutants. Annotations and decorators are left out.
"""

import argparse
import ast
import compileall
import os
import random
import shlex
import shutil
import sys
import tempfile
import tomllib
from contextlib import chdir
from importlib.util import cache_from_source
from pathlib import Path

from cosmic_ray.commands import init
from cosmic_ray.mutating import mutate_and_test
from cosmic_ray.work_db import use_db
from cosmic_ray.work_item import TestOutcome, WorkerOutcome

ROOT = Path(__file__).parents[2]
GOAL = 0.9
TIMEOUT_S = 120


def read_decisions():
    """Return the test files of each module."""
    decisions = {}
    for modules in tomllib.loads(Path(__file__).with_name("decisions.toml").read_text()).values():
        decisions |= modules
    return decisions


def declarations(module):
    """Return the start and end of each annotation and decorator."""
    spans = []
    for node in ast.walk(ast.parse(Path(module).read_text())):
        for part in filter(None, (getattr(node, "annotation", None), getattr(node, "returns", None))):
            spans.append(((part.lineno, part.col_offset), (part.end_lineno, part.end_col_offset)))
        for part in getattr(node, "decorator_list", ()):
            spans.append(((part.lineno, 0), (part.end_lineno, part.end_col_offset)))
    return spans


def draw(modules, count, seed):
    with use_db("mutants.sqlite") as database:
        init([Path(module) for module in modules], database, {})
        mutations = [item.mutations[0] for item in database.work_items]
    skipped = {module: declarations(module) for module in modules}
    by_place = {}
    for mutation in sorted(mutations, key=lambda each: (each.operator_name, each.occurrence)):
        module = str(mutation.module_path)
        if not any(start <= mutation.start_pos < end for start, end in skipped[module]):
            by_place.setdefault((module, mutation.start_pos), []).append(mutation)
    chance = random.Random(seed)
    places = chance.sample(sorted(by_place), min(count, len(by_place)))
    return [chance.choice(by_place[place]) for place in sorted(places)]


def survives(mutations, tests):
    """Return whether the tests pass, and the mutant's diff."""
    for mutation in mutations:  # a mutant may have its source's size and time
        Path(cache_from_source(mutation.module_path)).unlink(missing_ok=True)
    flags = [
        "-x",
        "--assert=plain",
        "-p",
        "pytest_asyncio.plugin",
        "-m",
        "not (long or slow or docker or kind)",
    ]
    result = mutate_and_test(
        mutations, shlex.join([sys.executable, "-m", "pytest", *flags, *tests]), TIMEOUT_S
    )
    if result.worker_outcome != WorkerOutcome.NORMAL or result.test_outcome == TestOutcome.INCOMPETENT:
        sys.exit(result.output)
    return result.test_outcome == TestOutcome.SURVIVED, result.diff


def main():
    decisions = read_decisions()
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("modules", nargs="*", help="default: all of decisions.toml")
    parser.add_argument("--count", type=int, default=300)
    parser.add_argument("--seed", type=int, default=1)
    args = parser.parse_args()
    modules = args.modules or list(decisions)
    if unknown := set(modules) - decisions.keys():
        parser.error(f"not in decisions.toml: {', '.join(sorted(unknown))}")
    os.environ["PYTEST_DISABLE_PLUGIN_AUTOLOAD"] = "1"
    with tempfile.TemporaryDirectory() as copy, chdir(copy):
        shutil.copytree(ROOT, copy, symlinks=True, dirs_exist_ok=True, ignore=shutil.ignore_patterns(".*"))
        compileall.compile_dir(copy, quiet=2)
        for tests in {tuple(decisions[module]) for module in modules}:
            if not survives([], tests)[0]:
                sys.exit(f"these fail without a mutant: {' '.join(tests)}")
        sample = draw(modules, args.count, args.seed)
        killed = 0
        for mutation in sample:
            has_survived, diff = survives([mutation], decisions[str(mutation.module_path)])
            if has_survived:
                print(diff, flush=True)
            else:
                killed += 1
    print(f"{killed} of {len(sample)} mutants were killed")
    return 0 if killed >= GOAL * len(sample) else 1


if __name__ == "__main__":
    sys.exit(main())
