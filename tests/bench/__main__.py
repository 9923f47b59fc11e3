"""`make bench`: run the named benchmarks, or all of them, in sequence.

Each `tests/bench/NAME.py` has a `main() -> None` that compares its targets within one run and prints the
results, method and goal. A missed goal is not a failure, because machines differ.
"""

import importlib
import sys
from pathlib import Path


def main(names: list[str]) -> None:
    here = Path(__file__).parent
    known = sorted(p.stem for p in here.glob("*.py") if not p.stem.startswith("_"))
    for name in names or known:
        module = importlib.import_module(f"tests.bench.{name}")
        if hasattr(module, "main"):
            print(f"\n== {name}: {(module.__doc__ or '').splitlines()[0]}", flush=True)
            module.main()


if __name__ == "__main__":
    main(sys.argv[1:])
