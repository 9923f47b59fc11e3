"""The store's options, connection and lifetime, against real Redis and Valkey servers."""

import json
import logging
import tempfile
from pathlib import Path

import pytest

from edge.config.problems import ConfigRejected
from edge.server.config_dump import dump
from grid.contract.status import read_status
from grid.telemetry.logs import JsonLines
from tests.edge.kit.in_process_gateway import built, write
from tests.edge.kit.redis_servers import PATIENT, USES_100, either_store, front, quota_config, redis_server
from tests.kit.backends import backend
from tests.kit.certs import Authority
from tests.kit.eventually import soon
from tests.kit.names import NAME, silent_first
from tests.kit.ports import dead_port, free_port

__all__ = ["either_store"]
pytestmark = [pytest.mark.usefixtures("either_store"), pytest.mark.slow]

PASSWORD = "hunter2-of-the-store"
LIMIT = {"requests": 5}


def logged_causes(caplog) -> str:
    """The formatter drops every field that it does not know, so read what it prints."""
    lines = [json.loads(JsonLines().format(record)) for record in caplog.records if record.msg == "store"]
    return " ".join(line.get("cause", "") for line in lines)


@pytest.mark.parametrize(
    ("store", "message"),
    [
        ({"url": f"redis://:{PASSWORD}@127.0.0.1"}, "set password_file"),
        ({"url": f"unix:///s?password={PASSWORD}"}, "set password_file"),
        ({"url": f"redis://:{PASSWORD}/x@127.0.0.1"}, "must be redis://"),
        ({"url": "127.0.0.1:6379"}, "must be redis://"),
        ({"url": "http://127.0.0.1"}, "must be redis://"),
        ({"url": "redis://127.0.0.1/zero"}, "must be redis://"),
        ({"url": "rediss://127.0.0.1?ssl_cert_reqs=none"}, "must be redis://"),
        ({"url": "redis://127.0.0.1", "password": PASSWORD}, "password"),
        ({"url": "redis://127.0.0.1", "password_file": "absent"}, "absent cannot be read"),
        ({"url": "redis://127.0.0.1", "password_file": "empty"}, "empty is empty"),
        ({"url": "redis://127.0.0.1", "ca_file": "empty"}, "need a rediss:// URL"),
        ({"url": "rediss://127.0.0.1", "ca_file": "empty"}, "not a readable PEM"),
        ({"url": "rediss://127.0.0.1", "cert_file": "empty"}, "set together"),
        ({"url": "rediss://127.0.0.1", "cert_file": "empty", "key_file": "empty"}, "unencrypted key"),
    ],
)
def test_bad_options_are_explained_without_the_password(tmp_path, store, message) -> None:
    (tmp_path / "empty").write_text("\n")
    with pytest.raises(ConfigRejected) as rejected:
        built(write(tmp_path, quota_config(1, store, default=LIMIT)))
    text = "\n".join(map(str, rejected.value.problems))
    assert message in text
    assert "store" in text
    assert PASSWORD not in text


async def test_a_wrong_password_is_reported_and_a_reload_fixes_it(tmp_path, caplog) -> None:
    caplog.set_level(logging.DEBUG, "edge")
    (tmp_path / "password").write_text(f"not-{PASSWORD}\n")
    with redis_server(tmp_path, "--requirepass", PASSWORD) as server:
        store = {"url": server.url, "password_file": "password", **PATIENT}
        async with front(tmp_path, quota_config(1, store, default=LIMIT)) as gateway:
            await gateway.sees_store(up=False)
            status = read_status((await gateway.admin("/status")).content)
            assert (status.store.up, status.store.last_failure) == (False, "authentication")
            assert "praxis_store_up 0.0" in (await gateway.admin("/metrics")).text
            assert (await gateway.admin("/readyz")).status_code == 200

            (tmp_path / "password").write_text(f"{PASSWORD}\n")
            assert await gateway.edge.reloader.reload()
            await gateway.sees_store(up=True)
            pages = [(await gateway.admin(p)).text for p in ("/status", "/metrics", "/config", "/details")]
            assert "praxis_store_up 1.0" in pages[1]
            config = gateway.edge.server.config
            logs = str([vars(record) for record in caplog.records])
            assert "authentication" in logs
            assert PASSWORD not in "".join([*pages, dump(config), repr(config.store), logs])


