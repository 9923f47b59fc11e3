"""Compiles the gateway's request path ahead of time, when a wheel is built or the project is installed.

    PRAXIS_COMPILE=0      the wheel is pure Python, as an editable install always is
    PRAXIS_COMPILE=1      compile, or fail
    PRAXIS_COMPILE=auto   compile where it can be done, else build the wheel without

Compiling takes minutes and only the gateway gains from it, so the default is not to.

Installers hide the output of a successful build, so the reason for not compiling goes into the wheel, where
`praxis-edge --version` and the start-up log read it.

mypyc compiles the modules listed in `[tool.hatch.build.targets.wheel.hooks.custom]` as one group, so calls
between them are direct. Each C file in that list becomes an extension of its own. The build works on a
temporary copy and leaves the source tree unchanged.
"""

import os
import platform
import shutil
import sys
import sysconfig
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

_GROUP = "praxis_edge"
# mypy generates the code that runs, so it is held at the tested version. The libraries supply types to it;
# without them the result is correct but slower.
_CEL_ENGINES = ("cel-expr-python", "common-expression-language")
_BUILD_REQUIREMENTS = (
    "mypy~=2.5.0",
    "setuptools>=69",
    "httptools>=0.8",
    "msgspec>=0.22",
    "prometheus-client>=0.21",
    "pydantic>=2.9",
)
_MYPY = "[mypy]\nignore_missing_imports = true\nfollow_imports = silent\ncache_dir = .mypy_cache\n"
_GENERATED = {".forge", "__pycache__", ".pytest_cache", "e2e-report", "forge-report"}
_REASON_FILE = "edge/interpreted.txt"


class CannotCompile(Exception):
    """A prerequisite of mypyc is missing."""


class MypycBuildHook(BuildHookInterface[Any]):
    """Adds the compiled modules to the wheel; their sources are in it too, for whoever reads a traceback."""

    PLUGIN_NAME = "custom"
    _folder: Path | None = None

    def dependencies(self) -> list[str]:
        return list(_BUILD_REQUIREMENTS) if _compile_mode() != "0" and not _missing_prerequisite() else []

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        if not _has_cel_wheel():
            required = self.metadata.core.dependencies
            required[:] = [name for name in required if not name.startswith(_CEL_ENGINES)]
        if version == "editable":
            return
        build_data["force_include"] |= _bundled_files(Path(self.root), self.config["bundle"])
        folder = self._folder = Path(tempfile.mkdtemp(prefix="praxis-compile-"))
        if _compile_mode() == "0":
            if not os.environ.get("PRAXIS_COMPILE"):
                _include_reason("PRAXIS_COMPILE=1 was not set for the install", folder, build_data)
            return
        try:
            if reason := _missing_prerequisite():
                raise CannotCompile(reason)
            made = _compile(Path(self.root), folder, self.config["modules"])
        except (Exception, SystemExit) as error:  # a compiler may fail in any way, and mypy exits
            if _compile_mode() != "auto":
                self.finalize(version, build_data, "")
                raise
            is_plain = isinstance(error, CannotCompile)
            reason = str(error) if is_plain else f"compiling failed, {type(error).__name__}: {error}"
            self.app.display_warning(f"the gateway is not compiled: {reason}")
            _include_reason(reason, folder, build_data)
            return
        build_data["force_include"] |= {str(path): name for path, name in made}
        build_data["pure_python"] = False
        build_data["infer_tag"] = True

    def finalize(self, version: str, build_data: dict[str, Any], artifact_path: str) -> None:  # noqa: ARG002
        if self._folder is not None:
            shutil.rmtree(self._folder, ignore_errors=True)


def _include_reason(reason: str, folder: Path, build_data: dict[str, Any]) -> None:
    (folder / "why").write_text(f"{reason}\n", "utf-8")
    build_data["force_include"][str(folder / "why")] = _REASON_FILE


def _bundled_files(root: Path, names: list[str]) -> dict[str, str]:
    """Map the templates' files to wheel paths. A running lab's `.forge` holds keys and must stay out."""
    found = (path.relative_to(root) for name in names for path in (root / name, *(root / name).rglob("*")))
    return {
        str(root / path): f"forge/_project/{path.as_posix()}"
        for path in found
        if _GENERATED.isdisjoint(path.parts) and (root / path).is_file()
    }


def _has_cel_wheel() -> bool:
    """Check what dependency markers cannot: both CEL engines need the GIL and, on Linux, glibc."""
    if sysconfig.get_config_var("Py_GIL_DISABLED"):
        return False
    return sys.platform != "linux" or platform.libc_ver()[0] == "glibc"


def _compile_mode() -> str:
    return os.environ.get("PRAXIS_COMPILE") or "0"


def _missing_prerequisite() -> str | None:
    """The reason that mypyc cannot run here, or None."""
    if sys.implementation.name != "cpython":
        return f"{sys.implementation.name} is not CPython"
    compiler = (os.environ.get("CC") or sysconfig.get_config_var("CC") or "cc").split()[0]
    if shutil.which(compiler) is None:
        return f"there was no C compiler ({compiler})"
    header = Path(sysconfig.get_path("include"), "Python.h")
    return None if header.exists() else f"there was no {header}"


def _compile(root: Path, folder: Path, patterns: list[str]) -> list[tuple[Path, str]]:
    """Run mypyc and return each shared library with its path in the wheel."""
    from mypyc.build import mypycify  # a requirement of this build only
    from setuptools import Extension

    source, out = folder / "source", folder / "out"
    for package in ("edge", "grid", "forge"):
        ignored = shutil.ignore_patterns("*.so", "__pycache__")
        shutil.copytree(root / package, source / package, ignore=ignored)
    for module in root.glob("praxis_*.py"):
        shutil.copy(module, source)
    before = Path.cwd()
    os.chdir(source)
    try:
        Path("mypy.ini").write_text(_MYPY)
        found = {path for pattern in patterns for path in Path().glob(pattern) if path.name != "__init__.py"}
        files = sorted(found)
        modules = [str(path) for path in files if path.suffix == ".py"]
        extensions = mypycify(
            ["--config-file=mypy.ini", *modules],
            opt_level="2",
            debug_level="0",
            group_name=_GROUP,
            multi_file=True,
        )
        extensions += [
            Extension(".".join(path.with_suffix("").parts), [str(path)])
            for path in files
            if path.suffix == ".c"
        ]
        command = _build_command(extensions)
        command.build_lib, command.build_temp = str(out), str(folder / "objects")
        command.ensure_finalized()
        command.run()
    finally:
        os.chdir(before)
    return [(path, path.relative_to(out).as_posix()) for path in sorted(out.rglob("*")) if path.is_file()]


def _build_command(extensions: list[Any]) -> Any:
    """A parallel `build_ext`: setuptools compiles one extension's sources serially, which takes minutes."""
    from setuptools import Distribution
    from setuptools.command.build_ext import build_ext

    cores = len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1

    class BuildOnAllCores(build_ext):
        def build_extensions(self) -> None:
            compile_one_by_one = self.compiler.compile

            def compile_all(sources: list[str], *rest: Any, **options: Any) -> list[str]:
                with ThreadPoolExecutor(cores) as pool:
                    made = pool.map(lambda source: compile_one_by_one([source], *rest, **options), sources)
                    return [file for files in made for file in files]

            self.compiler.compile = compile_all
            super().build_extensions()

    command = BuildOnAllCores(Distribution({"name": _GROUP, "ext_modules": extensions}))
    command.parallel = cores
    return command
