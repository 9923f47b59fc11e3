"""`fault drill --stop` on a real Compose project, with a real RabbitMQ and with a small store."""

import shutil
from pathlib import Path

import pytest

from tests.forge.attach.test_recovery import URL, attached, service, started, web  # noqa: F401 - a fixture
from tests.forge.kit.drilled import QUICK, STORE, culprits, drill, pairs
from tests.kind import fetch
from tests.kit.images import import_tree, library_files, tar

pytestmark = [pytest.mark.docker, pytest.mark.long]

RABBITMQ = "praxis.test/rabbitmq:4"
CONSUMER = """
import os, socket, time, pika
from pika.exceptions import AMQPConnectionError, ConnectionClosedByBroker
while True:
    try:
        channel = pika.BlockingConnection(pika.ConnectionParameters("store")).channel()
        channel.queue_declare("jobs", durable=True)
        channel.basic_consume("jobs", print, auto_ack=True)
        print("consuming")
        channel.start_consuming()
    except ConnectionClosedByBroker:
        if os.environ["MODE"] == "quits-at-goodbye":
            raise
    except AMQPConnectionError:
        pass
    except socket.gaierror:
        if os.environ["MODE"] == "needs-the-name":
            raise
    time.sleep(0.5)
"""


@pytest.fixture
def rabbitmq(docker):
    """The broker's service, and a function that returns a consumer's."""
    try:
        prefix, pika = fetch.rabbitmq(), fetch.pika()
    except fetch.CannotFetch as error:
        pytest.skip(f"{error}; `make test-real-long` installs it")
    names = ("sh", "dirname", "basename", "readlink", "sed", "date", "df", "env")
    files = {f"/bin/{name}": Path(shutil.which(name)) for name in names}
    erlang = [*prefix.glob("lib/erlang/erts-*/bin/beam.smp"), *prefix.glob("lib/erlang/erts-*/bin/erlexec")]
    settings = {"/etc/rabbitmq.conf": b"loopback_users = none\n", "/data/.keep": b""}
    import_tree(docker, RABBITMQ, tar(files | library_files([*files.values(), *erlang]) | settings))
    broker = {
        "image": RABBITMQ,
        "command": [f"{prefix}/lib/rabbitmq/sbin/rabbitmq-server"],
        "volumes": [f"{prefix}:{prefix}:ro"],
        "stop_grace_period": "60s",
        "environment": {
            "PATH": f"{prefix}/bin:/bin",
            "HOME": "/data",
            "RABBITMQ_NODENAME": "rabbit@localhost",
            "RABBITMQ_CONFIG_FILE": "/etc/rabbitmq.conf",
            "RABBITMQ_MNESIA_BASE": "/data",
            "RABBITMQ_LOGS": "-",
        },
    }

    def consumer(mode):
        environment = {"MODE": mode, "PYTHONPATH": "/clients"}
        return service(
            CONSUMER, volumes=[f"{pika}:/clients:ro"], environment=environment, depends_on=["store"]
        )

    return broker, consumer


def test_rabbitmq_consumers_that_survive_a_reset_may_die_at_a_restart(attached, rabbitmq):  # noqa: F811
    broker, consumer = rabbitmq
    modes = {"polite": "quits-at-goodbye", "resolver": "needs-the-name", "sound": "fixed"}
    with attached(store=broker, **{name: consumer(mode) for name, mode in modes.items()}) as project:
        logs = (
            f"for name in {' '.join(modes)}; do docker compose logs $name | grep -q consuming || exit 1; done"
        )
        flags = (f"--command={logs}", "--recovery=120s", "--hold=3s", "--rest=500ms")
        drill(project, check=0, flags=flags)
        assert pairs(project) == dict.fromkeys(modes, "recovered")

        output, rows = drill(project, "--stop", "--restart", check=6, flags=flags)
        assert culprits(rows["store"]) == ["polite", "resolver"]
        assert pairs(project)["sound"] == "recovered"
        assert ("CONNECTION_FORCED" in output, "gaierror" in output) == (True, True)


def test_a_store_with_data_in_a_tmpfs_is_not_stopped(attached):  # noqa: F811
    with attached(store=service(STORE, tmpfs=["/data"]), web=web()) as project:
        before = started(project, "store")
        output, rows = drill(project, URL, "--stop", check=0)
        assert (rows["store"]["refusals"], started(project, "store")) == (2, before)
        assert "store is not stopped, because it keeps data in the tmpfs at /data" in output


@pytest.mark.parametrize(("grace", "exit_code"), [("60s", 0), ("2s", 137)])
def test_a_stop_takes_composes_grace_period(attached, grace, exit_code):  # noqa: F811
    slow = "import os, signal, time\nsignal.signal(15, lambda *_: (time.sleep(12), os._exit(0)))\n"
    with attached(store=service(slow + STORE, stop_signal="SIGTERM", stop_grace_period=grace)) as project:
        project("fault", "drill", "--command=true", *QUICK, check=6)  # its baseline outlasts the start
        done = project("fault", "stop", "store")
        assert project.inspect("store-1")["State"]["ExitCode"] == exit_code
        assert ("killed with SIGKILL after 2 s" in done.stderr) == bool(exit_code)


def test_a_failure_after_a_stop_names_the_port_that_has_changed(attached):  # noqa: F811
    with attached(store=service(STORE, ports=["127.0.0.1::7000"]), web=web()) as project:
        ports = [project.inspect(f"{name}-1")["NetworkSettings"]["Ports"] for name in ("store", "web")]
        store_port, web_port = (next(iter(one.values()))[0]["HostPort"] for one in ports)
        smoke = f"curl -fsS http://127.0.0.1:{web_port}/ && curl -sS --http0.9 -m 0.2 127.0.0.1:{store_port}"
        output, rows = drill(project, f"--command={smoke}; [ $? = 28 ]", "--stop", "--recovery=8s", check=6)
        assert rows["store"]["outcome"] == "not-judged"
        assert f"instead of {store_port}" in output