async def test_without_a_store_the_status_and_metrics_have_no_entry(tmp_path) -> None:
    async with front(tmp_path, quota_config(1, default=LIMIT)) as gateway:
        assert {"store", "spend"}.isdisjoint((await gateway.admin("/status")).json())
        assert "\npraxis_store_up" not in (await gateway.admin("/metrics")).text


async def test_a_reload_keeps_the_connection_and_counts_and_can_drop_the_store(tmp_path) -> None:
    with redis_server(tmp_path) as server:
        store = {"url": server.url, **PATIENT}
        async with (
            backend(USES_100) as models,
            front(tmp_path, quota_config(models.port, store, default={"requests": 2})) as gateway,
        ):
            assert await gateway.statuses(3) == [200, 200, 429]
            before = server.call("INFO")["total_connections_received"]
            write(tmp_path, quota_config(models.port, store, default={"requests": 3}))
            assert await gateway.edge.reloader.reload()
            assert await gateway.statuses(2) == [200, 429]
            assert server.call("INFO")["total_connections_received"] == before + 1  # the test's own

            write(tmp_path, quota_config(models.port, default={"requests": 4}))
            assert await gateway.edge.reloader.reload()
            assert await gateway.statuses(2) == [200, 429]
            await soon(lambda: server.call("INFO")["connected_clients"] == 1, "disconnected")


async def test_a_server_that_refuses_writes_is_down(tmp_path) -> None:
    with redis_server(tmp_path, "--replicaof", "127.0.0.1", str(dead_port())) as server:
        async with front(tmp_path, quota_config(1, {"url": server.url, **PATIENT}, default=LIMIT)) as gateway:
            await gateway.sees_store(up=False)
            assert gateway.edge.process.store.status().last_failure == "write_refused"
            server.call("REPLICAOF", "NO", "ONE")
            await gateway.sees_store(up=True)


async def test_a_demoted_primary_is_left_for_a_new_connection(tmp_path) -> None:
    """The address is a link to a Unix socket, which moves as a Service's endpoint does."""
    with (
        tempfile.TemporaryDirectory() as short,
        redis_server(tmp_path, "--unixsocket", f"{short}/old") as old,
        redis_server(tmp_path, "--unixsocket", f"{short}/new") as new,
    ):
        address = Path(short) / "primary"
        address.symlink_to("old")
        async with front(
            tmp_path, quota_config(1, {"url": f"unix://{address}", **PATIENT}, default=LIMIT)
        ) as gateway:
            await gateway.sees_store(up=True)
            old.call("REPLICAOF", "127.0.0.1", dead_port())
            await gateway.sees_store(up=False)
            address.unlink()
            address.symlink_to("new")
            await gateway.sees_store(up=True)
            assert new.call("EXISTS", "praxis:probe")


async def test_the_store_is_up_only_if_it_can_count(tmp_path) -> None:
    with redis_server(tmp_path) as server:
        needed = ("+eval", "+set", "+hmget", "+expire", "+acl", "+@connection")
        server.call("ACL", "SETUSER", "default", "-@all", *needed)
        async with front(tmp_path, quota_config(1, {"url": server.url, **PATIENT}, default=LIMIT)) as gateway:
            await gateway.sees_store(up=False)
            assert gateway.edge.process.store.status().last_failure == "write_refused"
            server.call("ACL", "SETUSER", "default", "+hset")
            await gateway.sees_store(up=True)


@pytest.mark.parametrize(("database", "has_slots"), [(0, False), (0, True), (1, False)])
async def test_cluster_mode_is_refused_by_name(tmp_path, either_store, database, has_slots) -> None:
    flags = ["--cluster-enabled", "yes", "--cluster-port", str(free_port())]
    flags += ["--cluster-databases", "2"] if either_store == "valkey" else []
    with redis_server(tmp_path, *flags) as server:
        if has_slots:
            server.call("CLUSTER", "ADDSLOTSRANGE", 0, 16383)
        store = {"url": f"redis://127.0.0.1:{server.port}/{database}", **PATIENT}
        async with front(tmp_path, quota_config(1, store, default=LIMIT)) as gateway:
            await gateway.sees_store(up=False)
            assert gateway.edge.process.store.status().last_failure == "cluster_mode"


