"""Other projects' Compose files, unmodified. Two run, on stand-in images made of the real programs."""

import shutil
import time
from pathlib import Path

import psycopg
import pytest

from tests.forge.kit.compose import box_files, box_image, compose_environ
from tests.forge.kit.forked_forge import ForkedForge
from tests.forge.kit.server_images import postgres_files
from tests.kind import fetch
from tests.kit.eventually import eventually
from tests.kit.images import PREFIX, compiled, import_tree, library_files, python_files, tar
from tests.plugins.skips import CORPUS

pytestmark = [pytest.mark.docker, pytest.mark.long, pytest.mark.corpus]

PUBLIC = CORPUS / "data" / "compose"
START_PATRONI = b"""#!/bin/sh
case "$1" in
  etcd) exec "$@" --advertise-client-urls "http://$(hostname):2379" ;;
  haproxy) exec haproxy -f /haproxy.cfg ;;
esac
export PATRONI_RESTAPI_CONNECT_ADDRESS=$(hostname):8008 PATRONI_POSTGRESQL_CONNECT_ADDRESS=$(hostname):5432
exec python3 /site/bin/patroni /patroni.yaml
"""
PATRONI = b"""
restapi: {listen: "0.0.0.0:8008"}
bootstrap:
  dcs: {ttl: 20, loop_wait: 2, retry_timeout: 8}
  initdb: [no-sync, {encoding: UTF8}]
postgresql:
  listen: 0.0.0.0:5432
  data_dir: /tmp/data
  parameters: {unix_socket_directories: /tmp}
  pg_hba: [local all all trust, host all all all md5, host replication all all md5]
"""
HAPROXY = """
listen {role}
  bind :{port}
  maxconn 50
  timeout connect 3s
  option httpchk GET /{role}
  default-server check port 8008 inter 1s resolvers default init-addr none
  server one patroni1:5432
  server two patroni2:5432
  server three patroni3:5432
"""


def programs(*paths):
    return {f"/bin/{path.name}": path for path in paths} | library_files(paths)


def adopt(forge, name):
    shutil.copytree(PUBLIC / name, forge.folder, dirs_exist_ok=True)
    forge("config", "init", "--force")


def test_every_file_validates(tmp_path):
    env = compose_environ(tmp_path / "client") | {"IMAGE": "a", "IMAGE_TAG": "1"}
    names = [file.parent.name for file in PUBLIC.glob("*/compose.yaml")]
    assert names
    for name in names:
        forge = ForkedForge(tmp_path / name, env)
        adopt(forge, name)
        forge("config", "validate")


def test_etcd_needs_two_of_its_three_members(lab, docker, tmp_path):
    box = box_files()
    client = programs(fetch.kubernetes() / "etcdctl") | {
        "/opt/antithesis/entrypoint/entrypoint": box["/bin/serve"]
    }
    box_image(docker, "ubuntu:latest")
    import_tree(docker, "etcd-server", tar(box | programs(fetch.kubernetes() / "etcd")), 'CMD ["etcd"]')
    import_tree(docker, "etcd-client", tar(box | client))
    lab.env["ETCD_ROBUSTNESS_DATA_PATH_PREFIX"] = str(tmp_path / "data")
    lab.env["ETCD_ROBUSTNESS_REPORT_PATH"] = str(tmp_path / "report")
    adopt(lab, "etcd")

    def ask(member, command):
        return lab.shell("lab-client", f"etcdctl --endpoints={member}:2379 {command} || echo failed")

    lab("up")
    lab("fault", "kill", "service/etcd0")
    eventually(lambda: ask("etcd1", "put word kept"), "OK".__eq__, 90)
    lab("fault", "partition", "service/etcd1", "service/etcd2")
    assert ask("etcd1", "put other lost") == "failed"
    lab("fault", "restore", "--all")
    eventually(lambda: ask("etcd0", "get word --print-value-only"), "kept".__eq__, 90)
    assert lab.is_settled()


def patroni_image(engine):
    home, files = postgres_files()
    files = box_files() | python_files() | compiled(python_files()) | files
    files |= programs(fetch.kubernetes() / "etcd", Path("/usr/sbin/haproxy"))
    site = fetch.patroni()
    files |= {f"/site/{path.relative_to(site)}": path for path in site.rglob("*") if path.is_file()}
    files |= library_files(site.rglob("*.so"))
    listeners = HAPROXY.format(role="primary", port=5000) + HAPROXY.format(role="replica", port=5001)
    files |= {"/start": START_PATRONI, "/patroni.yaml": PATRONI, "/haproxy.cfg": listeners.encode()}
    files["/etc/passwd"] = b"postgres:x:999:999::/tmp:/bin/sh\n"
    env = f"ENV PATH={home}/bin:{PREFIX}/bin:/bin PYTHONPATH=/site TZ=GMT"
    import_tree(engine, "patroni", tar(files), env, "USER postgres", "WORKDIR /tmp", 'ENTRYPOINT ["/start"]')


def query(statement):
    """Return the first value that the primary answers, or None if HAProxy finds no primary."""
    url = "postgresql://postgres:postgres@127.0.0.1:5000/?connect_timeout=5&target_session_attrs=primary"
    try:
        with psycopg.connect(url, autocommit=True) as connection:
            return connection.execute(statement).fetchone()[0]
    except psycopg.OperationalError:
        time.sleep(0.5)  # leave the processor to the servers
        return None


def test_patroni_promotes_a_replica_when_its_primary_is_killed(lab, docker):
    patroni_image(docker)
    adopt(lab, "patroni")
    replicas = "select count(*) from pg_stat_replication where replay_lsn = pg_current_wal_lsn()"
    lab("up")
    eventually(lambda: query(replicas), lambda count: count == 2, 180)
    primary = query("select pg_read_file('/etc/hostname'); create table kept as select 7").strip()
    eventually(lambda: query(replicas), lambda count: count == 2, 60)

    lab("fault", "kill", f"service/{primary}")

    eventually(lambda: query("table kept"), lambda value: value == 7, 120)
    assert query("select pg_read_file('/etc/hostname')").strip() != primary
    lab("fault", "restore", "--all")
    assert lab.is_settled()
