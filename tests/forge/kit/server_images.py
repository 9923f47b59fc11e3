"""nginx and PostgreSQL images from this machine's Debian packages, which start as the official ones do.

Both start as root, prepare their own folders and then switch user.
"""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from forge.host.engine import Engine
from tests.kit.images import import_tree, library_files, tar

_USERS = "root:x:0:0::/:/bin/sh\nnobody:x:65534:65534::/:/bin/sh\npostgres:x:999:999::/tmp:/bin/sh\n"
_GROUPS = "root:x:0:\nnogroup:x:65534:\npostgres:x:999:\n"
_DATA = "/var/lib/postgresql/data"
_START_POSTGRES = """#!/bin/sh -e
if [ "$(id -u)" = 0 ]; then
  chown postgres "$PGDATA" /var/run/postgresql
  exec setpriv --reuid postgres --regid postgres --clear-groups "$0" "$@"
fi
if [ ! -e "$PGDATA/PG_VERSION" ]; then
  initdb --no-sync --auth=trust
  echo "listen_addresses = '*'" >>"$PGDATA/postgresql.conf"
  echo "host all all all ${POSTGRES_HOST_AUTH_METHOD:-scram-sha-256}" >>"$PGDATA/pg_hba.conf"
fi
exec postgres "$@"
"""


def nginx_image(engine: Engine, tag: str) -> None:
    """It reads /etc/nginx/nginx.conf, which the caller mounts."""
    files = _programs("nginx") | {"/var/lib/nginx/.keep": b""}
    import_tree(engine, tag, _tree(files), 'CMD ["nginx", "-e", "stderr", "-g", "daemon off;"]')


def postgres_image(engine: Engine, tag: str) -> None:
    """It keeps its data in a volume that the image declares, and trusts local connections."""
    home, files = postgres_files()
    files["/start"] = _START_POSTGRES.encode()
    changes = (f"ENV PATH={home}/bin:/bin PGDATA={_DATA} TZ=GMT", f"VOLUME {_DATA}", "STOPSIGNAL SIGINT")
    import_tree(engine, tag, _tree(files), *changes, 'ENTRYPOINT ["/start"]')


def postgres_files() -> tuple[Path, dict[str, Path | bytes]]:
    """Return PostgreSQL's prefix, and the files that it needs."""
    home = max(Path("/usr/lib/postgresql").glob("*/bin/postgres"), default=None)
    if home is None:
        pytest.skip("PostgreSQL is not installed; `make test-real` installs it")
    home = home.parents[1]
    own = [
        home / "bin" / name
        for name in ("postgres", "initdb", "psql", "pg_isready", "pg_basebackup", "pg_ctl", "pg_controldata")
    ]
    own += [home / "lib" / name for name in ("plpgsql.so", "dict_snowball.so", "libpqwalreceiver.so")]
    shared = [path for path in Path("/usr/share/postgresql", home.name).rglob("*") if path.is_file()]
    files = {str(path): path for path in (*own, *shared)} | library_files(own)
    files |= _programs("sh", "id", "chown", "setpriv", "locale", "rm", "sleep") | {
        "/var/run/postgresql/.keep": b""
    }
    return home, files


def program_image(engine: Engine, tag: str, *programs: str) -> None:
    """It has only these programs, each a path or the name of a Debian program, and starts in /tmp."""
    import_tree(engine, tag, _tree(_programs(*programs)), "WORKDIR /tmp")


def _programs(*names: str) -> dict[str, Path]:
    found = {name: shutil.which(name, path="/usr/sbin:/usr/bin:/bin") for name in names}
    if not all(found.values()):
        pytest.skip(f"one of {', '.join(names)} is not installed; `make test-real` installs it")
    files = {f"/bin/{Path(name).name}": Path(str(path)) for name, path in found.items()}
    return files | library_files(files.values())


def _tree(files: dict[str, Path | bytes]) -> bytes:
    return tar(files | {"/etc/passwd": _USERS.encode(), "/etc/group": _GROUPS.encode()})
