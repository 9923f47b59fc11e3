"""Check that quick tests guard the modules of decisions.toml, on a seeded sample of cosmic-ray's mutants.

The mutants are made in a copy of the checkout. Each place in the source is drawn at most once, since an
arithmetic operator alone has eleven mutants. Annotations and decorators are left out.
"""

import argparse
import ast
import difflib
import gc
import multiprocessing
import os
import random
import resource
import shutil
import sys
import tempfile
import tomllib
from contextlib import chdir
from importlib import import_module
from importlib.util import cache_from_source
from itertools import chain
from pathlib import Path
from typing import NamedTuple

import pytest
from cosmic_ray.ast import ast_nodes, get_ast
from cosmic_ray.mutating import use_mutation
from cosmic_ray.plugins import get_operator, operator_names

ROOT = Path(__file__).parents[2]
GOAL = 0.9
TIMEOUT_S = 300
CPU_LIMIT_S = 40
QUICK = "not (long or slow or docker or kind or apiserver or llama)"
LIBRARIES = (
    "hypothesis.strategies",
    "pytest_asyncio",
    "pydantic.main",
    "yaml",
    "httpx",
    "aiohttp.web",
    "psutil",
    "cryptography.x509",
    "genai_prices.data",
    "jwt",
    "redis.asyncio",
)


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


class Mutant(NamedTuple):
    module: str
    line: int
    operator: str
    occurrence: int


def ranked_mutants(module, seed):
    """Yield a random rank and one mutant for each place. An edit of other lines changes neither."""
    source = Path(module).read_text()
    lines = source.splitlines()
    nodes = list(ast_nodes(get_ast(source)))
    skipped = declarations(module)
    by_place = {}
    for name in sorted(operator_names()):
        if get_operator(name).arguments():
            continue
        positions = chain.from_iterable(map(get_operator(name)().mutation_positions, nodes))
        for occurrence, (place, _) in enumerate(positions):
            if not any(start <= place < end for start, end in skipped):
                by_place.setdefault(place, []).append(Mutant(module, place[0], name, occurrence))
    for (line, column), mutants in by_place.items():
        chance = random.Random(f"{seed} {module} {lines[line - 1]} {column}")
        yield chance.random(), chance.choice(mutants)


def draw(modules, count, seed):
    ranked = sorted(chain.from_iterable(ranked_mutants(module, seed) for module in modules))
    return sorted(mutant for _, mutant in ranked[:count])


def run_pytest(tests):
    resource.setrlimit(resource.RLIMIT_CPU, (CPU_LIMIT_S, CPU_LIMIT_S))
    for stream in (sys.stdout, sys.stderr):
        os.dup2(os.open(os.devnull, os.O_WRONLY), stream.fileno())
    sys.path.insert(0, str(Path.cwd()))
    del sys.modules["tests"]
    flags = ["-x", "--assert=plain", "--tb=no", "-p", "pytest_asyncio.plugin", "--basetemp=.temporary"]
    os._exit(pytest.main([*flags, "-m", QUICK, *tests]))


def passes(tests):
    """Run pytest in a fork of this process, which has imported the libraries and none of the product."""
    process = multiprocessing.get_context("fork").Process(target=run_pytest, args=(tests,))
    process.start()
    process.join(TIMEOUT_S)
    process.kill()
    process.join()
    return process.exitcode == 0


def is_killed(mutant, tests):
    """Test a mutant, and print it if it survives."""
    bytecode = Path(cache_from_source(mutant.module))
    bytecode.unlink(missing_ok=True)  # a mutant may have its source's size and time
    with use_mutation(Path(mutant.module), get_operator(mutant.operator)(), mutant.occurrence) as texts:
        has_survived = passes(tests)
    bytecode.unlink(missing_ok=True)
    if has_survived:
        changes = list(difflib.unified_diff(*map(str.splitlines, texts), n=0))[3:]
        print(f"{mutant.module}:{mutant.line}", *changes, sep="\n", flush=True)
    return not has_survived


def main():
    decisions = read_decisions()
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("modules", nargs="*", help="default: all of decisions.toml")
    parser.add_argument("--count", type=int, default=300)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--again", type=Path, help="test only the survivors in this saved output")
    args = parser.parse_args()
    modules = args.modules or list(decisions)
    if unknown := set(modules) - decisions.keys():
        parser.error(f"not in decisions.toml: {', '.join(sorted(unknown))}")
    os.environ["PYTEST_DISABLE_PLUGIN_AUTOLOAD"] = "1"
    sys.dont_write_bytecode = False  # or each mutant would compile all its imports
    sample = draw(modules, args.count, args.seed)
    if args.again:
        places = args.again.read_text().splitlines()
        sample = [mutant for mutant in sample if f"{mutant.module}:{mutant.line}" in places]
    for library in LIBRARIES:
        import_module(library)
    gc.freeze()  # or each fork would copy the libraries as it collects garbage
    with tempfile.TemporaryDirectory() as copy, chdir(copy):
        shutil.copytree(ROOT, copy, symlinks=True, dirs_exist_ok=True, ignore=shutil.ignore_patterns(".*"))
        for tests in {tuple(decisions[mutant.module]) for mutant in sample}:
            if not passes(tests):
                sys.exit(f"these fail without a mutant, or take too long: {' '.join(tests)}")
        killed = sum(is_killed(mutant, decisions[mutant.module]) for mutant in sample)
    print(f"{killed} of {len(sample)} mutants were killed")
    return 0 if killed >= GOAL * len(sample) else 1


if __name__ == "__main__":
    sys.exit(main())