async def test_rotated_certificates_are_used_without_a_reload(tmp_path) -> None:
    def issue() -> list[str]:
        authority = Authority(tmp_path)
        leaf = authority.leaf("127.0.0.1", file="both")
        return [str(leaf.certificate), str(leaf.key), str(authority.path)]

    port, files = free_port(), issue()
    flags = zip(("--tls-cert-file", "--tls-key-file", "--tls-ca-cert-file"), files, strict=True)
    store = dict(zip(("cert_file", "key_file", "ca_file"), files, strict=True))
    store |= {"url": f"rediss://127.0.0.1:{port}", **PATIENT}
    with redis_server(
        tmp_path, "--tls-port", str(port), *(word for pair in flags for word in pair)
    ) as server:
        async with front(tmp_path, quota_config(1, store, default=LIMIT)) as gateway:
            await gateway.sees_store(up=True)
            server.kill()
            await gateway.sees_store(up=False)
            assert issue() == files
            server.start()
            await gateway.sees_store(up=True)


@pytest.mark.parametrize(
    ("name", "left_out", "cause"),
    [
        ("127.0.0.1", (), ""),
        ("another.test", (), "not for this name"),
        ("127.0.0.1", ("ca_file",), "certificate is not trusted"),
        ("127.0.0.1", ("cert_file", "key_file"), "store.cert_file"),
    ],
)
async def test_tls_is_verified_and_the_log_names_why_it_fails(
    tmp_path, caplog, name, left_out, cause
) -> None:
    authority, port = Authority(tmp_path, is_plain=True), free_port()
    leaf, own = authority.leaf(name, file="server"), authority.leaf("edge")
    files = (
        "--tls-cert-file",
        leaf.certificate,
        "--tls-key-file",
        leaf.key,
        "--tls-ca-cert-file",
        authority.path,
    )
    paths = {"ca_file": str(authority.path), "cert_file": str(own.certificate), "key_file": str(own.key)}
    store = {"url": f"rediss://127.0.0.1:{port}", **paths, **PATIENT}
    for setting in left_out:
        del store[setting]
    with redis_server(tmp_path, "--tls-port", str(port), *map(str, files)) as server:
        server.call("PING")
        async with front(tmp_path, quota_config(1, store, default=LIMIT)) as gateway:
            await gateway.sees_store(up=not cause)
        if cause:
            await soon(lambda: cause in logged_causes(caplog), "the log names the cause")


@pytest.mark.parametrize("scheme", ["redis", "rediss"])
async def test_a_name_works_although_its_first_address_is_silent(tmp_path, scheme) -> None:
    authority, port = Authority(tmp_path, is_plain=True), free_port()
    leaf = authority.leaf(NAME, names=(NAME,))
    flags = ("--tls-port", port, "--tls-cert-file", leaf.certificate, "--tls-key-file", leaf.key)
    with redis_server(tmp_path, *map(str, flags), "--tls-auth-clients", "no") as server:
        tls = {"ca_file": str(authority.path)} if scheme == "rediss" else {}
        with silent_first(port if tls else server.port) as name:
            store = {"url": f"{scheme}://{name}", **tls, **PATIENT}
            async with front(tmp_path, quota_config(1, store, default=LIMIT)) as gateway:
                await gateway.sees_store(up=True)


async def test_a_unix_socket_and_database_number_are_used(tmp_path) -> None:
    with tempfile.TemporaryDirectory() as short:
        path = Path(short) / "redis.sock"
        with redis_server(tmp_path, "--unixsocket", str(path)) as server:
            store = {"url": f"unix://{path}?db=3", **PATIENT}
            async with front(tmp_path, quota_config(1, store, default=LIMIT)) as gateway:
                await gateway.sees_store(up=True)
                assert "db3" in server.call("INFO")


@pytest.mark.parametrize(
    ("command", "words"),
    [
        (("ACL", "SETUSER", "default", "-set"), "ACL"),
        (("ACL", "SETUSER", "default", "-eval"), "ACL"),
        (("CONFIG", "SET", "maxmemory", "1"), "memory"),
        (("REPLICAOF", "127.0.0.1", dead_port), "replica"),
    ],
)
async def test_the_log_names_why_writes_are_refused(tmp_path, caplog, command, words) -> None:
    with redis_server(tmp_path) as server:
        server.call(*(word() if callable(word) else word for word in command))
        async with front(tmp_path, quota_config(1, {"url": server.url, **PATIENT}, default=LIMIT)) as gateway:
            await gateway.sees_store(up=False)
    assert words in logged_causes(caplog)
