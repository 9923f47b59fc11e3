"""The base image and build context for building the project's image offline."""

import importlib
import shutil
import sysconfig
from importlib import metadata
from pathlib import Path

from forge.host.engine import Engine
from tests.kit import wheelhouse
from tests.kit.images import compiled, import_tree, library_files, python_files, tar

ROOT = Path(__file__).parents[2]
BASE = "praxis.test/praxis-base:dev"


def prepared(engine: Engine, context: Path) -> str:
    """Copy the sources and dependency wheels into *context*, import the base image and return its name."""
    for package in ("forge", "grid", "edge", "e2e", "requirements"):
        shutil.copytree(ROOT / package, context / package, dirs_exist_ok=True)
    for file in (
        ".dockerignore",
        "LICENSE",
        "NOTICE",
        "README.md",
        "hatch_build.py",
        "pyproject.toml",
        "praxis_frozen.py",
        "praxis_shared_names.py",
        "praxis_startup.py",
        "praxis_version.py",
        "pytest_praxis_forge.py",
    ):
        shutil.copy(ROOT / file, context)
    wheelhouse.make(context / "wheelhouse")
    base(engine, BASE)
    return BASE


def base(engine: Engine, tag: str, installed: dict[str, Path] | None = None) -> None:
    """This machine's Python with pip and venv, as an image. installed: further files for its site-packages."""
    pip = Path(str(importlib.import_module("pip").__file__)).parent
    files = python_files()
    library = next(Path(place).parent for place in files if place.endswith("/os.py"))
    # Outside a venv, Debian's Python looks only in dist-packages.
    packages = "dist-packages" if "deb_system" in sysconfig.get_scheme_names() else "site-packages"
    files |= {
        str(library / packages / "pip" / path.relative_to(pip)): path
        for path in pip.rglob("*")
        if path.is_file() and "__pycache__" not in path.parts
    }
    files.pop(str(library / "EXTERNALLY-MANAGED"), None)  # the official image lets pip install
    extensions = wheels_libraries()
    for name, path in (installed or {}).items():
        files[str(library / packages / name)] = path
        if path.suffix == ".so":
            extensions.append(path)
    tree = tar(files | compiled(files) | library_files(extensions))
    import_tree(engine, tag, tree)


def wheels_libraries() -> list[Path]:
    """List the dependencies' extension modules, whose shared libraries the image must include."""
    found = []
    for name in wheelhouse.needed(wheelhouse.PROJECT):
        for file in metadata.distribution(name).files or ():
            path = Path(str(file.locate()))
            if path.suffix == ".so" and path.is_file():
                found.append(path)
    return found
