"""Start a short command sooner, by importing only the modules that it uses."""

import gc
import os
import sys

_LAZY_IMPORTERS = frozenset({"forge", "grid", "edge", "kubernetes", *sys.stdlib_module_names})
"""The packages whose `import` statements become lazy. All others are eager, even with `lazy`."""


def skip_pydantic_plugins() -> None:
    """Keep pydantic from searching every installed package for plugins, none of which needs our settings.

    Forge must not call this, because the user's programs inherit its environment.
    """
    os.environ.setdefault("PYDANTIC_DISABLE_PLUGINS", "__all__")


def collect_garbage_rarely() -> None:
    """At Python's default threshold, garbage collection during imports takes a fifth of a short command."""
    gc.set_threshold(250_000)


def import_lazily() -> None:
    """From now on, run each import when its name is first used. Before Python 3.15, do nothing.

    A server must not call this. An upgrade replaces its files, and a request must not wait for an import.
    """
    if sys.version_info >= (3, 15):
        sys.set_lazy_imports_filter(lambda importer, *_: str(importer).partition(".")[0] in _LAZY_IMPORTERS)
        sys.set_lazy_imports("all")
