"""Decide from a file's path whether a process may have read the file as code. No I/O."""

import fnmatch
import re
from pathlib import Path, PurePosixPath

from forge.plan.restarts.editor_files import is_editor_file


def _any_of(*patterns: str) -> re.Pattern[str]:
    return re.compile("|".join(map(fnmatch.translate, patterns)))


BY_PRODUCTS = (
    *(".git", ".forge", "forge-report", "lab-logs", ".venv", "venv", "node_modules", ".DS_Store"),
    *("__pycache__", "*.pyc", ".cache", ".*_cache", ".hypothesis", ".coverage"),
    *("*.log", "*.pid", "*.sock", "nohup.out"),
)
_BY_PRODUCT = _any_of(*BY_PRODUCTS)
_DATABASE_FILE = _any_of(
    *("*.rdb", "*.aof", "*.aof.manifest", "appendonlydir"),
    *("*.db", "*.db-*", "*.sqlite", "*.sqlite-*", "*.sqlite3", "*.sqlite3-*", "*.duckdb", "*.duckdb.wal"),
    "db.json",  # json-server and lowdb
)
DATABASE_MARKERS = ("PG_VERSION", "ibdata1", "WiredTiger")
"""The file names that identify a data directory of PostgreSQL, MySQL or MongoDB."""

_DOCUMENT = _any_of("*.md", "*.markdown", "*.rst", "*.adoc", "mkdocs.yml")
_PROJECT_NOTE = re.compile(
    r"(README|LICEN[CS]E|COPYING|NOTICE|CHANGELOG|CHANGES|AUTHORS|CONTRIBUTING|NOTES|TODO)(-\w+)?(\.txt)?",
    re.IGNORECASE,
)
_TEST_FILE = _any_of(
    *("test_*", "*_test.*", "*.test.*", "*.spec.*", "*_spec.rb"),
    *("test.*", "tests.*", "conftest.py", "pytest.ini", "tox.ini"),
)
_SOURCE_SUFFIXES = frozenset(
    {"py", "pyx", "rb", "rake", "ru", "php", "pl", "pm", "lua", "tcl", "r", "jl", "sh", "bash", "zsh", "ps1"}
    | {"js", "mjs", "cjs", "jsx", "ts", "mts", "cts", "tsx", "vue", "svelte", "astro", "coffee", "elm"}
    | {"java", "kt", "kts", "scala", "groovy", "clj", "cljs", "cljc", "cs", "fs", "vb", "swift", "dart"}
    | {"go", "rs", "c", "h", "cc", "cpp", "cxx", "hpp", "zig", "nim", "cr"}
    | {"ex", "exs", "erl", "hrl", "gleam", "hs", "ml", "lisp", "scm", "rkt"}
)
"""The file suffixes of programming languages. SQL is missing, because such a file is often a dump."""
_CONFIG_SUFFIXES = frozenset({"conf", "cnf", "cfg", "config", "ini", "toml", "yaml", "yml", "acl"})
_NUMBERED = re.compile(r"[vV]?\d")
_DUMP = re.compile("dump|backup", re.IGNORECASE)
_GIT_SETTING = _any_of(".gitignore", ".gitattributes", ".gitkeep", ".gitmodules", ".gitlab-ci.yml")
_TEST_FOLDERS = frozenset({"test", "tests", "__tests__", "testdata", "e2e", "cypress"})
_TOP_FOLDERS = frozenset({"doc", "docs", "spec", ".github"})
"""Names of folders that are taken to hold no application code, if they are at a project's top level.

Deeper down, a folder such as `app/docs` is often a module of the application.
"""


def is_written_by_programs(name: str) -> bool:
    """Return True for the name of a cache, a log, a database file or an editor's swap file."""
    return bool(_BY_PRODUCT.match(name)) or is_database_file(name) or is_editor_file(name)


def is_database_file(name: str) -> bool:
    return _DATABASE_FILE.match(name) is not None


def is_source_file(name: str) -> bool:
    """Return True if a file's name or path has the suffix of a programming language."""
    return _suffix(name) in _SOURCE_SUFFIXES


def is_config_file(name: str) -> bool:
    """Return True if a file's name or path has the suffix of a server's settings."""
    return _suffix(name) in _CONFIG_SUFFIXES


def is_worth_reading(path: str) -> bool:
    """Return True if a file that git does not track may be code, settings or a migration."""
    suffix = _suffix(path)
    return suffix in _SOURCE_SUFFIXES or suffix in _CONFIG_SUFFIXES or suffix == "sql" or "/migrat" in path


def _suffix(name: str) -> str:
    _, dot, suffix = name.rpartition(".")
    return suffix.lower() if dot else ""


def may_be_code(path: PurePosixPath) -> bool:
    """Guess from a path, relative to the project's root, whether a running service may use the file as code.

    The result is False for documentation, tests, git settings and files that programs write, such as logs and
    caches. It is True for anything else.
    """
    folders = path.parts[:-1]
    if any(map(is_written_by_programs, path.parts)):
        return False
    if _TEST_FOLDERS.intersection(folders) or _TOP_FOLDERS.intersection(folders[:1]):
        return False
    if _PROJECT_NOTE.fullmatch(path.name):
        return False
    return not any(pattern.match(path.name) for pattern in (_DOCUMENT, _TEST_FILE, _GIT_SETTING))


def is_migration(path: PurePosixPath) -> bool:
    """Return True for code below `migrat*` or `alembic`, and for a `*.sql` file that is no dump."""
    is_below = any(name.lower().startswith("migrat") or name == "alembic" for name in path.parts[:-1])
    if not is_below and (_suffix(path.name) != "sql" or _DUMP.search(str(path))):
        return False
    # `0007_add_lab_test.sql` is not a test.
    return may_be_code(path.with_name(f"numbered{path.suffix}") if is_numbered(path) else path)


def is_numbered(migration: PurePosixPath | Path) -> bool:
    """Whether a migration is one of a series, which runs only once, unlike `schema.sql` or `env.py`."""
    names = migration.parts[-2:]
    is_test = migration.name.startswith("test_") or migration.name == "__init__.py"
    return not is_test and (any(map(_NUMBERED.match, names)) or names[0] == "versions")
