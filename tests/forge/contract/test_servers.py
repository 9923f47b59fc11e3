"""Real PostgreSQL and Redis Cluster observe the same faults on Docker and on embedded."""

import os
import select
import signal
from contextlib import ExitStack, closing

import psycopg
import pytest
from redis import Redis

from forge.api import Read, register_operations
from forge.app.templates import template_files, write_new_files
from tests.forge.kit.runtime_labs import running_lab, write_lab
from tests.forge.kit.server_images import postgres_image, redis_image

pytestmark = pytest.mark.docker

RUNTIMES = ("embedded", "docker")
NODES = ("n1", "n2", "n3")


def live(lab, name):
    return next(row.live for row in lab.status().rows if row.key.name == name)


@pytest.fixture(scope="module", params=RUNTIMES)
def postgres(request, tmp_path_factory):
    folder = tmp_path_factory.mktemp("postgres")
    write_new_files(template_files("postgres-failover", folder / "forge.yaml"), force=False)
    with running_lab(
        request, request.param, folder, lambda docker: postgres_image(docker, "postgres:15")
    ) as lab:
        yield lab


def session(lab):
    host, port = lab.address("primary")
    settings = {"user": "postgres", "password": lab.secret("password").decode(), "autocommit": True}
    return closing(lab.wait_until(lambda: psycopg.connect(host=host, port=port, **settings), within="1m"))


@pytest.mark.long
def test_postgres_sees_the_address_of_its_standby(postgres):
    with session(postgres) as db:
        query = "SELECT host(client_addr) FROM pg_stat_replication"
        seen = postgres.wait_until(lambda: db.execute(query).fetchone(), within="1m")
    assert seen == (live(postgres, "standby").address,)


@pytest.mark.long
def test_a_paused_postgres_answers_an_open_session_only_afterwards(postgres):
    with session(postgres) as db:
        with postgres.fault.pause("primary"):
            db.pgconn.send_query(b"SELECT 1")
            assert not select.select([db], [], [], 1)[0]
        assert db.pgconn.get_result().get_value(0, 0) == b"1"


@pytest.mark.long
@pytest.mark.parametrize("is_crash", [False, True], ids=["killed", "the postmaster crashes"])
def test_a_busy_backend_ends_with_its_service_which_can_start_again(postgres, is_crash):
    with session(postgres) as db, session(postgres) as watcher:
        db.pgconn.send_query(b"DO 'BEGIN LOOP END LOOP; END'")  # it never looks whether its parent lives
        busy = "SELECT 1 FROM pg_stat_activity WHERE query LIKE 'DO%'"
        postgres.wait_until(lambda: watcher.execute(busy).fetchone(), within="1m")
        if is_crash:
            os.kill(live(postgres, "primary").pid, signal.SIGKILL)
        else:
            postgres.fault.kill("primary")
        assert select.select([db], [], [], 60)[0], "the backend still runs"
    postgres.wait_until(lambda: not live(postgres, "primary").pid, within="1m")
    postgres.start("primary")
    with session(postgres) as db:
        assert db.execute("SELECT 1").fetchone() == (1,)


def redis_node(name, port):
    """It listens on every address, as by default, and learns each peer's from where that connects."""
    options = f"--port {port} --protected-mode no --cluster-enabled yes --cluster-node-timeout 1000"
    return {
        "name": name,
        "image": "redis:7.2",
        "network": "environment",
        "args": ["redis-server", *options.split()],
        "ports": [f"127.0.0.1::{port}"],
        "healthCheck": {"type": "tcp", "port": port, "interval": "200ms", "retries": 300},
    }


@pytest.mark.long
@pytest.mark.parametrize("runtime", RUNTIMES)
def test_redis_cluster_knows_its_peers_and_notices_a_partition(request, tmp_path, runtime):
    ports = dict(zip(NODES, (6391, 6392, 6393), strict=True))
    services = [redis_node(name, port) for name, port in ports.items()]
    write_lab(tmp_path, images=[{"name": "redis:7.2", "process": []}], services=services)

    def make_image(docker):
        redis_image(docker, "redis:7.2")

    with running_lab(request, runtime, tmp_path, make_image) as lab, ExitStack() as opened:
        nodes = {name: opened.enter_context(Redis(*lab.address(name), protocol=2)) for name in NODES}
        addresses = {name: live(lab, name).address for name in NODES}
        for node, slots in zip(nodes.values(), ((2, 16383), (0, 0), (1, 1)), strict=True):
            node.cluster("ADDSLOTSRANGE", *slots)
        for name in ("n2", "n3"):
            nodes["n1"].cluster("MEET", addresses[name], ports[name])

        def is_whole():
            return all(node.cluster("INFO")["cluster_state"] == "ok" for node in nodes.values())

        def failed():
            return [
                peer for peer, seen in nodes["n2"].cluster("NODES").items() if seen["flags"] == "master,fail"
            ]

        def call(operation):  # redis-py returns bytes
            if isinstance(operation, Read):
                return nodes["n1"].get(operation.key)
            return nodes["n1"].set(operation.key, operation.value)

        lab.wait_until(is_whole, within="1m")
        assert set(nodes["n2"].cluster("NODES")) == {f"{addresses[name]}:{ports[name]}" for name in NODES}
        with lab.traffic(call, inputs=register_operations("key"), rate=20) as calls:
            with lab.fault.partition("n1"):
                assert lab.wait_until(failed, within="1m") == [f"{addresses['n1']}:{ports['n1']}"]
            lab.wait_until(is_whole, within="1m")
            calls.wait(20)
        calls.assert_linearizable()
