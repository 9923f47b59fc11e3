"""Where a known store keeps its data, according to its command."""

import pytest

from forge.app.stores import may_hold_data, saves_nothing
from forge.fault_run.parts import part_of_workload
from forge.fault_run.workloads import Workload
from forge.plan.faults.records import parse


@pytest.mark.parametrize(
    ("mount", "image", "command", "expected"),
    [
        ("/data", "app", [], True),
        ("/tmp", "redis:8", ["redis-server", "--dir", "/tmp"], True),
        ("/tmp", "mine", ["sh", "-c", "exec redis-server --dir '/tmp/my data';"], True),
        ("/tmp", "mysql:9", ["--datadir=/tmp/db"], True),
        ("/run", "nats", ["-js", "-sd", "/run/js"], True),
        ("/tmp", "redis:8", ["redis-server", "--dir", "/data"], False),
        ("/tmp", "redis:8", ["redis-server", "--dir", "/tmpfiles"], False),
        ("/tmp", "redis:8", ["redis-server", "--unixsocket", "/tmp/r.sock", "--pidfile", "/tmp/r"], False),
        ("/run", "postgres:18", ["-c", "unix_socket_directories=/run/pg"], False),
        ("/tmp", "app", ["gunicorn", "--worker-tmp-dir", "/tmp"], False),
    ],
)
def test_a_scratch_folder_holds_data_if_a_store_is_told_to_use_it(mount, image, command, expected):
    assert may_hold_data(mount, image, command) == expected


@pytest.mark.parametrize(
    ("image", "command", "expected"),
    [
        ("redis:8", ["--save", ""], True),
        ("valkey/valkey", ["valkey-server", "--save", "--appendonly", "no"], True),
        ("mine", ["sh", "-c", "redis-server --save '' --requirepass x"], True),
        ("memcached:1", [], True),
        ("redis:8", ["redis-server"], False),
        ("redis:8", ["--save", "60", "1"], False),
        ("redis:8", ["--save", "", "--save", "60 1"], False),
        ("redis:8", ["--save", "", "--appendonly", "yes"], False),
        ("redis:8", ["/etc/redis.conf", "--save", ""], False),
        ("redis:8", ["--requirepass", "it's", "--save", ""], True),
        ("postgres:18", [], False),
    ],
)
def test_which_stores_come_back_empty(image, command, expected):
    assert saves_nothing(image, command) == expected


@pytest.mark.parametrize(
    ("volume", "path", "is_emptied", "is_spared"),
    [
        ({"persistentVolumeClaim": {}}, "/data", False, False),
        ({"configMap": {}}, "/etc/db", True, False),
        ({"emptyDir": {}}, "/var/log", True, False),
        ({"emptyDir": {}}, "/tmp", False, True),
    ],
)
def test_the_volumes_of_a_store_in_a_pod(volume, path, is_emptied, is_spared):
    mounts = [{"name": "one", "mountPath": path}]
    container = {"image": "mongo", "args": ["--dbpath", "/tmp"], "volumeMounts": mounts}
    pod = {"containers": [container], "volumes": [{"name": "one", **volume}]}
    manifest = {"kind": "Deployment", "metadata": {"name": "db"}, "spec": {"template": {"spec": pod}}}
    workload = Workload(parse("dev/default/deployment/db"), manifest, is_in_own_cluster=True)
    part = part_of_workload(workload, may_replace_pods=True)
    assert (bool(part.why_emptied), bool(part.why_no_restart)) == (is_emptied, is_spared)
