"""`grid-e2e`: run fault scenarios against the grid-edge lab. See docs/architecture/verifier.md.

It uses `praxis-forge`, the network and `grid.contract`, and imports no other code that it verifies.

Many projects keep their own tests in a folder `e2e`. Without an `__init__.py`, Python would import this
package instead, wherever the two are on `sys.path`. So this package gives its name to such a folder.
"""

import sys
from pathlib import Path


def _users_folders() -> list[str]:
    found = []
    for entry in sys.path:
        folder = Path(entry, __name__).absolute()
        has_modules = any(folder.glob("*.py")) or any(folder.glob("*/*.py"))
        if has_modules and not (folder / "__init__.py").exists():
            found.append(str(folder))
    return found


def _is_the_program() -> bool:
    """Whether this process is `grid-e2e`, `python -m e2e` or `python -m e2e.main`."""
    if sys.argv[:1] == ["-m"]:  # Python is still looking for the module
        module = sys.orig_argv[-len(sys.argv)]
        return module.removeprefix("-m") in ("e2e", "e2e.main")
    return bool(sys.argv) and Path(sys.argv[0]).name == "grid-e2e"


if not _is_the_program():
    __path__ = _users_folders() or __path__
