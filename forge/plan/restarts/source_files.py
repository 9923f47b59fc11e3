"""Tell from a file's path whether it is a program's by-product, code or a migration. No I/O."""

import fnmatch
import re
from pathlib import PurePosixPath

from forge.plan.restarts.editor_files import is_editor_file

BY_PRODUCTS = (
    *(".git", ".forge", "forge-report", "lab-logs", ".venv", "venv", "node_modules", ".DS_Store"),
    *("__pycache__", "*.pyc", ".cache", ".*_cache", ".hypothesis", "*.log", "*.pid", "*.sock", "nohup.out"),
    *(".coverage", ".coverage.*", "coverage.xml", "coverage.out", "lcov.info", "htmlcov", ".nyc_output"),
    *("junit*.xml", "TEST-*.xml", "report.xml", "report.html", "test-results", "playwright-report"),
    *("*.rdb", "*.aof", "*.aof.manifest", "appendonlydir", "db.json", "*.duckdb", "*.duckdb.wal"),
    *("*.db", "*.db-*", "*.sqlite", "*.sqlite-*", "*.sqlite3", "*.sqlite3-*"),
)
"""The names of caches, logs, test reports and databases."""
_BY_PRODUCT = re.compile("|".join(map(fnmatch.translate, BY_PRODUCTS)))
_CODE_SUFFIXES = frozenset(
    {"py", "pyx", "rb", "rake", "ru", "php", "pl", "pm", "lua", "tcl", "r", "jl", "sh", "bash", "zsh", "ps1"}
    | {"js", "mjs", "cjs", "jsx", "ts", "mts", "cts", "tsx", "vue", "svelte", "astro", "coffee", "elm"}
    | {"java", "kt", "kts", "scala", "groovy", "clj", "cljs", "cljc", "cs", "fs", "vb", "swift", "dart"}
    | {"go", "rs", "c", "h", "cc", "cpp", "cxx", "hpp", "zig", "nim", "cr", "html", "css", "erb", "j2"}
    | {"ex", "exs", "erl", "hrl", "gleam", "hs", "ml", "lisp", "scm", "rkt", "sql"}
    | {"conf", "cnf", "cfg", "config", "ini", "toml", "yaml", "yml", "acl", "properties", "env"}
)
_BELOW_MIGRATIONS = re.compile(r"(^|/)(migrat[^/]*|[^/]*_migrate|alembic)/", re.IGNORECASE)
_DUMP = re.compile(r"(dump|backup)s?[-_\d]*(/|\.sql$)", re.IGNORECASE)


def is_written_by_programs(name: str) -> bool:
    """Return True for the name of a cache, a log, a test report, a database or an editor's swap file."""
    return _BY_PRODUCT.match(name) is not None or is_editor_file(name)


def has_code_suffix(path: str) -> bool:
    """Return True if a file has the suffix of code, settings or SQL, or a name such as `.env.local`."""
    if path.rpartition("/")[2].startswith(".env."):
        return True
    _, dot, suffix = path.rpartition(".")
    return bool(dot) and suffix.lower() in _CODE_SUFFIXES


def is_migration(path: str) -> bool:
    """Return True for a file below a folder of migrations, and for a `*.sql` file that is no dump."""
    return bool(_BELOW_MIGRATIONS.search(path)) or (path.lower().endswith(".sql") and not _DUMP.search(path))


def series_folder(migration: str, mounted_at: str = "") -> PurePosixPath | None:
    """Return the folder of a numbered migration's series, or None for a file such as `env.py`."""
    path = PurePosixPath(migration)
    if path.name.startswith(".") or path.name == "__init__.py":
        return None
    if re.match(r"V?\d", path.parent.name):  # as Prisma's 20240131_orders/migration.sql
        return path.parent.parent
    # Doctrine writes Version20240131120000.php. Elsewhere, such a name is more likely that of a snapshot.
    is_in_folder = _BELOW_MIGRATIONS.search(migration) or _BELOW_MIGRATIONS.search(mounted_at)
    number = r"[vV]?\d|[A-Za-z]+\d{6}" if is_in_folder else r"[vV]?\d"
    return path.parent if re.match(number, path.name) or path.parent.name == "versions" else None


def migration_folders(migration: str) -> set[str]:
    """Return the folder of a migration's series, and those above it with a name such as `migrations`."""
    named = [one for one in PurePosixPath(migration).parents if _BELOW_MIGRATIONS.match(f"{one.name}/")]
    return {str(one) for one in (series_folder(migration, "migrations/"), *named) if one}
