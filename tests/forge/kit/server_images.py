"""Stand-ins for the official nginx, PostgreSQL and Redis images, from this machine's Debian packages.

Each has the original's volume, command and stop signal, and a script from `entrypoints` that starts it alike.
"""

import json
import shutil
from dataclasses import dataclass
from importlib import metadata
from pathlib import Path

import pytest

from forge.host.engine import Engine
from tests.kit import praxis_image, wheelhouse
from tests.kit.images import import_tree, library_files, tar

_USERS = """\
root:x:0:0::/:/bin/sh
nobody:x:65534:65534::/:/bin/sh
postgres:x:999:999::/tmp:/bin/sh
redis:x:998:998::/tmp:/bin/sh
"""
_GROUPS = "root:x:0:\nnogroup:x:65534:\npostgres:x:999:\nredis:x:998:\n"
_DATA = "/var/lib/postgresql/data"
_ENTRYPOINT = "/docker-entrypoint.sh"
_NGINX_CONF = b"pid /var/lib/nginx/pid; events {} http { access_log off; include conf.d/*.conf; }\n"
_DEFAULT_SITE = b"server { listen 80; root /usr/share/nginx/html; }\n"


@dataclass(frozen=True)
class StandIn:
    """An image that can be imported into an engine, or published with its `tree` and `settings`."""

    name: str
    files: dict[str, Path | bytes]
    command: tuple[str, ...]
    stop_signal: str = "SIGTERM"
    env: tuple[str, ...] = ("PATH=/bin",)
    volumes: tuple[str, ...] = ()
    working_dir: str = "/"

    def tree(self) -> bytes:
        script = Path(__file__).with_name("entrypoints") / f"{self.name}.sh"
        return _tree(self.files | _programs("sh", "cat", "id", "chown", "setpriv") | {_ENTRYPOINT: script})

    def settings(self) -> dict[str, object]:
        return {
            "Entrypoint": [_ENTRYPOINT],
            "Cmd": self.command,
            "StopSignal": self.stop_signal,
            "Env": self.env,
            "Volumes": {path: {} for path in self.volumes},
            "WorkingDir": self.working_dir,
        }

    def import_into(self, engine: Engine, tag: str) -> None:
        changes = [f'ENTRYPOINT ["{_ENTRYPOINT}"]', f"CMD {json.dumps(self.command)}"]
        changes += [f"STOPSIGNAL {self.stop_signal}", f"WORKDIR {self.working_dir}"]
        changes += [f"ENV {variable}" for variable in self.env]
        changes += [f"VOLUME {path}" for path in self.volumes]
        import_tree(engine, tag, self.tree(), *changes)


def nginx() -> StandIn:
    files = _programs("nginx") | {
        "/var/lib/nginx/.keep": b"",
        "/etc/nginx/nginx.conf": _NGINX_CONF,
        "/etc/nginx/conf.d/default.conf": _DEFAULT_SITE,
    }
    return StandIn("nginx", files, ("nginx", "-e", "stderr", "-g", "daemon off;"), "SIGQUIT")


def redis() -> StandIn:
    files = _programs("redis-server", "redis-cli")
    return StandIn("redis", files, ("redis-server",), volumes=("/data",), working_dir="/data")


def nginx_image(engine: Engine, tag: str) -> None:
    nginx().import_into(engine, tag)


def redis_image(engine: Engine, tag: str) -> None:
    redis().import_into(engine, tag)


def postgres_image(engine: Engine, tag: str) -> None:
    home, files = postgres_files()
    env = (f"PATH={home}/bin:/bin", f"PGDATA={_DATA}", "TZ=GMT")
    StandIn("postgres", files, ("postgres",), "SIGINT", env, (_DATA,)).import_into(engine, tag)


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


def shop_images(docker) -> None:
    """Make stand-ins for the images of the compose-shop template."""
    nginx_image(docker, "nginx:1.30")
    postgres_image(docker, "postgres:17")
    redis_image(docker, "redis:7")
    packages = {}
    for name in {"psycopg-binary"} | wheelhouse.needed("psycopg") | wheelhouse.needed("redis"):
        packages.update(wheelhouse.installed_files(metadata.distribution(name)))
    praxis_image.base(docker, "python:3.15-slim", packages)
